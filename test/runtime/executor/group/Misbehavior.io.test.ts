/** A group identifies the member that is busy or misbehaves, and its neighbors carry on.
 *
 * `Policies.test.ts` has the thresholds, and `GroupHost.test.ts` has the node's reaction to each verdict. */
import { once } from "node:events"
import * as Net from "node:net"
import { assert, beforeEach, describe, it, onTestFinished, vi } from "vitest"
import * as Executor from "../../../../src/contract/protocol/Executor.ts"
import { GroupHost } from "../../../../src/runtime/executor/pool/groups/GroupHost.ts"
import { waitUntil } from "../../../tools/Waiting.ts"
import { evaluate, evaluator, makeFixture, modes, send } from "./Members.ts"

const open = makeFixture()

// A failure prints what the watchdog concluded from its samples.
beforeEach(({ onTestFailed }) => {
  const lines: Array<string> = []
  const tapped = new Set<GroupHost>()
  const add: GroupHost["add"] = Reflect.get(GroupHost.prototype, "add")
  const spy = vi.spyOn(GroupHost.prototype, "add").mockImplementation(function(this: GroupHost, options) {
    const { onReport } = this.worker
    if (!tapped.has(this)) {
      const number = tapped.add(this).size
      this.worker.onReport = (report) => {
        lines.push(`process ${number}: ${JSON.stringify(report)}`)
        onReport?.(report)
      }
    }
    return add.call(this, options)
  })
  onTestFailed(() => void process.stderr.write(`The watchdog's reports:\n${lines.join("\n")}\n`))
  return () => spy.mockRestore()
})

