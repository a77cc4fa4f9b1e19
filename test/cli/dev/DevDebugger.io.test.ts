import { afterAll, assert, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { SourceMap } from "node:module"
import * as Net from "node:net"
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Projects from "../deploy/Projects.ts"
import * as Spawned from "../fixtures/Spawned.ts"

const projects = Projects.make()
afterAll(projects.close)

const freePort = (): Promise<number> =>
  new Promise((resolve) => {
    const server = Net.createServer().listen(0, "127.0.0.1", () => {
      const { port } = server.address() as Net.AddressInfo
      server.close(() => resolve(port))
    })
  })

const sourceWith = (text: string) => `interface Order {\n  readonly item: string\n}\n\nexport default (): Response => {
  const order: Order = { item: "${text}" + process.env.SUFFIX }
  return Response.json(order)
}\n`

/** Does what an editor does: finds the script through its source map, and stops at line 7 of the source. */
const inspect = async (port: number, file: string, url: string, previous?: string) => {
  const target = await waitUntil("the inspector", async () => {
    const list = await fetch(`http://127.0.0.1:${port}/json`).then((reply) => reply.json(), () => [])
    return (list as Array<{ id: string; webSocketDebuggerUrl: string }>).find(({ id }) => id !== previous)
  })
  const socket = new WebSocket(target.webSocketDebuggerUrl)
  const messages: Array<ReturnType<typeof JSON.parse>> = []
  socket.onmessage = ({ data }) => messages.push(JSON.parse(data))
  await new Promise((resolve) => socket.onopen = resolve)
  let id = 0
  const send = (method: string, params = {}) => {
    socket.send(JSON.stringify({ id: ++id, method, params }))
    return waitUntil(method, () => messages.find((each) => each.id === id)?.result)
  }
  await send("Debugger.enable")
  const { params: script } = messages.find(({ params }) => params?.url?.endsWith("/index.ts"))
  const payload = JSON.parse(Buffer.from(script.sourceMapURL.split(",")[1], "base64").toString())
  assert.deepStrictEqual(payload.sources, [pathToFileURL(file).href])
  const map = new SourceMap(payload)
  const lineNumber = [0, 1, 2, 3, 4, 5, 6].find((line) => Reflect.get(map.findEntry(line, 2), "originalLine") === 6)
  await send("Debugger.setBreakpoint", { location: { scriptId: script.scriptId, lineNumber } })
  const response = fetch(url)
  const paused = await waitUntil("a pause", () => messages.find(({ method }) => method === "Debugger.paused"))
  const { callFrameId } = paused.params.callFrames[0]
  const { result } = await send("Debugger.evaluateOnCallFrame", { callFrameId, expression: `order.item += "!"` })
  await send("Debugger.resume")
  assert.deepStrictEqual(await (await response).json(), { item: result.value })
  return { id: target.id, value: result.value }
}

it("shoal dev --inspect stops in a handler's TypeScript, also after a reload", async () => {
  const files = { "index.ts": sourceWith("a"), "function.json": { secrets: ["SUFFIX"] }, ".env": "SUFFIX=1" }
  const [directory, port] = [projects.write(files), await freePort()]
  const file = Path.join(directory, "index.ts")
  const args = ["dev", "--json", "--port", "0", "--inspect", "--inspect-port", `${port}`, directory]
  const dev = Spawned.start(args, { entry: Spawned.realEntry })
  try {
    const [, url = ""] = await dev.until(/"urls":\["(.*?)"/)
    const first = await inspect(port, file, url)
    assert.strictEqual(first.value, "a1!")
    Fs.writeFileSync(file, sourceWith("b"))
    assert.strictEqual((await inspect(port, file, url, first.id)).value, "b1!")
  } finally {
    dev.child.kill("SIGTERM")
    await dev.ended
  }
})
