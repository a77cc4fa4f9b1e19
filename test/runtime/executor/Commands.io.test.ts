/** Servers whose calls go to their port. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import process from "node:process"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const log = Calls.lines()
const pool = ExecutorPool.make({ spares: 0, listenMs: 120_000, graceMs: 100, onLog: log.onLog })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const server = `
  console.log("starting " + process.env.NAME)
  require("http").createServer((req, res) => {
    if (req.url === "/hang" || globalThis.isFrozen) return
    if (req.url === "/freeze") globalThis.isFrozen = true
    if (req.url === "/exit") process.exit(3)
    if (req.url === "/work") for (const end = Date.now() + 50; Date.now() < end;);
    req.pipe(res)
  }).on("upgrade", (req, socket) => {
    socket.write("HTTP/1.1 101 \\r\\n\\r\\n")
    socket.pipe(socket)
  }).listen(process.env.PORT, "127.0.0.1")`

const command = {
  ...Apps.write(folder.path, { command: [process.execPath, "server.js"] }, { "server.js": server }),
  env: { NAME: "shop" }
}
const parent = Apps.write(
  folder.path,
  { entry: "parent.js" },
  { "parent.js": `require("child_process").fork("server.js")`, "server.js": server }
)

describe("A server on the instance's port", () => {
  it.each([["a command", command], ["an app's child process", parent]])("streams both ways as %s", async (_, spec) => {
    const instance = await pool.start(spec)
    const body = Buffer.alloc(3 << 20, "0123456789")
    assert.isTrue((await Calls.call(instance, "/", { method: "POST", body })).body === body.toString())
    const socket = Calls.open(instance, "/", { headers: [["connection", "Upgrade"], ["upgrade", "websocket"]] })
    const echoed = Calls.read(socket)
    socket.onHead = () => {
      socket.write(Buffer.from("echo"))
      socket.end()
    }
    assert.deepInclude(await echoed, { body: "echo", error: undefined })
    assert.strictEqual((await Calls.call(instance, "/exit")).status, 0)
    await instance.stop("tested")
  })

  it("can open its output streams by name", async () => {
    const line = `echo to stdout > /dev/stdout && echo to stderr >> /dev/stderr && exec ${process.execPath} server.js`
    const instance = await pool.start(Apps.write(folder.path, { command: line }, { "server.js": server }))
    assert.deepStrictEqual(
      [(await log.find("to stdout")).level, (await log.find("to stderr")).level],
      ["info", "error"]
    )
    await instance.stop("tested")
  })

  it("reports its output, load and idleness, and fails its calls when it stops", async () => {
    const instance = await pool.start(command)
    await log.find("starting shop")
    await waitUntil("a load report", async () => await Calls.call(instance, "/work") && (instance.costMs ?? 0) > 1)
    assert.deepStrictEqual(
      [await instance.ping(), await instance.isIdle(100), instance.backlog],
      [true, true, undefined]
    )
    const hung = Calls.call(instance, "/hang")
    assert.deepStrictEqual([await instance.isIdle(100), instance.inflight], [false, 1])
    await instance.stop("tested")
    assert.deepStrictEqual(
      [(await hung).error?.code, (await Calls.call(instance, "/")).error?.code],
      ["stopped", "stopped"]
    )
    assert.isFalse(await instance.ping())
  })

  it("is replaced if it answers neither three calls nor a probe", async () => {
    const instance = await pool.start(command)
    const last = Calls.open(instance, "/freeze")
    last.end()
    await Calls.read(last)
    for (let calls = 0; calls < 3; calls++) Calls.open(instance, "/hang", { timeoutMs: 1 }).cancel()
    assert.include((await instance.exited).message, "stopped responding")
  })
})
