/** Serves handlers from one process, with Valkey as their store: `hono.js PORT VALKEY_PORT DIRECTORY NAME...`. */
import { serve } from "@hono/node-server"
import process from "node:process"
import { open } from "./data.js"

const [port, valkeyPort, directory, ...names] = process.argv.slice(2)
const env = { DATA: open(valkeyPort) }

const handlers = {}
for (const name of names) handlers[name] = (await import(`${directory}/${name}.mjs`)).default

serve({
  hostname: "127.0.0.1",
  port: Number(port),
  fetch: (request) => handlers[/function\/(\w+)/.exec(request.url)[1]].fetch(request, env)
})
