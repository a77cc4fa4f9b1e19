/** Checks that a sandboxed handler, which runs in a main thread, behaves and is limited like one in a worker thread. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as ExecutorPool from "../../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Sandboxes from "../../../../src/runtime/executor/sandbox/Sandboxes.ts"
import { hangTimeoutMs } from "../../../tools/Waiting.ts"
import * as Calls from "../Calls.ts"

describe.runIf(process.platform === "linux")("A sandboxed handler", async () => {
  if (process.platform !== "linux") return
  const [folder, log] = [Calls.folder(), Calls.lines()]
  const sandboxes = await Sandboxes.open({ dataDir: folder.path, cgroup: false, grants: [], hidden: [] })
  const options = { spares: 0, initTimeoutMs: hangTimeoutMs, onLog: log.onLog }
  const [pool, shared] = [ExecutorPool.make({ ...options, sandboxes }), ExecutorPool.make(options)]
  afterAll(async () => {
    await Promise.all([pool.close(), shared.close()])
    folder.remove()
  })
  const misbehave = () => pool.start(Calls.spec("misbehave", { limits: { memoryMb: 64 } }))

  it("sees the same environment as one in a worker thread", async () => {
    const spec = folder.write(
      `import { isMainThread, parentPort } from "node:worker_threads"
      import { builtinModules } from "node:module"
      const recurse = (depth) => depth === 0 ? 0 : 1 + recurse(depth - 1)
      process.env.TZ = "Asia/Tokyo"
      process.env.NUMBER = 1
      export default () => Response.json({
        thread: [isMainThread, typeof parentPort.postMessage, typeof process.send, process.execArgv, process.argv.length],
        env: [new Date(0).getHours(), process.env.TZ, { ...process.env }.TZ, process.env.NUMBER],
        listeners: ["SIGTERM", "SIGINT"].map((signal) => process.listenerCount(signal)),
        internals: builtinModules.filter((id) => id.startsWith("internal/")),
        depth: recurse(30_000)
      })`,
      { env: { TZ: "UTC" } }
    )
    for (const each of [shared, pool]) {
      const instance = await each.start(spec)
      assert.deepStrictEqual(JSON.parse((await Calls.call(instance, "/")).body), {
        thread: [false, "function", "undefined", [], 2],
        env: [0, "Asia/Tokyo", "Asia/Tokyo", "1"],
        listeners: [0, 0],
        internals: [],
        depth: 30_000
      })
      assert.isTrue(await instance.isDormant?.(hangTimeoutMs))
      await instance.stop("done")
    }
  })

  it("gets SIGTERM when it is stopped, but not from a service manager", async () => {
    const spec = folder.write(
      `let signals = 0
      for (const signal of ["SIGTERM", "SIGINT"]) {
        process.on(signal, () => setTimeout(() => console.log("cleaned up after", signals), 20 * ++signals))
      }
      export default async () => {
        for (const signal of ["SIGTERM", "SIGINT", "SIGHUP", "SIGUSR1"]) process.kill(process.pid, signal)
        await new Promise((resolve) => setTimeout(resolve, 50))
        return new Response(String(signals))
      }`,
      { options: { graceMs: hangTimeoutMs } }
    )
    const instance = await pool.start(spec)
    assert.strictEqual((await Calls.call(instance, "/")).body, "0")
    await instance.stop("done")
    assert.include(log.seen.map(({ text }) => text), "cleaned up after 1")
  })

  it("delivers its last lines and its exit code", async () => {
    const instance = await pool.start(folder.write(`export default () => {
      for (let line = 1; line <= 500; line++) console.log(line, "x".repeat(4000))
      process.exit(200)
    }`))
    const { error } = await Calls.call(instance, "/")
    assert.deepStrictEqual(error, { code: "crashed", message: "it exited with code 200" })
    assert.lengthOf(log.seen.filter((line) => line.instance === instance.id), 500)
  })

  it("reports an error in its own uncaughtException listener", async () => {
    const instance = await pool.start(folder.write(`process.on("uncaughtException", () => { throw new Error("again") })
      export default () => new Promise(() => setImmediate(() => { throw new Error("first") }))`))
    const { error } = await Calls.call(instance, "/")
    assert.match(`${error?.code}: ${error?.message}`, /^crashed: .*Error: again/s)
  })

  it("is found to be blocked, and can then be stopped", async () => {
    const instance = await misbehave()
    const stuck = Calls.call(instance, "/spin")
    assert.isFalse(await instance.ping(200))
    const [pid] = pool.pids.slice(-1)
    await instance.stop("spinning")
    assert.deepStrictEqual((await stuck).error, { code: "stopped", message: "spinning" })
    assert.isFalse(Fs.existsSync(`/proc/${pid}`))
  })

  it.each(["/buffers", "/buffers-at-once", "/leak", "/heap"])("is stopped at its memory limit in %s", async (path) => {
    assert.strictEqual((await Calls.call(await misbehave(), path)).error?.code, "out-of-memory")
  })

  it("is stopped at its memory limit between calls, even if it never yields", async () => {
    const instance = await pool.start(folder.write(
      `export default () => {
      setTimeout(() => {
        const kept = Array.from({ length: 25 }, () => Buffer.alloc(8 << 20, 1))
        while (kept.length > 0);
      }, 500)
      return new Response()
    }`,
      { limits: { memoryMb: 64 } }
    ))
    await Calls.call(instance, "/")
    assert.match((await instance.exited).message, /used \d+ MiB, but its limit is 64 MiB/)
  })

  it("may allocate far more garbage than its memory limit", async () => {
    assert.strictEqual((await Calls.call(await misbehave(), "/churn")).body, "churned")
  })
})
