import { afterAll, assert, describe, it } from "@effect/vitest"
import type { Launch } from "../../../src/contract/Launch.ts"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make({ spares: 0, listenMs: 60_000 })
const folder = Calls.folder()
afterAll(async () => {
  await pool.close()
  folder.remove()
})

const project = (scripts: object, files: Record<string, string>, launch: Launch = {}) => {
  const logs = Calls.lines()
  const spec = Apps.write(
    folder.path,
    { script: "npm start", readsPort: true, ...launch },
    { "package.json": JSON.stringify({ name: "shop", version: "1.2.3", scripts }), ...files }
  )
  const start = (changes: Partial<Executor.StartSpec> = {}) => pool.start({ ...spec, onLog: logs.onLog, ...changes })
  const failure = (changes?: Partial<Executor.StartSpec>) =>
    start(changes).then(() => "started", (error: Error) => error.message)
  return { logs, start, failure }
}

const serve = (body: string, port = "process.env.PORT") =>
  `require("http").createServer((req, res) => res.end(${body})).listen(${port});`
const get = async (instance: Executor.Instance) => (await Calls.call(instance, "/")).body

describe("A start script", () => {
  it("runs with npm's hooks, flags and variables, and logs call IDs", async () => {
    const server = serve(`console.warn("hit") ?? JSON.stringify([
          require("fs").readFileSync("migrated", "utf8"), isInstrumented, process.argv.slice(2), env.MODE, env.CONF,
          env.npm_lifecycle_event, env.npm_package_version, Boolean(env.HOME), req.socket.localAddress])`)
    const { logs, start } = project({
      prestart: "node cli.js migrate > migrated",
      start: "NODE_OPTIONS=--no-deprecation MODE=live yarn serve --region 'e u'",
      serve: "node --env-file=app.conf --import ./first.mjs cli.js"
    }, {
      "app.conf": "CONF=yes",
      "first.mjs": "await new Promise((resolve) => setTimeout(resolve, 50)); globalThis.first = true",
      "cli.js": `
        const { env } = process, isInstrumented = globalThis.first
        if (process.argv[2] === "migrate") console.log("with", env.SECRET)
        else if (require.main === module) ${server}`
    })
    const instance = await start({ env: { SECRET: "s3", MODE: "test" } })
    assert.deepStrictEqual(JSON.parse((await Calls.call(instance, "/", { callId: "c1" })).body), [
      "with s3\n",
      true,
      ["--region", "e u"],
      "live",
      "yes",
      "serve",
      "1.2.3",
      true,
      "127.0.0.1"
    ])
    assert.include(await logs.find("hit"), { callId: "c1", level: "warn" })
  })

  it("serves a fixed port in several instances, also through another program", async () => {
    const { logs, start } = project(
      { start: "node launcher.js" },
      { "launcher.js": serve(`"fixed"`, "3000") },
      { readsPort: false, script: `node -e "require('./launcher.js')"` }
    )
    assert.deepStrictEqual(await Promise.all([start().then(get), start().then(get)]), ["fixed", "fixed"])
    assert.isEmpty(logs.seen)
  })

  it("serves compiled TypeScript that only exports a handler", async () => {
    const { start } = project(
      { start: "tsx watch app.ts" },
      {
        "app.ts": "enum Unsupported {}",
        "compiled": `export default () => new Response("handler " + import.meta.url.slice(-6))`
      },
      { modules: { "app.ts": { file: "compiled", format: "module" } } }
    )
    assert.strictEqual(await get(await start()), "handler app.ts")
  })

  it("serves the server that wraps an exported app", async () => {
    const { start } = project(
      { start: "node app" },
      { "app.js": `module.exports = (req, res) => res.end("secret"); setTimeout(() => { ${serve(`"log in"`)} }, 200)` }
    )
    assert.strictEqual(await get(await start()), "log in")
  })

  it("proxies to a cluster, or to a server that Shoal cannot enter", async () => {
    const app = `require("cluster").isPrimary ? require("cluster").fork() : ${serve("req.socket.localAddress")}`
    assert.strictEqual(await get(await project({ start: "node app.js" }, { "app.js": app }).start()), "127.0.0.1")
    const foreign = project(
      { start: "echo 'INFO: starting' >&2; NODE_OPTIONS= $NODE app.js" },
      {
        "app.js": `require("http").createServer((req, res) => {
        res.writeHead(302, { location: "http://0.0.0.0:" + process.env.PORT + "/login?a" }).end()
      }).listen(process.env.PORT, "127.0.0.1")`
      }
    )
    const { headers } = await Calls.call(await foreign.start(), "/", { origin: "https://shop.example" })
    assert.deepInclude(headers, ["location", "https://shop.example/login?a"])
    assert.strictEqual((await foreign.logs.find("starting")).level, "info")
  })

  it("fails with the script's output", async () => {
    const missing = project({ prestart: "echo migrating && not-a-program", start: "node app.js" }, {})
    assert.match(await missing.failure(), /exited with code 127: a program in the command was not found/)
    assert.match(missing.logs.seen.map(({ text }) => text).sort().join("\n"), /not-a-program.*\nmigrating/)

    const stuck = project({ start: "trap '' TERM; echo $$; sleep 300" }, {})
    assert.match(
      await stuck.failure({ options: { startupMs: 1000, graceMs: 200_000 } }),
      /did not listen .* within 1 s/
    )
    assert.isTrue(Apps.hasExited(Number(stuck.logs.seen[0]?.text)))
  })

  it("fails at once if the app has nothing left to do", async () => {
    const run = (code: string) => project({ start: "node app.js" }, { "app.js": code }).failure()
    assert.match(await run("setTimeout(() => { process.exitCode = 7 }, 100)"), /exited with code 7/)
    assert.match(await run(""), /finished without listening/)
    assert.strictEqual(await run(`require("crypto").pbkdf2("", "", 3e5, 8, "sha1", () => { ${serve("")} })`), "started")
  })

  it.each([
    ["node app.js", "", 0],
    ["node app.js", "process.exit(7)", 7],
    ["node app.js", "throw new Error('it exited with code 0')", undefined],
    ["true", "", 0],
    ["not-a-program", "", 127]
  ])("reports the exit code of `%s` that runs `%s`", async (start, code, expected) => {
    const error = await project({ start }, { "app.js": code }).start().catch((error) => error)
    assert.instanceOf(error, Error)
    assert.propertyVal(error, "exitCode", expected)
  })

  it("stops after an early unhandled rejection, as Node.js would", async () => {
    const app = `${serve("")} setTimeout(() => Promise.reject(new Error("bad password")), 500)`
    const { start } = project({ start: "node app.js" }, { "app.js": app })
    assert.match(await start().then(async ({ exited }) => (await exited).message, String), /bad password/)
  })

  it("is killed when it exceeds its memory limit", async () => {
    const server = serve("void setInterval(() => kept.length < 60 && kept.push(Buffer.alloc(1e7, 1)), 20)")
    const app = `const kept = []; ${server}`
    const instance = await project({ start: "node app.js; true" }, { "app.js": app }).start()
    await get(instance)
    assert.strictEqual((await instance.exited).kind, "out-of-memory")
  })

  it("gets its configured grace period", async () => {
    const app = `${serve("")} process.on("SIGTERM", () => console.log("closing"))`
    const { logs, start } = project({ start: "node app.js; echo done" }, { "app.js": app })
    await (await start({ options: { graceMs: 700 } })).stop("idle")
    assert.match(logs.seen.map(({ text }) => text).join(), /^closing,the app was killed .* 0.7 s after SIGTERM/)
  })
})

