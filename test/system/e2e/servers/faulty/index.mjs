// Sends the bytes in the `send` parameter, and then ends the connection as the path says: `/close` or `/reset`.
import { createServer } from "node:net"

createServer((socket) =>
  socket.on("error", () => {}).once("data", (request) => {
    const { pathname, searchParams } = new URL(request.toString().split(" ")[1], "http://app")
    socket.write(searchParams.get("send") ?? "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
    // The pause lets a proxy pass on the start of the response.
    setTimeout(() => pathname === "/reset" ? socket.resetAndDestroy() : socket.end(), 100)
  })
).listen(process.env.PORT, "127.0.0.1")
