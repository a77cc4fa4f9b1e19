import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const pool = ExecutorPool.make({ spares: 0, listenMs: 120_000, graceMs: 100 })
const impatient = ExecutorPool.make({ spares: 0, listenMs: 100, initTimeoutMs: 120_000 })
const folder = Calls.folder()
afterAll(async () => {
  await Promise.all([pool.close(), impatient.close()])
  folder.remove()
})

const script = (entry: string, code: string, files = {}) =>
  Apps.write(folder.path, { entry }, { [entry]: code, ...files })
const get = async (instance: Executor.Instance) => (await Calls.call(instance, "/")).body
const failureOf = (spec: Executor.StartSpec, executor = pool) =>
  executor.start(spec).then(() => "started", (error: Error) => error.message)

const stubborn = script(
  "app.js",
  `
  process.on("SIGTERM", () => {})
  const child = require("child_process").spawn("sh", ["-c", "trap '' TERM; exec sleep 300"])
  module.exports = () => Response.json({ pids: [process.pid, child.pid], parent: process.ppid, cwd: process.cwd() })`
)

describe("The process runtime", () => {
  it("gives each instance of a main module its own files, even on a fixed port", async () => {
    const spec = script(
      "app.js",
      `
      const fs = require("fs")
      process.chdir(__dirname)
      if (require.main === module) require("http").createServer((req, res) => {
        fs.appendFileSync("state", "+")
        res.end(fs.readFileSync("state"))
      }).listen(3000)`,
      { state: "0" }
    )
    const first = await pool.start(spec)
    assert.deepStrictEqual([await get(first), await get(first)], ["0+", "0++"])
    assert.strictEqual(await get(await pool.start(spec)), "0+")
  })

  it("binds PORT to loopback", async () => {
    const instance = await pool.start(script(
      "app.mjs",
      `
      import { createServer } from "node:http"
      const server = createServer((req, res) => res.end(server.address().address))
      if (import.meta.main) server.listen(process.env.PORT, "0.0.0.0")
      await new Promise(() => {})`
    ))
    assert.strictEqual(await get(instance), "127.0.0.1")
  })

  it("serves an app that uses node:cluster", async () => {
    const instance = await pool.start(script(
      "app.js",
      `
      if (require("cluster").isPrimary) require("cluster").fork()
      else require("http").createServer((req, res) => res.end("child")).listen(process.env.PORT)`
    ))
    assert.strictEqual(await get(instance), "child")
  })

  it("applies compiled modules, resolutions and links", async () => {
    const instance = await pool.start(Apps.write(folder.path, {
      entry: "app.tsx",
      links: { "node_modules/linked": "packages/linked" },
      modules: { "app.tsx": { file: "out/app", format: "module" }, "out/page": { file: "out/page", format: "module" } },
      resolutions: { "app.tsx": { "./page.html": "out/page" } }
    }, {
      "app.tsx": "enum Unsupported {}",
      "out/page": `export default "page"`,
      "packages/linked/index.js": `module.exports = "linked"`,
      "out/app": `import page from "./page.html" with { type: "text" }; import linked from "linked"
        export default () => new Response([page, linked, import.meta.url.split("/").pop()].join())`
    }))
    assert.strictEqual(await get(instance), "page,linked,app.tsx")
  })

  it("reports an error's location relative to the app", async () => {
    assert.match(await failureOf(script("app.mjs", `throw new Error("broken")`)), /broken\n +at app\.mjs:1:7/)
  })

  it("explains why an app did not start", async () => {
    const command = (command: string | Array<string>) => Apps.write(folder.path, { command })
    assert.match(await failureOf(command(["no-such-python"])), /no-such-python .*not found/)
    assert.include(await failureOf(command("no-such-python app.py")), "not found")
    assert.include(await failureOf(command("true")), "foreground")
    assert.include(await failureOf(command("sleep 300"), impatient), "did not listen")
    assert.include(await failureOf(script("app.js", ""), impatient), "did not listen")
    assert.include(await failureOf(script("app.js", `throw new Error("no database")`)), "no database")
    assert.include(await failureOf(Apps.write(folder.path, { entry: "a", links: { a: "../b" } })), "outside")
  })

  it("kills an app that ignores SIGTERM, and removes its files", async () => {
    const instance = await pool.start(stubborn)
    const { cwd, pids } = JSON.parse(await get(instance))
    await instance.stop("done")
    await waitUntil("the cleanup", () => pids.every(Apps.hasExited) && !Fs.existsSync(cwd))
  })

  it("leaves no orphans if the supervisor dies, and recovers", async () => {
    const instance = await pool.start(stubborn)
    const { parent, pids } = JSON.parse(await get(instance))
    process.kill(parent, "SIGKILL")
    assert.strictEqual((await instance.exited).kind, "host-crash")
    await waitUntil("the app's exit", () => pids.every(Apps.hasExited))
    assert.include(await get(await pool.start(stubborn)), "pids")
  })
})