describe("An app with several servers", () => {
  const entry = (code: string, launch: Launch) => {
    const logs = Calls.lines()
    const spec = Apps.write(folder.path, { entry: "app.js", ...launch }, { "app.js": code })
    return { logs, start: (env = {}) => pool.start({ ...spec, env, onLog: logs.onLog }) }
  }
  const late = `${serve(`"metrics"`, "9464")} setTimeout(() => { ${serve(`"shop"`)} }, 400)`

  it("is served on PORT, unless it was stored by an earlier release", async () => {
    assert.strictEqual(await get(await entry(late, { readsPort: true }).start()), "shop")
    assert.strictEqual(await get(await entry(late, {}).start()), "metrics")
  })

  it("switches to PORT when that server starts unexpectedly", async () => {
    const { logs, start } = entry(late, { readsPort: false })
    const instance = await start()
    await logs.find("port 9464 is not opened")
    assert.strictEqual(await get(instance), "shop")
  })

  it("reports fixed ports as ambiguous, and lets PORT choose one", async () => {
    const { logs, start } = entry(serve(`"metrics"`, "9464") + serve(`"shop"`, "3000"), { readsPort: false })
    await start()
    assert.match((await logs.find("ambiguous")).text, /9464 and 3000/)
    assert.strictEqual(await get(await start({ PORT: "3000" })), "shop")
  })

  it("keeps its exported handler if it is imported", async () => {
    const code = `if (require.main === module) process.exit(2); ${serve(`"dev"`)}
      module.exports = () => new Response("handler")`
    assert.strictEqual(await get(await entry(code, { readsPort: true, imports: true }).start()), "handler")
  })
})
