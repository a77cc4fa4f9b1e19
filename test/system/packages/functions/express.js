import express from "express"
import { once } from "node:events"

const app = express()
app.get("/greet/:name", (request, response) => response.json({ hello: request.params.name }))
const server = app.listen(0, "127.0.0.1")
await once(server, "listening")

export default () => fetch(`http://127.0.0.1:${server.address().port}/greet/ann`)
