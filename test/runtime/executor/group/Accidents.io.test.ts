/** A member gets neither its neighbor's secrets nor its neighbor's changes by accident. */
import { assert, describe, it } from "@effect/vitest"
import { setTimeout as sleep } from "node:timers/promises"
import * as Executor from "../../../../src/contract/protocol/Executor.ts"
import { waitUntil } from "../../../tools/Waiting.ts"
import { evaluate, evaluator, makeFixture, modes, send } from "./Members.ts"

const open = makeFixture()

/** Starts the members `a` and `b`, each with its name as its key. */
const openPair = async (first = "", second = first) => {
  const group = await open(modes.at(-1) ?? "without")
  const start = (name: string, code = "") => group.start(`${code}\n${evaluator}`, { name, env: { KEY: name } })
  const reasons = () => group.pool.separations.map(({ detail, name }) => `${name}: ${detail}`)
  return { ...group, start, reasons, a: await start("a", first), b: await start("b", second) }
}

const evaluateAll = (members: ReadonlyArray<Executor.Instance>, code: string) =>
  Promise.all(members.map((member) => evaluate(member, code)))

describe("A member's code", () => {
  it("keeps its identity when a shared queue runs it in a neighbor's context", async () => {
    const { a, b, log } = await openPair(`
      import imported, { env } from "node:process"
      import { execSync } from "node:child_process"
      import { writeSync } from "node:fs"
      import { createRequire } from "node:module"
      import { parentPort as queue } from "node:worker_threads"
      globalThis.client = process.env.KEY
      const identify = () => {
        console.log("console"), process.stdout.write("stream\\n"), writeSync(1, "file\\n")
        const all = [process, imported, { env }, globalThis.process, global.process, require("process"),
          createRequire(import.meta.url)("node:process"), process.getBuiltinModule("process")]
        return [...all.map(({ env }) => env.KEY), client, global.client, String(execSync("printf $KEY"))].join("")
      }`)
    await evaluate(b, `void queue.on("job", () => kept.push(identify()))`)
    await evaluate(a, `queue.emit("job")`)
    assert.deepStrictEqual(await evaluate(b, "kept"), ["b".repeat(11)])
    await log.find("file")
    assert.deepStrictEqual(log.seen.map(({ callId, name }) => `${name} ${callId}`), Array(3).fill("b undefined"))
  })

  it("may declare or assign the names that are bound for it, and keeps its line numbers", async () => {
    const { a, b } = await openPair(
      `#!/usr/bin/env node\nimport process from "node:process"; var { global } = { global: 1 }; function fetch() { return 2 }`,
      `fetch = () => 3; globalThis.default = 4\nconst fail = () => require("child_process").spawn()`
    )
    assert.deepStrictEqual(await evaluate(a, "[process.env.KEY, global, fetch(), globalThis.fetch.name]"), [
      "a",
      1,
      2,
      "fetch"
    ])
    assert.deepStrictEqual(
      await evaluate(b, "[globalThis.fetch(), global.default, delete global.default, global.default]"),
      [3, 4, true, null]
    )
    assert.match(String(await evaluate(b, `try { fail() } catch ({ stack }) { stack }`)), /at fail .*\.mjs:2:45/)
  })

  it("has its own standard streams, which a pipe does not end", async () => {
    const { a, b, log } = await openPair()
    await evaluate(a, `require("stream").Readable.from(["piped\\n"]).pipe(process.stdout).columns = 5, sleep(20)`)
    assert.strictEqual((await log.find("piped")).name, "a")
    assert.deepStrictEqual(await evaluateAll([a, b], "[process.stdout.writableEnded, console._stdout.columns]"), [
      [false, 5],
      [false, null]
    ])
  })

  it("can use the descriptors of its standard streams", async () => {
    const { a, log } = await openPair()
    await evaluate(a, `require("fs").writeSync(process.stdout.fd, "direct\\n")`)
    assert.strictEqual((await log.find("direct")).name, "a")
    const stdio = "['ignore', process.stdout, process.stderr]"
    assert.strictEqual(await evaluate(a, `require("child_process").spawnSync("true", { stdio: ${stdio} }).status`), 0)
  })

  it("has its own locks, also after a version was unloaded while it held one", async () => {
    const { a, b, start } = await openPair()
    const refresh = `navigator.locks.request("refresh", ({ name }) => sleep(50).then(() => name + process.env.KEY))`
    assert.deepStrictEqual(await evaluateAll([a, b, a], refresh), ["refresha", "refreshb", "refresha"])
    await evaluate(a, `new Promise((held) => navigator.locks.request("refresh", () => (held(), sleep(1e6))))`)
    const names = "navigator.locks.query().then(({ held }) => held.map(({ name }) => name))"
    assert.deepStrictEqual(await evaluateAll([a, b], names), [["refresh"], []])
    await a.stop("replaced")
    assert.strictEqual(await evaluate(await start("a"), refresh), "refresha")
    // A thread sees the locks of the whole process.
    const thread =
      `new (require("worker_threads").Worker)('${names}.then((all) => require("worker_threads").parentPort.postMessage(all))', { eval: true })`
    assert.deepStrictEqual(await evaluate(b, `require("events").once(${thread}, "message")`), [[]])
  })

  it.each(["http", "https"])("configures and replaces its own global %s agent", async (protocol) => {
    const { a, b, reasons } = await openPair(`import http from "node:${protocol}"
      const connect = () => new Promise((done) => {
        http.globalAgent.createConnection = ({ cert }) => done([cert, http.globalAgent.maxSockets])
        http.get({ socketPath: import.meta.filename }).on("error", ({ code }) => done(code))
      })`)
    await evaluate(a, `http.globalAgent.options.cert = "a's", http.globalAgent.maxSockets = 1`)
    assert.deepStrictEqual(await evaluateAll([a, b], "connect()"), [["a's", 1], [null, null]])
    await evaluate(a, `void (http.globalAgent = new http.Agent({ cert: "new" }))`)
    assert.deepStrictEqual([await evaluateAll([a, b], "connect()"), reasons()], [[["new", null], [null, null]], []])
  })
})

