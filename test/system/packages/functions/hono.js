import { Hono } from "hono"

export default new Hono().get("/items/:id", (context) => context.json({ id: context.req.param("id") }))
