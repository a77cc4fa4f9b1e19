import { createServer } from "node:http"
import { WebSocketServer } from "ws"

const id = crypto.randomUUID()
let flooded = 0

const server = createServer((request, response) => {
  if (request.url === "/stream") response.write("open")
  else response.end(request.url === "/flooded" ? String(flooded) : id)
})
const chat = new WebSocketServer({ server, verifyClient: ({ req }) => req.url !== "/private" })

const flood = (socket) =>
  socket.send(Buffer.alloc(65_536), (error) => {
    flooded += 65_536
    if (!error) setImmediate(flood, socket)
  })

chat.on("connection", (socket, { url }) => {
  if (url === "/flood") flood(socket)
  socket.on("message", (data) => {
    for (const client of url === "/echo" ? [socket] : chat.clients) client.send(data)
  })
})
server.listen(process.env.PORT ?? 3000, "127.0.0.1")
