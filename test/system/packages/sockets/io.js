import { createServer } from "node:http"
import { Server } from "socket.io"

const server = createServer()
const io = new Server(server, { serveClient: false })
io.on("connection", (socket) => socket.on("say", (text) => io.emit("said", text)))
server.listen(3000)