describe("A change to a shared object", () => {
  it("is each member's own if it is harmless, even when two members make it", async () => {
    const { a, b, reasons, start } = await openPair(`
      const { KEY } = process.env
      global.localStorage = { KEY }
      global.Promise = class extends Promise { static KEY = KEY }
      console.state = KEY
      process.exitCode = 1
      Error.stackTraceLimit = require("events").defaultMaxListeners = 50
      require("os").hostname = () => KEY
      Math.sign = () => KEY
      if (!("sum" in [])) Object.defineProperty(Array.prototype, "sum", { value: () => KEY })
      BigInt.prototype.toJSON = () => KEY`)
    const code =
      `[globalThis.localStorage?.KEY, Promise.KEY, console.state, require("os").hostname() === process.env.KEY,
      Math.sign(5), [].sum?.(), 1n.toJSON?.()].join("")`
    assert.deepStrictEqual(await evaluateAll([a, b, await start("c")], code), ["aaatrueaaa", "bbbtruebbb", "false1"])
    await a.stop("replaced")
    assert.deepStrictEqual([await evaluate(b, code), reasons()], ["bbbtruebbb", []])
  })

  it.each([
    `if (!("sum" in [])) Object.defineProperty(Array.prototype, "sum", { value: () => process.env.KEY })`,
    `if (!Array.prototype.hasOwnProperty("sum")) Array.prototype.sum = () => process.env.KEY`
  ])("does not mislead a neighbor's later polyfill: %s", async (polyfill) => {
    const { a, b, reasons, start } = await openPair()
    for (const member of [a, b]) await evaluate(member, `${polyfill}; 0`)
    const members = [a, b, await start("c", `await 0; ${polyfill}`), await start("d")]
    assert.deepStrictEqual(
      [await evaluateAll(members, `"sum" in [] && [].sum()`), reasons()],
      [["a", "b", "c", false], []]
    )
  })

  it("does not hide a missing polyfill, global or patch from a neighbor", async () => {
    const polyfill = `if (!(\`last\`in Array.prototype)) Array.prototype.last = () => process.env.KEY`
    const common = `
      globalThis.rate = 1
      let has = true; try { Registry } catch { has = false }; if (!has) globalThis.Registry = process.env.KEY
      if (!Math.helpers) { Math.helpers = 1; Math.double = () => process.env.KEY }
      Math.v||(Math.v="1.0",Number.prototype.own=()=>process.env.KEY)
      Math.first ??= process.env.KEY.toUpperCase()`
    const { a, b, reasons } = await openPair(`${common}; ${polyfill}`, `${common}; await 0; ${polyfill}`)
    const code =
      `rate = 5, [[].last(), Registry, Math.double(), 1..own(), Math.first, new Function("return rate")()].join("")`
    assert.deepStrictEqual([await evaluateAll([a, b], code), reasons()], [["aaaaA5", "bbbbA5"], []])
  })

  it("may lower a child's priority, but not the group's", async () => {
    const { a, b, reasons } = await openPair()
    await evaluate(a, `require("os").setPriority(require("child_process").spawn("sleep", ["5"]).pid, 19)`)
    assert.deepStrictEqual([await evaluate(b, "calls"), reasons()], [1, []])
    await evaluate(a, `require("os").setPriority(19)`)
    await waitUntil("it moves out", () => reasons().includes("a: it calls os.setPriority"))
  })

  it("is found and undone between two members without options", async () => {
    const { pool, reasons, write } = await openPair()
    const start = (name: string) => pool.start(write(evaluator, { name, options: { group: "g" } }))
    const [author, neighbor] = [await start("c"), await start("d")]
    for (let round = 0; round < 4; round++) for (const member of [author, neighbor]) await evaluate(member, "0")
    await sleep(300)

    await evaluate(author, "Object.prototype.leak = 1")
    await waitUntil("it moves out", () => reasons().includes("c: it changes Object.prototype.leak"))
    assert.strictEqual(await evaluate(neighbor, "({}).leak"), null)
  })

  it("is found with sampled checks too, and never reaches a strict neighbor", async () => {
    const { a, pool, reasons, write } = await openPair()
    const sampled = await pool.start(write(evaluator, { name: "c", options: { group: "g", groupChecks: "sampled" } }))
    for (let round = 0; round < 4; round++) for (const member of [sampled, a]) await evaluate(member, "0")
    await evaluate(sampled, "Object.prototype.leak = 1")
    assert.strictEqual(await evaluate(a, "({}).leak"), null)
    await waitUntil("it moves out", () => reasons().includes("c: it changes Object.prototype.leak"))
  })

  it("is shared if it adds plain data to `Math`, but not a variable, a flag or an object", async () => {
    const { a, b, reasons } = await openPair(`
      Math.first ??= "from " + process.env.KEY.toUpperCase()
      Math.loads = (Math.loads ?? 0) + 1
      Math.key ??= process.env.KEY
      if (!Math.isPatched) Math.isPatched = true, Math.client = { key: process.env.KEY }`)
    assert.deepStrictEqual(await evaluateAll([a, b], "[Math.first, Math.loads, Math.key, Math.client.key]"), [
      ["from A", 2, "a", "a"],
      ["from A", 2, "b", "b"]
    ])
    assert.deepStrictEqual(reasons(), [])
  })

  it("shares plain data only on the built-ins that nothing inherits from", async () => {
    const owners = "[Math, JSON, Reflect, Atomics, Intl, Date, Array.prototype, globalThis]"
    const { a, b, reasons } = await openPair(`for (const each of ${owners}) each.loads = (each.loads ?? 0) + 1`)
    const loads = [2, 2, 2, 2, 2, 1, 1, 1]
    assert.deepStrictEqual(await evaluateAll([a, b], `${owners}.map((each) => each.loads)`), [loads, loads])
    assert.deepStrictEqual(reasons(), [])
  })

  it("moves a member out that adds many properties after an await", async () => {
    const { a, b, reasons } = await openPair("", `await 0; for (let n = 0; n < 100; n++) Math["f" + n] = () => n`)
    assert.match(reasons().join(), /^b: it changes Math\.f\d+$/)
    assert.deepStrictEqual(await evaluateAll([a, b], `"f99" in Math && Math.f99()`), [false, 99])
  })

  it("is given to no suspect if its author is unknown", async () => {
    const { a, b, notes } = await openPair(`const patch = () => Error.prototype.toJSON = () => process.env.KEY`)
    const queue = `require("worker_threads").parentPort`
    await evaluate(b, `void ${queue}.on("run", require("async_hooks").AsyncResource.bind(() => {}))`)
    await evaluate(
      a,
      `(async () => { for (let n = 0; n < 200; n++) await (n === 190 && patch(), ${queue}.emit("run")) })()`
    )
    await waitUntil("the log line", () => notes.length > 0)
    assert.strictEqual(await evaluate(b, "JSON.stringify(new Error())"), "{}")
  })

  it("is the member's own if it goes through the real global object or the module cache", async () => {
    const { a, b } = await openPair(`
      Function("return this")().fetch = () => process.env.KEY
      require.cache.config ??= process.env.KEY
      try { missing } catch { globalThis.missing = process.env.KEY }
      const seen = fetch() + require.cache.config + missing`)
    assert.deepStrictEqual(await evaluateAll([a, b], "seen"), ["aaa", "bbb"])
    assert.include(await evaluate(a, `require("util").inspect([require("os"), globalThis])`), "hostname")
  })

  it("reaches Node's own code for the member that made it", async () => {
    const { a } = await openPair(`require("dns").lookup = (name, _, done) => done(new Error(process.env.KEY))`)
    const code =
      `new Promise((done) => require("net").connect(1, "localhost").on("error", ({ message }) => done(message)))`
    assert.strictEqual(await evaluate(a, code), "a")
  })

  it.each([
    ["in the tenth call", "calls === 10 && patch()"],
    ["from a timer", "calls === 10 && void setTimeout(patch, 600)"]
  ])("moves its author out if it happens %s", async (_, code) => {
    const { a, b, failures, reasons } = await openPair(
      `const patch = () => void (URL.prototype.toJSON = () => "patched")`,
      ""
    )
    for (let call = 0; call < 10; call++) await evaluateAll([a], code)
    await waitUntil("the verdict", () => reasons().length > 0)
    assert.deepStrictEqual([reasons(), failures], [["a: it changes URL.prototype.toJSON"], []])
    assert.deepStrictEqual(await evaluateAll([a, b], `new URL("a:b").toJSON()`), ["patched", "a:b"])
  })

  it("is charged to its author when the author's promise continues during a neighbor's call", async () => {
    const { a, b, reasons } = await openPair()
    const status = `require("http").STATUS_CODES[418]`
    await evaluate(
      a,
      `void (async () => {
      await require("events").once(require("worker_threads").parentPort, "go")
      ${status} = "changed"
    })()`
    )
    await evaluate(b, `require("worker_threads").parentPort.emit("go")`)
    await waitUntil("the verdict", () => reasons().length > 0)
    assert.deepStrictEqual(
      [reasons(), await evaluate(b, status)],
      [["a: it changes http.STATUS_CODES.418"], "I'm a Teapot"]
    )
  })

  it("is undone in a busy group, and traced when it happens again", async () => {
    const { a, b, notes, reasons } = await openPair()
    const restarted = new Set<Executor.Instance>()
    for (const member of [a, b]) member.onSuperseded = () => restarted.add(member)
    const status = `require("http").STATUS_CODES[418]`
    const queue = `require("worker_threads").parentPort`
    await evaluate(b, `void ${queue}.on("run", require("async_hooks").AsyncResource.bind(() => {}))`)
    // Each turn switches between the members twice, which uses up the comparisons.
    await evaluate(
      a,
      `(async () => {
      for (let turn = 0; turn < 200; turn++) {
        if (turn === 190) ${status} = "changed"
        await ${queue}.emit("run")
      }
    })()`
    )
    await waitUntil("the restarts", () => restarted.size === 2)
    await waitUntil("the log line", () => notes.length > 0)
    assert.include(notes[0], "http.STATUS_CODES.418 was changed")
    await evaluate(a, `${status} = "changed"`)
    assert.deepStrictEqual(await evaluateAll([a, b], status), ["changed", "I'm a Teapot"])
    await waitUntil("the verdict", () => reasons().length > 0)
    assert.deepStrictEqual(reasons(), ["a: it changes http.STATUS_CODES.418"])
  })

  it.each([
    ["Object.freeze(URL.prototype)", "changes URL.prototype"],
    [`require("net").setDefaultAutoSelectFamily(false)`, "calls net.setDefaultAutoSelectFamily"]
  ])("replaces the process without failing a call after %s", async (code, action) => {
    const { a, b, failures, reasons, start } = await openPair()
    const running = send(b, "sleep(800).then(() => 1)", "POST")
    await evaluate(a, `${code}, 0`)
    assert.deepStrictEqual(
      [(await b.exited).kind, (await running).body, reasons()],
      ["stopped", "1", [
        `a: it ${action}`
      ]]
    )
    assert.strictEqual(failures[0]?.cause, `a ${action}, which cannot be undone`)
    assert.isTrue((await start("b")).isShared)
  })

  it("starts its author alone if it happens during the load and cannot be undone", async () => {
    const { a, b, reasons } = await openPair("", "Object.freeze(Math)")
    assert.deepStrictEqual(
      [(await a.exited).kind, b.isShared, reasons()],
      ["stopped", undefined, [
        "b: it changes Math"
      ]]
    )
  })
})

