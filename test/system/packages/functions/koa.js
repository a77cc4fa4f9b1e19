import Koa from "koa"
import { once } from "node:events"

const app = new Koa()
app.use((context) => {
  context.body = { path: context.path }
})
const server = app.listen(0, "127.0.0.1")
await once(server, "listening")

export default () => fetch(`http://127.0.0.1:${server.address().port}/koa`)
