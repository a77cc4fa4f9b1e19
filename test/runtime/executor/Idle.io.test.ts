/** Checks when an instance reports that it is idle and can be evicted. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make({ spares: 1 })
const written = Calls.folder()
afterAll(async () => {
  await pool.close()
  written.remove()
})

const patientMs = 10_000

const until = async (instance: Executor.Instance, idle: boolean): Promise<void> => {
  while (await instance.isIdle(patientMs) !== idle) await new Promise((done) => setImmediate(done))
}

describe("a function that hangs while it loads", () => {
  it("does not block other starts", async () => {
    const single = ExecutorPool.make({ spares: 1, concurrentStarts: 1, initTimeoutMs: 600_000 })
    try {
      const hanging = single.start(written.write("await new Promise(() => setInterval(() => {}, 1000))")).then(
        () => "started",
        (error: unknown) => error instanceof Error ? error.message : ""
      )
      const instance = await single.start(Calls.spec("hello"))
      assert.strictEqual((await Calls.call(instance, "/")).body, "hello /")
      await single.close()
      assert.notStrictEqual(await hanging, "started")
    } finally {
      await single.close()
    }
  })
})

describe("a handler", () => {
  const start = async (code: string) => {
    const instance = await pool.start(written.write(`${code}\nexport default () => new Response("done")`))
    await Calls.call(instance, "/")
    return instance
  }

  it("is dormant once its timers have fired", async () => {
    const instance = await start("setTimeout(() => {}, 50)")
    await waitUntil("it is dormant", async () => await instance.isDormant?.(patientMs) === true)
    await instance.stop("done")
  })

  it.each([
    "setInterval(() => {}, 600_000).unref()",
    "(await import('node:net')).createServer().listen(0, '127.0.0.1').unref()",
    "(await import('node:child_process')).spawn('sleep', ['600'], { stdio: 'ignore' }).unref()",
    "(await import('node:fs')).watch(import.meta.filename).unref()",
    "new (await import('node:worker_threads')).Worker('setInterval(() => {}, 1000)', { eval: true }).unref()",
    "globalThis.kept = new BroadcastChannel('a'); kept.unref()",
    "Atomics.waitAsync(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 600_000)",
    "process.on('SIGTERM', () => process.exit())"
  ])("is not dormant after %s", async (code) => {
    const instance = await start(code)
    assert.isTrue(await instance.isIdle(patientMs))
    assert.isFalse(await instance.isDormant?.(patientMs))
    await instance.stop("done")
  })
})

describe("an instance", () => {
  it("is idle before, between and after its calls", async () => {
    const instance = await pool.start(Calls.spec("hello"))
    assert.isTrue(await instance.isIdle(patientMs))
    assert.strictEqual((await Calls.call(instance, "/")).body, "hello /")
    assert.isTrue(await instance.isIdle(patientMs))
  })

  it("is busy during waitUntil work, for up to one call timeout", async () => {
    const code = `let end
      export default (request, env, context) => {
        const { pathname } = new URL(request.url)
        if (pathname === "/begin") context.waitUntil(new Promise((done) => { end = done }))
        if (pathname === "/fail") context.waitUntil(Promise.reject(new Error("for the log")))
        if (pathname === "/end") end()
        return new Response("done")
      }`
    const instance = await pool.start(written.write(code))
    assert.strictEqual((await Calls.call(instance, "/begin")).body, "done")
    assert.isFalse(await instance.isIdle(patientMs))
    await Calls.call(instance, "/end")
    await until(instance, true)
    await Calls.call(instance, "/fail")
    await until(instance, true)
    await Calls.call(instance, "/begin", { timeoutMs: 50 })
    await until(instance, true)
  })

  it("is busy while an aborted call is still running", async () => {
    const code = `let end
      export default async (request) => {
        if (request.url.endsWith("/end")) end()
        else await new Promise((done) => { end = done })
        return new Response("done")
      }`
    const instance = await pool.start(written.write(code))
    const left = Calls.open(instance, "/begin")
    left.end()
    await instance.ping()
    assert.isFalse(await instance.isIdle(patientMs))
    left.cancel()
    assert.strictEqual(instance.inflight, 0)
    assert.isFalse(await instance.isIdle(patientMs))
    await Calls.call(instance, "/end")
    await until(instance, true)
  })

  it("is not idle if it is unresponsive or has exited", async () => {
    const code = `export default () => {
        setTimeout(() => { while (true) {} }, 50)
        return new Response("done")
      }`
    const instance = await pool.start(written.write(code))
    await Calls.call(instance, "/")
    while (await instance.isIdle(500)) await new Promise((done) => setImmediate(done))
    await instance.stop("over")
    assert.isFalse(await instance.isIdle(patientMs))
  })
})
