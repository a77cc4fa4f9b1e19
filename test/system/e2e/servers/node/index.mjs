import { createServer } from "node:http"
import { buffer } from "node:stream/consumers"
import { crc32 } from "node:zlib"

createServer(async (request, response) => {
  const { headers, method, url } = request
  const [path, query = ""] = url.split("?")
  if (path === "/early") return response.writeHead(401).end("refused")
  const body = await buffer(request)
  if (path === "/cookies") return response.writeHead(200, { "set-cookie": ["a=1", "b=2"] }).end("ok")
  if (path === "/redirect") return response.writeHead(302, { location: "/there" }).end()
  if (path === "/empty") return response.writeHead(204).end()
  if (path === "/large") return response.end("x".repeat(3_000_000))
  if (path === "/stream") return response.write("one", () => response.write("two", () => response.end("three")))
  if (path === "/short") response.setHeader("content-length", 100)
  if (path === "/short" || path === "/broken") return response.write("part", () => response.destroy())
  const fields = [headers["content-length"], headers["x-test"], headers.cookie, body.length, crc32(body)]
  response.end([method, path, query, ...fields].join("|"))
}).listen(process.env.PORT, "127.0.0.1")
