import express from "express"
import { reply, upstream } from "./shared.js"

express()
  .use(express.json())
  .get("/items/:id", (request, response) => response.json(reply(`item ${request.params.id}`)))
  .post("/orders", async ({ body: { id } }, response) => {
    await upstream("PUT", `/orders/${id}`)
    response.json(reply(`order ${id}`))
  })
  .listen(process.env.PORT ?? 3000)
