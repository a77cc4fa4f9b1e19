/** Checks that a misbehaving function affects only itself (F2). */
import { afterAll, assert, describe, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { text } from "node:stream/consumers"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Calls from "./Calls.ts"

const log = Calls.lines()
const pool = ExecutorPool.make({ onLog: log.onLog })
afterAll(() => pool.close())

/** A pool for a test that breaks its host. */
const withPool = async (use: (own: ExecutorPool.ExecutorPool) => Promise<void>): Promise<void> => {
  const own = ExecutorPool.make()
  try {
    await own.ready
    await use(own)
  } finally {
    await own.close()
  }
}

/** Returns false for a zombie process too. */
const isRunning = (pid: number): boolean => {
  try {
    process.kill(pid, 0)
    return process.platform !== "linux" || !/\) Z /.test(Fs.readFileSync(`/proc/${pid}/stat`, "latin1"))
  } catch {
    return false
  }
}

const pidOf = async (instance: Executor.Instance): Promise<string> => (await Calls.call(instance, "/pid")).body

describe("Functions that misbehave", () => {
  it("fail only the call when they throw, reject or return no Response, with the cause for the log", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    const causes: ReadonlyArray<readonly [path: string, cause: RegExp]> = [
      ["/throw", /^Error: no luck\n.*misbehave\.js:16/s],
      ["/reject", /^TypeError: rejected/],
      ["/text", /returned string/],
      ["/nothing", /returned undefined/],
      ["/used", /already been used/]
    ]
    for (const [path, cause] of causes) {
      const { error, status } = await Calls.call(instance, path)
      assert.strictEqual(status, 0)
      assert.strictEqual(error?.code, "handler-error")
      assert.notInclude(error?.message ?? "", "Handler.ts", "what follows are frames of ours")
      assert.match(error?.message ?? "", cause)
    }
    assert.strictEqual((await Calls.call(instance, "/")).body, "fine")
  })

  it("abort their response when its stream fails", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    const { body, error, status } = await Calls.call(instance, "/fail-midway")
    assert.deepStrictEqual([status, body, error?.code], [200, "first", "handler-error"])
  })

  it("respond to a ping before starting a later call", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    const answered = instance.ping(2000)
    const spinning = Calls.call(instance, "/spin")
    assert.isTrue(await answered)
    assert.isFalse(await instance.ping(200))
    await instance.stop("tested")
    assert.strictEqual((await spinning).error?.code, "stopped")
  })

  it("are terminated in an infinite loop while others keep responding", async () => {
    const spinning = await pool.start(Calls.spec("misbehave"))
    const other = await pool.start(Calls.spec("hello"))
    const stuck = Calls.call(spinning, "/spin")
    assert.isFalse(await spinning.ping(300))
    assert.isTrue(await other.ping(2000))
    for (let index = 0; index < 20; index++) assert.strictEqual((await Calls.call(other, "/")).body, "hello /")
    await spinning.stop("spinning")
    assert.deepStrictEqual((await stuck).error, { code: "stopped", message: "spinning" })
    assert.deepStrictEqual(await spinning.exited, { kind: "stopped", message: "spinning" })
    assert.deepStrictEqual((await Calls.call(spinning, "/")).error?.code, "stopped")
    assert.isFalse(await spinning.ping(1000))
    assert.strictEqual((await Calls.call(other, "/")).body, "hello /")
  })

  it("keep responding to pings and calls under CPU load", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    await Promise.all(Array.from({ length: 20 }, () => Calls.call(instance, "/busy")))
    let answered = 0
    const calls = Array.from({ length: 60 }, async () => {
      const { body } = await Calls.call(instance, "/busy")
      answered++
      return body
    })
    assert.isTrue(await instance.ping(5000))
    assert.isBelow(answered, 30)
    assert.deepStrictEqual(new Set(await Promise.all(calls)), new Set(["busy"]))
  })

  it("run at a lower priority than the rest of the node", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    await Calls.call(instance, "/")
    // Only Linux has a priority for each thread.
    if (process.platform !== "linux") return
    const nices = pool.pids.flatMap((pid) =>
      Fs.readdirSync(`/proc/${pid}/task`).map((task) => {
        const stat = Fs.readFileSync(`/proc/${pid}/task/${task}/stat`, "utf8")
        return Number(stat.slice(stat.lastIndexOf(")")).split(" ")[17])
      })
    )
    assert.include(nices, 10)
    assert.include(nices, 0)
  })

  it("end only their instance, with its calls, when they exit", async () => {
    const [instance, other] = [await pool.start(Calls.spec("misbehave")), await pool.start(Calls.spec("hello"))]
    const waiting = Calls.call(instance, "/never")
    const last = await Calls.call(instance, "/exit")
    assert.strictEqual(last.error?.code, "crashed")
    assert.match(last.error?.message ?? "", /code 3/)
    assert.strictEqual((await waiting).error?.code, "crashed")
    const reason = await instance.exited
    assert.strictEqual(reason.kind, "crashed")
    assert.match(reason.message, /code 3/)
    assert.strictEqual((await Calls.call(other, "/")).body, "hello /")
    await other.stop("done")
  })

  it("log an unhandled rejection with its call ID and keep running", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    const waiting = Calls.open(instance, "/signal")
    const lost = Calls.open(instance, "/unhandled", { callId: "careless" })
    const line = await log.find("nobody caught this")
    assert.deepInclude(line, { instance: instance.id, level: "error", callId: "careless" })
    assert.match(line.text, /unhandled promise rejection: Error: nobody caught this\n.*misbehave\.js:/s)
    assert.strictEqual((await Calls.call(instance, "/")).body, "fine")
    assert.deepStrictEqual([waiting.finished, lost.finished], [false, false])
    await instance.stop("tested")
  })

  it("fail one call on an uncaught exception, finish the others and then exit", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    const other = Calls.open(instance, "/echo", { method: "POST" })
    const reply = Calls.read(other)
    other.write(new TextEncoder().encode("begun, "))
    const { error } = await Calls.call(instance, "/uncaught")
    assert.strictEqual(error?.code, "handler-error")
    assert.match(error?.message ?? "", /^Error: thrown later\n/)
    const reason = await instance.exited
    assert.strictEqual(reason.kind, "crashed")
    assert.match(reason.message, /^Error: thrown later\n.*misbehave\.js:/s)
    assert.isTrue(await instance.ping(5000), "it still runs")
    other.write(new TextEncoder().encode("finished"))
    other.end()
    assert.strictEqual((await reply).body, "begun, finished")
    while (await instance.ping()) await new Promise((resolve) => setImmediate(resolve))
  })

  it("have their logs rate-limited, with a count of dropped lines", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    assert.strictEqual((await Calls.call(instance, "/flood")).body, "flooded")
    // The count arrives with the next accepted line, or by itself.
    await log.until((line) => line.instance === instance.id && line.text === "" && line.dropped > 0)
    const told = log.seen.reduce((sum, line) => sum + (line.instance === instance.id ? line.dropped : 0), 0)
    assert.isAtLeast(told, 100_000)
    const written = log.seen.filter((line) => line.instance === instance.id)
    assert.isAtLeast(written.length, 100)
    assert.isAtMost(written.length, 5000)
  })

  it("cannot confuse the host by posting junk to it", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    assert.strictEqual((await Calls.call(instance, "/port")).body, "posted")
    assert.strictEqual((await Calls.call(instance, "/")).body, "fine")
  })

  for (const path of ["/buffers", "/buffers-at-once", "/leak"]) {
    it(`are stopped individually when they exceed their memory limit through ${path}`, async () => {
      const instance = await pool.start(Calls.spec("misbehave", { limits: { memoryMb: 64 } }))
      const other = await pool.start(Calls.spec("hello"))
      const { error } = await Calls.call(instance, path)
      assert.strictEqual(error?.code, "out-of-memory")
      assert.strictEqual((await instance.exited).kind, "out-of-memory")
      assert.strictEqual((await Calls.call(other, "/")).body, "hello /")
    })
  }

  it("may allocate far more garbage than their memory limit", async () => {
    const instance = await pool.start(Calls.spec("misbehave", { limits: { memoryMb: 64 } }))
    assert.strictEqual((await Calls.call(instance, "/churn")).body, "churned")
  })

  it("are stopped after a heap bomb, and their host restarts if it crashed", () =>
    withPool(async (own) => {
      const instance = await own.start(Calls.spec("misbehave", { limits: { memoryMb: 64 } }))
      const { error } = await Calls.call(instance, "/heap")
      assert.include(["out-of-memory", "host-crash"], error?.code)
      assert.strictEqual((await instance.exited).kind, error?.code)
      const next = await own.start(Calls.spec("hello"))
      assert.strictEqual((await Calls.call(next, "/")).body, "hello /")
    }))

  it("that took their host down get a host of their own, and the others a new shared one", () =>
    withPool(async (own) => {
      const killer = await own.start(Calls.spec("misbehave"))
      const victim = await own.start(Calls.spec("misbehave", { version: "another-version" }))
      const shared = await pidOf(killer)
      assert.strictEqual(await pidOf(victim), shared)
      const { error } = await Calls.call(killer, "/kill-host")
      assert.strictEqual(error?.code, "host-crash")
      assert.deepStrictEqual([(await killer.exited).kind, (await victim.exited).kind], ["host-crash", "host-crash"])
      assert.strictEqual((await Calls.call(victim, "/")).error?.code, "host-crash")
      await own.ready
      assert.isAbove(own.spares, 0)
      const [again, calm] = [
        await own.start(Calls.spec("misbehave")),
        await own.start(Calls.spec("misbehave", { version: "another-version" }))
      ]
      assert.deepStrictEqual([again.start, calm.start], ["cold", "prewarmed"])
      assert.notStrictEqual(await pidOf(again), await pidOf(calm))
      await Calls.call(again, "/kill-host")
      assert.strictEqual((await again.exited).kind, "host-crash")
      assert.strictEqual((await Calls.call(calm, "/")).body, "fine")
    }))

  it("blocked outside of JavaScript are ended with their host", () =>
    withPool(async (own) => {
      const blocked = await own.start(Calls.spec("misbehave"))
      const waiting = Calls.call(blocked, "/block")
      assert.isFalse(await blocked.ping(200))
      await blocked.stop("blocked")
      assert.strictEqual((await waiting).error?.code, "stopped")
      await own.ready
      assert.strictEqual((await Calls.call(await own.start(Calls.spec("hello")), "/")).body, "hello /")
    }))

  it("have their child processes killed, including detached ones", async () => {
    const instance = await pool.start(Calls.spec("misbehave"))
    const { body } = await Calls.call(instance, "/children")
    const pids: ReadonlyArray<number> = JSON.parse(body)
    for (const pid of pids) assert.doesNotThrow(() => process.kill(pid, 0))
    // Wait until the earlier messages have arrived.
    await log.until((line) => line.instance === instance.id && line.text === "children started")
    await instance.stop("tested")
    await waitUntil("the processes exit", () => !pids.some(isRunning))
  })

  it.each([["a moment", []], ["ever", ["ever"]]])("wait while no file can be opened, for %s", async (_, args) => {
    const main = Path.join(import.meta.dirname, "CrowdedMain.ts")
    const crowded = spawn("bash", ["-c", `ulimit -n 96 && exec "$@"`, "sh", process.execPath, main, ...args], {
      stdio: ["ignore", "pipe", "inherit"]
    })
    const told = JSON.parse(await text(crowded.stdout))
    assert.isAtLeast(told.failed, 1)
    if (args.length === 0) return assert.strictEqual(told.outcome.body, "hello /")
    assert.strictEqual(told.reason, "capacity")
    assert.match(told.message, /could not be started.*EMFILE/)
  })

  it("exit with their host when the node is killed", async () => {
    const agent = spawn(process.execPath, [Path.join(import.meta.dirname, "AgentMain.ts")], {
      stdio: ["ignore", "pipe", "inherit"]
    })
    const [line] = await once(agent.stdout, "data")
    const pid = Number(String(line))
    assert.doesNotThrow(() => process.kill(pid, 0))
    agent.kill("SIGKILL")
    await once(agent, "exit")
    const gone = (): boolean => {
      try {
        return !process.kill(pid, 0)
      } catch {
        return true
      }
    }
    await waitUntil("the executor exits", gone)
  })
})
