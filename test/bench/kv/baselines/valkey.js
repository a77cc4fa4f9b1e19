/** Serves the handler with a binding that calls Valkey: `valkey.js PORT VALKEY_PORT`. */
import { Redis } from "ioredis"
import * as Http from "node:http"
import process from "node:process"
import { text } from "node:stream/consumers"

const { default: handler } = await import(new URL("handler.js", import.meta.url).href)
const [port, valkeyPort] = process.argv.slice(2).map(Number)
const connect = (options) => new Redis({ host: "127.0.0.1", port: valkeyPort, ...options })

const reader = connect({ enableAutoPipelining: true })
/** `WAITAOF` blocks its connection, so concurrent writes can share a sync only if each has its own. */
const writers = []

const KV = {
  get: (key) => reader.get(key),
  async put(key, value) {
    const writer = writers.pop() ?? connect()
    const [[error], [, synced]] = await writer.pipeline().set(key, value).call("WAITAOF", 1, 2, 30_000).exec()
    if (error !== null || String(synced) !== "1,2") throw error ?? new Error(`WAITAOF returned ${synced}`)
    writers.push(writer)
  }
}

Http.createServer(async (request, response) => {
  const body = await text(request)
  const result = await handler.fetch(new Request("http://127.0.0.1/", { method: "POST", body }), { KV })
  response.writeHead(result.status).end(await result.text())
}).listen(port, "127.0.0.1")
