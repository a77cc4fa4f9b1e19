/** Serves a module's Fetch handler on `PORT` with nothing but Node.js: `node HandlerMain.ts ENTRY`. */
import * as Http from "node:http"
import process from "node:process"
import { buffer } from "node:stream/consumers"
import { pathToFileURL } from "node:url"

const { default: handler } = await import(pathToFileURL(process.argv[2] ?? "").href)

Http.createServer(async (incoming, outgoing) => {
  const body = await buffer(incoming)
  const response: Response = await handler(
    new Request(`http://${incoming.headers.host}${incoming.url}`, {
      method: incoming.method ?? "GET",
      headers: Object.entries(incoming.headers).map(([name, value]) => [name, String(value)]),
      body: body.length === 0 ? null : body
    })
  )
  outgoing.writeHead(response.status, [...response.headers].flat())
  outgoing.end(await response.bytes())
}).listen(Number(process.env["PORT"]), "127.0.0.1")
