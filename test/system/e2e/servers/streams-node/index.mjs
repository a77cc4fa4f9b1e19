// Serves long responses, live uploads, and the core of the tus protocol.
import { createServer } from "node:http"

const offsets = new Map()
const seen = { live: 0, options: 0 }

const tus = (request, response, id) => {
  const answer = (status, headers) =>
    response.writeHead(status, { "tus-resumable": "1.0.0", "upload-offset": offsets.get(id) ?? 0, ...headers }).end()
  if (request.method === "POST") {
    const created = crypto.randomUUID()
    offsets.set(created, 0)
    return answer(201, { location: `/files/${created}` })
  }
  if (request.method === "HEAD") return answer(200, { "upload-length": 5 << 20 })
  if (Number(request.headers["upload-offset"]) !== offsets.get(id)) return answer(409)
  request.on("data", ({ length }) => offsets.set(id, offsets.get(id) + length)).on("end", () => answer(204))
}

createServer((request, response) => {
  const [, route, value] = request.url.split("/")
  if (request.method === "OPTIONS") seen.options++
  switch (route) {
    case "files":
      return tus(request, response, value)
    case "poll":
      return setTimeout(() => response.end("nothing new"), value * 1000)
    case "events":
      response.writeHead(200, { "content-type": "text/event-stream" }).write("data: first\n\n")
      return setTimeout(() => response.end("data: last\n\n"), value * 1000)
    case "fields":
      response.writeEarlyHints({ link: "</a.css>; rel=preload" })
      response.write("body")
      response.addTrailers({ "grpc-status": "0" })
      return response.end()
    case "live":
      return request.once("data", () => seen.live++).on("end", () => response.end())
    case "echo":
      return request.pipe(response)
    case "refuse":
      return response.writeHead(401).end()
    default:
      return response.end(JSON.stringify(seen))
  }
}).listen(process.env.PORT, "127.0.0.1")
