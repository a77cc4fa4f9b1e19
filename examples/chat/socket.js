import { createServer } from "node:http"
import { Kv } from "shoal/kv"
import { WebSocketServer } from "ws"
import { append, follow } from "./feed.js"

const kv = Kv.open("CHAT")
const server = createServer().listen(process.env.PORT)

new WebSocketServer({ server }).on("connection", async (socket, request) => {
  const closed = new AbortController()
  const fail = (error) => {
    console.error(error)
    socket.close(1011)
  }
  socket.on("close", () => closed.abort()).on("error", fail)
  socket.on("message", (bytes) => append(kv, new TextDecoder().decode(bytes)).catch(fail))

  // The client reconnects with ?seen=ID.
  const seen = Number(new URL(request.url, "ws://chat").searchParams.get("seen")) || 0
  try {
    for await (const message of follow(kv, seen, closed.signal)) {
      await new Promise((sent) => socket.send(JSON.stringify(message), sent))
    }
    socket.close(1012) // The instance is draining.
  } catch (error) {
    fail(error)
  }
})