describe("A group", () => {
  it.each([
    [
      "exits unless it finds a listener",
      `process.listeners(event).length > 0 ? emit(event, error) : process.exit(1)`,
      "exception"
    ],
    ["exits", "process.exit(1)", "exit"],
    ["throws", "missing()", "exception"],
    ["drops the error", "false", "exception"]
  ])("survives a wrapper of process.emit that %s", async (_, code, cause) => {
    const { a, b, causes, failures } = await openPair(
      `const emit = process.emit.bind(process)
      process.emit = (event, error) => event === "uncaughtException" ? (${code}) : emit(event, error)`,
      ""
    )
    const running = send(b, "sleep(300).then(() => new Promise((done) => process.nextTick(done, calls)))", "POST")
    await send(a, `setTimeout(() => { throw new Error("late") }), sleep(1e6)`)
    await a.exited
    assert.deepStrictEqual([(await running).body, causes(), failures], ["1", [[a.version, cause]], []])
  })

  it("leaves a process whose thread pool a member has blocked", async () => {
    const { a, b, failures, reasons, start } = await openPair()
    await evaluate(
      a,
      `{
      const path = "/tmp/fifo-" + crypto.randomUUID()
      require("child_process").execFileSync("mkfifo", [path])
      for (let thread = 0; thread < 4; thread++) require("fs").promises.readFile(path)
    }; 0`
    )
    const digest = `crypto.subtle.digest("SHA-1", new Uint8Array(1e6)).then(({ byteLength }) => byteLength)`
    assert.strictEqual((await send(b, digest)).error?.code, Executor.displaced)
    assert.deepStrictEqual([reasons(), failures.length], [["a: it blocked the thread pool for over 3 s"], 1])
    assert.strictEqual(await evaluate(await start("b"), digest), 20)
  })
})
