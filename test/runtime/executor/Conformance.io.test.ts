/** The behavior that the gateway relies on, checked against every way of running a function. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Sandboxes from "../../../src/runtime/executor/sandbox/Sandboxes.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const folder = Calls.folder()
const times = { listenMs: 120_000, initTimeoutMs: 120_000 }
const pool = ExecutorPool.make(times)
const isolated = process.platform === "linux"
  ? ExecutorPool.make({
    ...times,
    sandboxes: await Sandboxes.open({ dataDir: folder.path, cgroup: false, grants: [], hidden: [] })
  })
  : undefined
const pools = [["without", pool] as const, ...isolated ? [["with", isolated] as const] : []]
const each = (...names: ReadonlyArray<keyof typeof runtimes>) =>
  pools.flatMap(([mode, pool]) => names.map((runtime) => [runtime, mode, pool] as const))
afterAll(async () => {
  await Promise.all(pools.map(([, pool]) => pool.close()))
  folder.remove()
})

const runtimes = {
  worker: (code: string) => folder.write(code),
  process: (code: string) => Apps.write(folder.path, { entry: "app.mjs" }, { "app.mjs": code }, 0o600),
  command: (code: string) =>
    Apps.write(folder.path, { command: [process.execPath, "app.mjs"] }, { "app.mjs": code }, 0o600)
}

const server = `
  import { createServer } from "node:http"
  const kept = []
  const routes = {
    "/env": (req, res) => res.end(process.env.GREETING + " " + process.env.VITEST),
    "/echo": (req, res) => req.pipe(res),
    "/hang": (req, res) => { res.on("close", () => console.log("canceled")); console.error("waiting") },
    "/busy": (req, res) => { for (const end = Date.now() + 30; Date.now() < end;); res.end() },
    "/exit": () => process.exit(3),
    "/leak": () => setInterval(() => kept.length < 40 && kept.push(Buffer.alloc(8 << 20, 1)), 5)
  }
  const server = createServer((req, res) => routes[req.url](req, res)).listen(process.env.PORT, process.env.HOST)
  server.on("upgrade", (req, socket) => {
    socket.write("HTTP/1.1 101 Switching Protocols\\r\\nconnection: upgrade\\r\\nupgrade: websocket\\r\\n\\r\\n")
    socket.once("data", (data) => socket.end(data))
  })
  process.on("SIGTERM", () => server.close((error) => setTimeout(() => console.log("closed", error), 1)))
`

describe.each(each("worker", "process", "command"))("A server in the %s runtime, %s isolation", (runtime, _, pool) => {
  const spec = runtimes[runtime](server)

  it("serves calls, logs, reports its load and shuts down gracefully", async () => {
    const log = Calls.lines()
    const instance = await pool.start({ ...spec, env: { GREETING: "hi" }, onLog: log.onLog })
    assert.strictEqual((await Calls.call(instance, "/env")).body, "hi undefined")
    const texts = ["", "short", "0123456789".repeat(200_000)]
    for (const isSized of [true, false]) {
      await Promise.all(texts.map(async (text) => {
        const headers = isSized ? [["content-length", String(text.length)] as const] : []
        const reply = await Calls.call(instance, "/echo", { method: "POST", headers, body: Buffer.from(text) })
        assert.deepStrictEqual([reply.status, reply.error, reply.body === text], [200, undefined, true])
      }))
    }
    const hanging = Calls.open(instance, "/hang", { hasBody: false })
    assert.strictEqual((await log.find("waiting")).level, "error")
    assert.isFalse(await instance.isIdle(1000))
    hanging.cancel()
    await log.find("canceled")
    // A member's cost is capped, because a heavy one moves out of its group instead of scaling.
    const isHeavy = () => instance.isShared === true ? instance.costMs === 1 : (instance.costMs ?? 0) > 1
    await waitUntil("a load report", () => Calls.call(instance, "/busy").then(isHeavy))
    assert.isTrue(await instance.ping())
    await waitUntil("an idle instance", () => instance.isIdle(1000))
    await instance.stop("done")
    assert.strictEqual(log.seen.at(-1)?.text, "closed undefined")
    assert.strictEqual((await Calls.call(instance, "/env")).error?.code, "stopped")
  })

  it("passes bytes both ways after an upgrade", async () => {
    const instance = await pool.start(spec)
    const stream = Calls.open(instance, "/", { headers: [["upgrade", "websocket"], ["connection", "upgrade"]] })
    const reply = Calls.read(stream)
    stream.onHead = () => void stream.write(Buffer.from("ping"))
    assert.include(await reply, { body: "ping", error: undefined })
    await instance.stop("done")
  })

  it("fails its calls when it exits", async () => {
    const instance = await pool.start(spec)
    assert.isDefined((await Calls.call(instance, "/exit")).error)
    assert.deepStrictEqual(await instance.exited, { kind: "crashed", message: "it exited with code 3", exitCode: 3 })
  })

  it("is stopped when it exceeds its memory limit", async () => {
    const instance = await pool.start({ ...spec, limits: { memoryMb: 16 } })
    assert.isDefined((await Calls.call(instance, "/leak")).error)
    assert.strictEqual((await instance.exited).kind, "out-of-memory")
  })
})

describe.each(each("worker", "process"))("A handler in the %s runtime, %s isolation", (runtime, _, pool) => {
  it.each([
    `export default (request, env, context) => new Response(context.callId)`,
    `export const GET = () => new Response("ok")`,
    `export const hello = async (event) => "ok"`,
    `export default async (event) => ({ statusCode: 200, body: "ok" })`,
    `export const handler = (e, c, done) => setTimeout(() => done(null, "ok"), 1)`
  ])("responds: %s", async (code) => {
    const instance = await pool.start(runtimes[runtime](code))
    assert.strictEqual((await Calls.call(instance, "/", { callId: "ok" })).body, "ok")
    await instance.stop("done")
  })

  it("warns about overdue background work and runs exit listeners", async () => {
    const log = Calls.lines()
    const spec = runtimes[runtime](`
      for (const event of ["beforeExit", "exit"]) process.on(event, () => console.log(event))
      export default (request, env, { waitUntil }) => (waitUntil(new Promise(() => {})), new Response())`)
    const instance = await pool.start({ ...spec, onLog: log.onLog })
    await Calls.call(instance, "/", { callId: "slow", timeoutMs: 10 })
    assert.strictEqual((await log.find("waitUntil")).callId, "slow")
    await instance.stop("done")
    assert.deepStrictEqual(log.seen.slice(1).map(({ text }) => text), ["beforeExit", "exit"])
  })
})

describe.each(pools)("A handler from another platform, %s isolation", (_, pool) => {
  it("gets Vercel's helpers", async () => {
    const instance = await pool.start(
      folder.write(`export default (req, res) => res.status(201).json([req.query, req.body])`)
    )
    const post = (body: string) =>
      Calls.call(instance, "/?a=1", {
        method: "POST",
        headers: [["content-type", "application/json"]],
        body: Buffer.from(body)
      })
    assert.include(await post("[2]"), { status: 201, body: `[{"a":"1"},[2]]` })
    assert.strictEqual((await post("{")).status, 400)
  })

  it("gives a detected Vercel handler the first value of each cookie", async () => {
    const instance = await pool.start(folder.write(`export default (req, res) => res.json(req.cookies)`))
    const { body } = await Calls.call(instance, "/", { headers: [["cookie", `a="1";b=2; b=3; c`]] })
    assert.deepStrictEqual(JSON.parse(body), { a: "1", b: "2" })
  })

  it("merges Lambda's headers and multiValueHeaders", async () => {
    const instance = await pool.start(folder.write(`export const handler = async () => ({
      statusCode: 200, headers: { "Set-Cookie": "a=1", x: "1" }, multiValueHeaders: { "set-cookie": ["b=2"], x: ["1"] }
    })`))
    assert.deepStrictEqual((await Calls.call(instance, "/")).headers, [
      ["content-type", "text/plain; charset=utf-8"],
      ["set-cookie", "a=1"],
      ["set-cookie", "b=2"],
      [
        "x",
        "1"
      ]
    ])
  })

  it("is told how to replace Deno.serve", async () => {
    assert.include(await pool.start(folder.write(`Deno.serve(() => {})`)).then(() => "", String), "export default")
  })
})

it.each(each("worker", "process"))(
  "reports how tasks ended in the %s runtime, %s isolation",
  async (runtime, _, pool) => {
    const reports: Array<Executor.WorkReport> = []
    const log = Calls.lines()
    const spec = runtimes[runtime](`export default { fetch(request, env, context) {
    for (let at = 0; at < 5000; at++) context.waitUntil(Promise.resolve())
    context.waitUntil(Promise.reject(new Error("no mail")))
    return new Response("") } }`)
    pool.onWork = ({ version }, report) => void (version === spec.version && reports.push(report))
    const instance = await pool.start({ ...spec, onLog: log.onLog })
    await Calls.call(instance, "/")
    await waitUntil("the failure is reported", async () => reports.some(({ error }) => error.includes("no mail")))
    assert.strictEqual(reports.reduce((sum, { succeeded }) => sum + succeeded, 0), 5000)
    assert.lengthOf(log.seen, 1)
    await instance.stop("done")
  }
)

describe.each(each("worker", "process"))("A blocked handler in the %s runtime, %s isolation", (runtime, _, pool) => {
  it.each([
    ["", { running: 0, overdue: 0 }],
    ["context.waitUntil(new Promise(() => {}))", undefined]
  ])("may have tasks only if it has started one: %s", async (task, expected) => {
    const log = Calls.lines()
    const code = `export default (request, env, context) => {
      ${task}
      setTimeout(() => {
        console.log("blocking")
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000)
      }, 20)
      return new Response()
    }`
    const spec = runtimes[runtime](code)
    // A blocked group cannot say which of its functions has tasks, so this one has no neighbors.
    const alone = spec.options?.group === undefined ? {} : { options: { ...spec.options, group: `g${task.length}` } }
    const instance = await pool.start({ ...spec, ...alone, onLog: log.onLog })
    await Calls.call(instance, "/")
    await log.find("blocking")
    assert.deepStrictEqual(await instance.countTasks?.(50), expected)
    await instance.stop("done")
  })
})
