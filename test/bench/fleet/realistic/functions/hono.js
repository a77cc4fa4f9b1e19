import { Hono } from "hono"
import { z } from "zod"
import { reply, upstream } from "./shared.js"

const Id = z.coerce.number().int().nonnegative()
const Order = z.object({ id: Id, lines: z.array(z.object({ sku: z.string(), quantity: z.number().positive() })).min(1) })

export default new Hono()
  .get("/items/:id", (context) => context.json(reply(`item ${Id.parse(context.req.param("id"))}`)))
  .post("/orders", async (context) => {
    const { id } = Order.parse(await context.req.json())
    await upstream("PUT", `/orders/${id}`)
    return context.json(reply(`order ${id}`))
  })
