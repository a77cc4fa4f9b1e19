/** A bare `node:http` equivalent of `hello.js`: `node BareMain.js PORT`. */
import { createServer } from "node:http"

const server = createServer((request, response) => {
  if (request.method !== "POST") {
    response.writeHead(200, { "content-type": "text/plain", "content-length": 5, "x-fn": "hello" })
    return response.end("hello")
  }
  const chunks = []
  request.on("data", (chunk) => chunks.push(chunk))
  request.on("end", () => {
    const text = JSON.stringify(JSON.parse(Buffer.concat(chunks).toString()))
    response.writeHead(200, {
      "content-type": "application/json",
      "content-length": Buffer.byteLength(text),
      "x-fn": "hello"
    })
    response.end(text)
  })
})
server.listen(Number(process.argv[2]), "127.0.0.1")
