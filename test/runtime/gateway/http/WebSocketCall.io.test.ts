import { assert, describe, it } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const path = "/function/echo"

const handler: Fakes.Handler = ({ headers }, stream) => {
  if (!headers.some(([name]) => name === "upgrade")) return Fakes.reply(stream, "plain")
  stream.head(Buffer.from(JSON.stringify({ status: 101, headers: [] })))
  stream.onData = (chunk) => stream.write(chunk)
}

describe("WebSocketCall", () => {
  it("runs on the peer that has the function warm", async () => {
    await using nodes = await Nodes.start({ handler, functions: [Fakes.manifestOf("echo")], count: 2 })
    await Nodes.call(nodes.first, path)
    assert.strictEqual((await Nodes.call(nodes.second, path)).headers["x-shoal-node"], "n1")
    const headers = { connection: "Upgrade", upgrade: "websocket" }
    const request = Http.get({ host: "127.0.0.1", port: nodes.second.port, path, headers, agent: false })
    const [response, socket] = await once(request, "upgrade")
    assert.strictEqual(response.headers["x-shoal-node"], "n1")
    socket.write("x")
    assert.strictEqual(String(await once(socket, "data")), "x")
    socket.destroy()
  })
})
