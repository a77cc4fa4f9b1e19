/** Offers Valkey over HTTP, because Workers cannot share a socket to it: `bridge.js PORT VALKEY_PORT`. */
import * as Http from "node:http"
import process from "node:process"
import { open } from "./data.js"

const [port, valkeyPort] = process.argv.slice(2)
const data = open(valkeyPort)

Http.createServer({ keepAliveTimeout: 600_000 }, async (request, response) => {
  const [method, ...args] = JSON.parse(request.headers["x-call"])
  response.end(JSON.stringify(await data[method](...args)))
}).listen(Number(port), "127.0.0.1")