/** Provides a shell command that runs until the test releases it. It uses a socket, which also works from a sandbox. */
const makeLatch = async (): Promise<{ readonly command: string; readonly release: () => void }> => {
  const { promise, resolve: release } = Promise.withResolvers<void>()
  const server = Net.createServer((socket) => {
    socket.on("error", () => {})
    void promise.then(() => socket.destroy())
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => {
    release()
    server.close()
  })
  const { port } = server.address() as Net.AddressInfo
  return { command: `bash -c 'cat < /dev/tcp/127.0.0.1/${port}'`, release }
}

describe.each(modes)("A misbehaving member, %s isolation", (mode) => {
  it.each([
    ["exits", "process.exit(3)", "exit", "crashed"],
    ["kills its process", `process.kill(process.pid, "SIGKILL")`, "exit", "crashed"],
    ["throws from a timer", `setTimeout(() => { throw new Error("late") }), sleep(1e6)`, "exception", "handler-error"],
    [
      "throws from a microtask",
      `queueMicrotask(() => { throw new Error("late") }), sleep(1e6)`,
      "exception",
      "handler-error"
    ]
  ])("runs alone after it %s", async (_, code, cause, error) => {
    const { causes, failures, pool, start, write } = await open(mode)
    const spec = write()
    const [neighbor, member] = [await start(), await pool.start(spec)]
    const running = evaluate(neighbor, "sleep(200).then(() => calls)")
    assert.strictEqual((await send(member, code)).error?.code, error)
    assert.strictEqual((await member.exited).kind, "crashed")
    assert.strictEqual(await running, 1)
    assert.deepStrictEqual(causes(), [[spec.version, cause]])
    const alone = await pool.start(spec)
    assert.deepStrictEqual([alone.isShared, await evaluate(alone, "calls")], [undefined, 1])
    assert.deepStrictEqual([await evaluate(neighbor, "calls"), failures], [2, []])
  })

  it.each([
    ["objects", "kept.push(new Array(500_000).fill(calls + 0.5)), 0"],
    ["buffers", "Promise.resolve().then(() => kept.push(Buffer.alloc(4 << 20, 1)))"]
  ])("is the only one blamed when it leaks %s beside a neighbor that allocates more", async (_, code) => {
    const { causes, failures, pool, write } = await open(mode)
    const specs = [write(evaluator, { limits: { memoryMb: 32 } }), write(evaluator, { limits: { memoryMb: 32 } })]
    const members = await Promise.all(specs.map((spec) => pool.start(spec)))
    for (let calls = 0; causes().length === 0; calls++) {
      assert.isBelow(calls, 300)
      for (const [at, spec] of specs.entries()) {
        if (members[at]?.isClosed === true) members[at] = await pool.start(spec)
        await send(members[at] ?? assert.fail(), at === 0 ? code : "Buffer.alloc(8 << 20, 1), sleep(50)")
      }
    }
    assert.deepStrictEqual([causes(), failures], [[[specs[0]?.version, "memory"]], []])
  })

  it.each([
    ["crashes the process", `process.kill(process.pid, "SIGUSR2"), spin(20)`, "crash"],
    ["blocks in native code", `require("child_process").execSync("sleep 600")`, "blocking"]
  ])("is named the second time that it %s, and its neighbor never", async (_, code, cause) => {
    const { causes, pool, start, write } = await open(mode)
    const spec = write()
    for (const expected of [[], [[spec.version, cause]]]) {
      const [neighbor, member] = [await start(), await pool.start(spec)]
      void send(member, `sleep(200).then(() => (${code}))`)
      assert.strictEqual((await send(neighbor, "sleep(1e6)")).error?.code, Executor.displaced)
      assert.deepStrictEqual(causes(), expected)
    }
  })

  it("hands back its neighbors' calls when it loops", async () => {
    const { causes, failures, log, pool, start, write } = await open(mode)
    const spec = write()
    const [neighbor, member] = [await start(), await pool.start(spec)]
    const started = ["GET", "POST"].map((method) => send(neighbor, "sleep(1e6)", method))
    const own = send(member, `console.log("blocking"), sleep(20).then(() => spin(Infinity))`, "POST")
    await log.find("blocking")
    await waitUntil("the loop blocks", async () => !await neighbor.ping(200))
    const unread = send(neighbor, `console.log("ran")`, "POST")
    assert.strictEqual((await unread).error?.code, Executor.unread)
    assert.strictEqual((await started[0])?.error?.code, Executor.displaced)
    assert.deepStrictEqual(causes(), [[spec.version, "blocking"]])
    assert.deepStrictEqual([(await neighbor.exited).kind, neighbor.inflight, failures.length], ["stopped", 1, 1])
    assert.strictEqual(await evaluate(await start(), "calls"), 1)
    // The gateway ends the remaining calls at their deadlines.
    await Promise.all([neighbor.stop("timeout"), member.stop("timeout"), own])
    await waitUntil("the process exits", () => pool.pids.length === 1)
  })

  it("is identified when it fills the heap in one go", async () => {
    const { causes, pool, start, write } = await open(mode)
    const spec = write()
    const [neighbor, member] = [await start(), await pool.start(spec)]
    const running = send(neighbor, "sleep(1e6)")
    const filling = await send(member, "for (;;) kept.push(new Array(100_000).fill(0.5))")
    assert.deepStrictEqual([filling.error?.code, (await running).error?.code], ["out-of-memory", Executor.displaced])
    assert.deepStrictEqual(causes(), [[spec.version, "memory"]])
    assert.strictEqual(await evaluate(await start(), "calls"), 1)
  })

  it.each([["blocking", "spin(400)"], ["busy", "spin(10)"]])("is asked to move when it is %s", async (cause, code) => {
    const { causes, pool, start, write } = await open(mode)
    const spec = write()
    const [neighbor, member] = [await start(), await pool.start(spec)]
    const asked: Array<Executor.Instance> = []
    for (const each of [neighbor, member]) each.onSuperseded = () => asked.push(each)
    while (asked.length === 0) await Promise.all([evaluate(member, code), evaluate(neighbor, "0")])
    assert.deepStrictEqual([asked[0] === member, causes()], [true, [[spec.version, cause]]])
    assert.isUndefined((await pool.start(spec)).isShared)
  })

  it.each([
    ["listens on a socket", `(await import("node:net")).createServer().listen(0)`],
    ["changes a class of Node.js", `require("net").Socket.prototype.setNoDelay = function() { return this }`],
    ["changes a setting of the process", `require("dns").setDefaultResultOrder("ipv6first")`],
    [
      "shares its variables",
      `{ const { Worker, SHARE_ENV } = require("worker_threads"); new Worker("", { eval: true, env: SHARE_ENV }) }`
    ],
    ["observes all requests", `new PerformanceObserver(() => {}).observe({ type: "http" })`],
    ["installs an async hook", `(await import("node:async_hooks")).createHook({})`],
    ["loads a file", `await import(import.meta.url + "?again").catch(() => {})`]
  ])("starts alone if it %s", async (_, code) => {
    const { causes, start } = await open(mode)
    const member = await start(`if (!import.meta.url.endsWith("again")) ${code}\n${evaluator}`)
    assert.deepStrictEqual([member.isShared, await evaluate(member, "calls")], [undefined, 1])
    assert.deepStrictEqual(causes(), [[member.version, "unshareable"]])
  })

  it("lets the node tell which calls had started when the process dies", async () => {
    const { log, pool, start } = await open(mode)
    const [neighbor, member] = [await start(), await start()]
    const started = send(neighbor, "sleep(1e6)", "POST")
    void send(member, `console.log("blocking"), spin(Infinity)`)
    await log.find("blocking")
    const unread = send(neighbor, "0", "POST")
    process.kill(pool.pids[0] ?? assert.fail(), "SIGKILL")
    assert.deepStrictEqual(
      [(await started).error?.code, (await unread).error?.code],
      [Executor.displaced, Executor.unread]
    )
  })

  it("is not blamed for a process that was killed from outside", async () => {
    const { causes, failures, pool, start } = await open(mode)
    const member = await start()
    const running = send(member, "sleep(1e6)")
    await member.ping()
    process.kill(pool.pids[0] ?? assert.fail(), "SIGKILL")
    assert.strictEqual((await running).error?.code, Executor.displaced)
    assert.deepStrictEqual([causes(), failures.length, (await start()).isShared], [[], 1, true])
  })
})

describe.each(modes)("A member that stalls its group, %s isolation", (mode) => {
  it("is named once the native code that stalled the process returns", async () => {
    const { causes, failures, start } = await open(mode)
    const { command, release } = await makeLatch()
    const member = await start()
    // The watchdog begins with a memory audit, and a stall during one passes for a garbage collection.
    await waitUntil("the watchdog has sampled it", async () => {
      await send(member, "spin(10), sleep(60)")
      return Reflect.get(member, "share") > 0
    })
    // The watchdog measures the stall again when it ends, so it must not end right at the threshold.
    const own = send(member, `require("child_process").execSync("${command}; sleep 2"), spin(20)`, "POST")
    await waitUntil("the stall", () => failures.length > 0)
    release()
    await own
    await waitUntil("the verdict", () => causes().length > 0)
    assert.deepStrictEqual(causes(), [[member.version, "blocking"]])
  })

  it("finishes a long call, and never starts the calls that it handed back", async () => {
    const { log, start } = await open(mode)
    const { command, release } = await makeLatch()
    const [neighbor, member] = [await start(), await start()]
    const started = send(neighbor, "sleep(500).then(() => 'finished')", "POST")
    const code = `const held = require("fs").mkdtempSync(require("os").tmpdir() + "/held-")
      require("child_process").exec("${command}; rmdir " + held)
      console.log("blocking")
      while (require("fs").existsSync(held)) spin(10)
      "done"`
    const own = send(member, code)
    await log.find("blocking")
    assert.strictEqual((await send(neighbor, `console.log("ran")`, "POST")).error?.code, Executor.unread)
    release()
    assert.deepStrictEqual([(await own).body, (await started).body], [`"done"`, `"finished"`])
    assert.deepStrictEqual(log.seen.map(({ text }) => text), ["blocking"])
  })

  it("does not reset its neighbors when it loops forever while loading", async () => {
    const { causes, failures, pool, start, write } = await open(mode)
    const neighbor = await start()
    // A loop that waited for a core would run again with a longer timeout, which the watchdog's limit can precede.
    const code = "for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500)"
    const spec = write(code, { options: { group: "g", startupMs: 6000 } })
    const error = await pool.start(spec).catch((error: Executor.StartError) => error.reason)
    assert.deepStrictEqual([error, causes()], ["init-timeout", [[spec.version, "blocking"]]])
    assert.deepStrictEqual([await evaluate(neighbor, "calls"), failures], [1, []])
  })

  it("is identified when its time to load expires during a sample", async () => {
    const { causes, failures, pool, start, write } = await open(mode)
    await start()
    const code = `const [began, { nodeTiming }] = [Date.now(), performance]
      const get = () => { while (Date.now() > began + 500 && Date.now() < began + 3500); return nodeTiming }
      Object.defineProperty(performance, "nodeTiming", { get })
      for (;;);`
    const spec = write(code, { options: { group: "g", startupMs: 20_000 } })
    void pool.start(spec).catch(() => {})
    await waitUntil("the verdict", () => causes().length > 0)
    assert.deepStrictEqual(causes(), [[spec.version, "blocking"]])
    assert.deepStrictEqual(failures.map(({ cause }) => cause), ["its event loop was blocked"])
  })
})
