// Responds to `/N` with N bytes, after reading the request body. Echoes WebSocket messages of up to 125 bytes.
const { hash } = require("node:crypto")
const { createServer } = require("node:http")

const bytes = Buffer.alloc(1 << 20, 1)

const server = createServer((request, response) => {
  const size = Number(request.url.slice(1))
  response.setHeader("content-type", "application/octet-stream")
  if (request.method === "GET") response.end(size > 0 ? bytes.subarray(0, size) : "hello")
  else request.resume().on("end", () => response.end("hello"))
})

// The benchmark has one message in flight per connection and masks it with zeros, so a chunk is one readable frame.
server.on("upgrade", ({ headers }, socket) => {
  const accept = hash("sha1", `${headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`, "base64")
  const fields = `Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: ${accept}`
  socket.write(`HTTP/1.1 101 Switching Protocols\r\n${fields}\r\n\r\n`)
  socket.on("error", () => {}).on("end", () => socket.end()).on("data", (frame) => {
    frame.set([frame[0], frame[1] & 127], 4)
    socket.write(frame.subarray(4))
  })
})

server.keepAliveTimeout = 600_000
server.listen(process.env.PORT, "127.0.0.1")
