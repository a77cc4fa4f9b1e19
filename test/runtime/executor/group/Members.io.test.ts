/** A member of a group is still its own function. */
import { assert, describe, it, onTestFinished } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import type * as Net from "node:net"
import { waitUntil } from "../../../tools/Waiting.ts"
import * as Calls from "../Calls.ts"
import { evaluate, evaluator, makeFixture, modes, send } from "./Members.ts"

const open = makeFixture()

/** Responds at once, except to `/hold`. */
const listen = async () => {
  const sockets = new Set<Net.Socket>()
  const held: Array<Http.ServerResponse> = []
  const server = Http.createServer((request, response) =>
    request.url === "/hold" ? held.push(response) : response.end(request.headers["x-from"] ?? "none")
  )
  server.keepAliveTimeout = 0
  server.on("connection", (socket) => sockets.add(socket.on("close", () => sockets.delete(socket))))
  await once(server.listen(0, "127.0.0.1"), "listening")
  onTestFinished(() => server.close().closeAllConnections())
  const { port } = server.address() as Net.AddressInfo
  return { sockets, held, port, url: `http://127.0.0.1:${port}` }
}

describe.each(modes)("Members of a group, %s isolation", (mode) => {
  it("share one process, but not module state, variables, globals or logs", async () => {
    const { log, pool, write } = await open(mode)
    const spec = write(`import { env } from "node:process"\nconsole.log("loaded", env.WHO)\n${evaluator}`)
    const [a, b] = await Promise.all([
      pool.start({ ...spec, name: "a", env: { WHO: "a", ONLY_A: "1" } }),
      pool.start({ ...spec, name: "b", env: { WHO: "b" } })
    ])
    assert.lengthOf(pool.pids, 1)
    await evaluate(a, `process.env.ADDED = 5, globalThis.db = "a's", console.count("n"), 0`)
    const read = `sleep(5).then(() => (console.log("called"), console.count("n"),
      [calls, process.env.WHO, process.env.ONLY_A, env.ADDED, typeof db, require("os") instanceof Object]))`
    assert.deepStrictEqual(await Promise.all([evaluate(a, read), evaluate(b, read)]), [
      [2, "a", "1", "5", "string", true],
      [1, "b", null, null, "undefined", true]
    ])
    await waitUntil("the log lines", () => log.seen.length === 7)
    const linesOf = (name: string) => log.seen.filter((line) => line.name === name).map(({ text }) => text)
    assert.deepStrictEqual(linesOf("a"), ["loaded a", "n: 1", "called", "n: 2"])
    assert.deepStrictEqual(linesOf("b"), ["loaded b", "called", "n: 1"])
  })

  it("find the global WebSocket in node:http", async () => {
    const { pool, write } = await open(mode)
    const member = await pool.start(write(`import { WebSocket as Imported } from "node:http"\n${evaluator}`))
    assert.isTrue(await evaluate(member, `Imported === WebSocket && require("http").WebSocket === WebSocket`))
  })

  it("keep other groups, and other process variables, in other processes", async () => {
    const { pool, start } = await open(mode)
    await Promise.all([start(), start(), start(evaluator, { options: { group: "other" } })])
    const tokyo = await start(evaluator, { env: { TZ: "Asia/Tokyo" } })
    assert.strictEqual(await evaluate(tokyo, "new Date(0).getHours()"), 9)
    assert.lengthOf(pool.pids, 3)
  })

  it("pass their own variables to threads and child processes", async () => {
    const member = await (await open(mode)).start(evaluator, { env: { WHO: "a" } })
    assert.strictEqual(await evaluate(member, `require("child_process").execSync("echo $WHO").toString()`), "a\n")
    const thread = `new (require("worker_threads").Worker)(
      'require("worker_threads").parentPort.postMessage(process.env.WHO)', { eval: true })`
    assert.deepStrictEqual(await evaluate(member, `require("events").once(${thread}, "message")`), ["a"])
  })

  it("see their own variables in the events of a request body and of an abort", async () => {
    const { log, start } = await open(mode)
    const code = `export default (req, res) => {
      req.on("data", () => console.log("data", process.env.WHO))
      res.on("close", () => console.log("close", process.env.WHO))
    }`
    for (const WHO of ["a", "b"]) {
      const stream = Calls.open(await start(code, { env: { WHO }, name: WHO }), "/", { method: "POST" })
      stream.write(Buffer.from("x"))
      assert.strictEqual((await log.find(`data ${WHO}`)).name, WHO)
      stream.cancel()
      assert.strictEqual((await log.find(`close ${WHO}`)).name, WHO)
    }
  })

  it("replace fetch and console only for themselves", async () => {
    const [{ log, start }, { url }] = await Promise.all([open(mode), listen()])
    const patches = (name: string) => `
      const [get, log] = [fetch, console.log]
      Object.defineProperty(globalThis, "fetch", { value: (url) => get(url, { headers: { "x-from": "${name}" } }) })
      console.log = (text) => log("${name}", text)
      ${evaluator}`
    const members = [await start(patches("a")), await start(patches("b")), await start()]
    const code = `console.log("hello"), fetch("${url}").then((response) => response.text())`
    const responses = []
    for (const member of members) responses.push(await evaluate(member, code))
    assert.deepStrictEqual(responses, ["a", "b", "none"])
    await waitUntil("the log lines", () => log.seen.length === 3)
    assert.deepStrictEqual(log.seen.map(({ text }) => text), ["a hello", "b hello", "hello"])
  })

  it("keep the globals that they define during a call", async () => {
    const { start } = await open(mode)
    const [a, b] = [await start(), await start()]
    await evaluate(a, `Object.defineProperties(globalThis, { db: { get: () => 1 }, fetch: { value: () => 2 } }), 0`)
    await evaluate(a, `Reflect.defineProperty(console, "log", { value: () => 3 })`)
    assert.deepStrictEqual(await evaluate(a, "[db, fetch(), console.log()]"), [1, 2, 3])
    for (const other of [b, await start()]) {
      assert.deepStrictEqual(await evaluate(other, "[typeof db, fetch.name, console.log()]"), [
        "undefined",
        "fetch",
        null
      ])
    }
  })

  it("lose their timers, sockets and children when unloaded, while their neighbors keep theirs", async () => {
    const [{ log, start }, server] = await Promise.all([open(mode), listen()])
    const [leaving, staying] = [await start(), await start()]
    const get = (path: string) => `new Promise((done) =>
      require("http").get("${server.url}${path}", (response) => response.resume().on("end", () => done("got"))))`
    await evaluate(leaving, `Promise.all([fetch("${server.url}").then((_) => _.text()), ${get("/")}])`)
    await evaluate(
      leaving,
      `{
      const connect = () => require("net").connect(${server.port}, "127.0.0.1").on("close", connect)
      const loop = () => setImmediate(loop)
      connect(), loop(), setInterval(() => Math.ticks++, 1), Math.ticks = 0
      require("child_process").spawn(process.execPath, ["-e", 'require("net").connect(${server.port}, "127.0.0.1")'])
    }; 0`
    )
    await waitUntil("the connections", () => server.sockets.size === 4)
    const held = evaluate(staying, `Promise.all([fetch("${server.url}/hold").then((_) => _.text()), ${get("/hold")}])`)
    await waitUntil("the held requests", () => server.held.length === 2)
    await leaving.stop("replaced")
    await waitUntil("the connections", () => server.sockets.size === 2)
    for (const response of server.held) response.end("released")
    assert.deepStrictEqual(await held, ["released", "got"])
    assert.isAbove(Number(await evaluate(staying, "Math.ticks")), 0)
    assert.strictEqual(await evaluate(staying, "Math.ticks = 0, sleep(50).then(() => Math.ticks)"), 0)
    assert.strictEqual(server.sockets.size, 2)
    assert.deepStrictEqual(log.seen, [])
  })

  it("get only their own diagnostics events, and load variables only for themselves", async () => {
    const { log, start } = await open(mode)
    const [a, b] = [await start(), await start()]
    const channel = `require("diagnostics_channel").channel("test")`
    await evaluate(a, `${channel}.subscribe(kept[0] = console.log), ${channel}.publish("own")`)
    await evaluate(b, `${channel}.publish("foreign")`)
    await evaluate(a, `${channel}.unsubscribe(kept[0]), ${channel}.publish("late"), console.log("end")`)
    await log.find("end")
    assert.deepStrictEqual(log.seen.map(({ text }) => text), ["own test", "end"])
    const load = `require("fs").writeFileSync(kept[1] = "/tmp/env-" + crypto.randomUUID(), "KEY=a"),
      process.loadEnvFile(kept[1]), require("fs").rmSync(kept[1]), process.env.KEY`
    assert.deepStrictEqual([await evaluate(a, load), await evaluate(await start(), "process.env.KEY")], ["a", null])
  })

  it("keep a timer whose callback has the name of one of Node's", async () => {
    const member = await (await open(mode)).start(evaluator, { env: { WHO: "a" } })
    const code = "new Promise((done) => setTimeout(function resetCache() { done(process.env.WHO) }, 1))"
    assert.strictEqual(await evaluate(member, code), "a")
  })

  it("end with their process if they keep running after they are unloaded", async () => {
    const { failures, start } = await open(mode)
    const [neighbor, member] = [await start(), await start(evaluator, { name: "poller" })]
    await evaluate(member, `void (async () => { for (;;) await require("fs").promises.stat("/") })()`)
    await member.stop("replaced")
    assert.strictEqual((await neighbor.exited).kind, "stopped")
    assert.include(failures[0]?.cause, "an unloaded version of poller kept running")
  })

  it("can refresh a timer that they have cleared", async () => {
    const member = await (await open(mode)).start()
    assert.strictEqual(await evaluate(member, "{ const timer = setTimeout(sleep, 1); timer.close().refresh() }; 1"), 1)
  })

  it("do not take Node's shared timers with them", async () => {
    const { start } = await open(mode)
    const code = "export default (req, res) => res.end(res.writeHead(200)._header.match(/Date: (.*)/)[1])"
    const [first, second] = [await start(code), await start(code)]
    const { body } = await Calls.call(first, "/")
    await first.stop("replaced")
    await waitUntil("the date changes", async () => (await Calls.call(second, "/")).body !== body)
  })

  it("are freed when they are unloaded", async () => {
    const { pool, start, write } = await open(mode)
    const observer = await start()
    const code = `
      import { subscribe } from "node:diagnostics_channel"
      import http from "node:http"
      import { env } from "node:process"
      const data = globalThis.cache = Array.from({ length: 50_000 }, (_, i) => i + 0.5)
      const get = fetch
      globalThis.fetch = (...values) => data && get(...values)
      const { max } = Math
      Math.max = (...all) => data && max(...all)
      process.on("SIGHUP", () => data)
      subscribe("undici:request:create", () => data)
      setInterval(() => data, 1000)
      await import("node:os")
      export default http.createServer((req, res) => res.end(String(data.length))).listen(env.PORT)`
    const heapMb = async (rounds: number) => {
      for (let round = 0; round < rounds; round++) {
        const member = await pool.start(write(`${code} // ${rounds} ${round}`))
        assert.strictEqual((await Calls.call(member, "/")).body, "50000")
        await member.stop("replaced")
      }
      // A heap snapshot would also clear V8's caches. Freeing a module can take two collections, and the first call may
      // only finish one that is in progress.
      const collect = `require("v8").setFlagsFromString("--expose-gc"),
        require("vm").runInNewContext("gc(), gc(), gc()")`
      return Number(await evaluate(observer, `${collect}, process.memoryUsage().heapUsed / 2 ** 20`))
    }
    const before = await heapMb(50)
    // The members allocate 120 MiB.
    assert.isBelow(await heapMb(300) - before, 4)
    assert.strictEqual(await evaluate(observer, "calls"), 3)
  })

  it.each(["new Array(2e6).fill(0.5)", "Buffer.alloc(16 << 20, 1)"])(
    "move to a new process if unloaded versions cannot be freed of %s",
    async (data) => {
      const { failures, pool, start } = await open(mode)
      const neighbor = await start()
      let isSuperseded = false
      neighbor.onSuperseded = () => isSuperseded = true
      const code = `const data = ${data}\nrequire("worker_threads").parentPort.on("kept", () => data)\n${evaluator}`
      for (let round = 0; !isSuperseded; round++) {
        assert.isBelow(round, 40)
        await (await start(code, { name: "wrapper" })).stop("replaced")
        await evaluate(neighbor, "sleep(500)")
      }
      assert.match(failures[0]?.cause ?? "", /^unloaded versions of wrapper still hold \d+ MiB$/)
      await start()
      assert.lengthOf(pool.pids, 2)
    }
  )

  it("cannot take fetch from each other, or replace each other's variables", async () => {
    const { start } = await open(mode)
    const [a, b] = [await start(), await start()]
    await evaluate(
      a,
      `delete globalThis.fetch, globalThis.fetch = () => 1, Object.defineProperty(process, "env", {
      value: { OWN: "a" } }), 0`
    )
    assert.deepStrictEqual(await evaluate(a, "[fetch(), process.env.OWN]"), [1, "a"])
    assert.deepStrictEqual(await evaluate(b, "[fetch.name, process.env.OWN]"), ["fetch", null])
  })

  it("run their own shutdown listeners", async () => {
    const { log, start } = await open(mode)
    const code = `process.on("SIGTERM", () => setTimeout(() => console.log("closed"), 50))
      process.on("exit", () => console.log("exit"))\n${evaluator}`
    const [a, b] = [await start(code, { name: "a" }), await start(code, { name: "b" })]
    await a.stop("idle")
    await log.find("exit")
    assert.deepStrictEqual(log.seen.map(({ name, text }) => `${name} ${text}`), ["a closed", "a exit"])
    assert.strictEqual(await evaluate(b, `process.listenerCount("SIGTERM")`), 1)
  })

  it("have their own background work and dormancy", async () => {
    const { start } = await open(mode)
    const [quiet, ticking, working] = await Promise.all([
      start(),
      start(`setInterval(() => {}, 1e6).unref()\n${evaluator}`),
      start("export default (request, env, context) => (context.waitUntil(new Promise(() => {})), new Response())")
    ])
    await Promise.all([evaluate(quiet, "sleep(1)"), send(working, "")])
    const states = [quiet, ticking, working].map((each) => Promise.all([each.isIdle(60_000), each.isDormant?.(60_000)]))
    assert.deepStrictEqual(await Promise.all(states), [[true, true], [true, false], [false, false]])
  })

  it("stop their process when the last one is unloaded", async () => {
    const { failures, pool, start } = await open(mode)
    await Promise.all((await Promise.all([start(), start()])).map((member) => member.stop("idle")))
    await waitUntil("the process exits", () => pool.pids.length === 0)
    assert.strictEqual(await evaluate(await start(), "calls"), 1)
    assert.deepStrictEqual(failures, [])
  })
})
