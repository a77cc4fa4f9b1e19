import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Path from "node:path"
import process from "node:process"
import * as ExecutorPool from "../../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Sandboxes from "../../../../src/runtime/executor/sandbox/Sandboxes.ts"
import * as Apps from "../Apps.ts"
import * as Calls from "../Calls.ts"

describe.runIf(process.platform === "linux")("The port of a sandboxed app", async () => {
  if (process.platform !== "linux") return
  const folder = Calls.folder()
  const cache = Path.join(folder.path, "folders")
  Fs.mkdirSync(cache)
  const log = Calls.lines()
  const sandboxes = await Sandboxes.open({ dataDir: folder.path, cgroup: false, grants: [], hidden: [] })
  const pool = ExecutorPool.make({ spares: 0, listenMs: 120_000, graceMs: 100, onLog: log.onLog, sandboxes })
  afterAll(async () => {
    await pool.close()
    folder.remove()
  })

  const launches = [
    ["a command", { command: [process.execPath, "app.js"] }],
    ["a Node.js app", { entry: "app.js" }]
  ] as const

  it.each(launches)("takes calls if a child process of %s opened it", async (_, launch) => {
    const instance = await pool.start(Apps.write(cache, launch, {
      "app.js": `require("child_process").spawn(process.execPath, ["server.js"], { detached: true })`,
      "server.js": `require("http").createServer((req, res) => res.end("own")).listen(process.env.PORT, "127.0.0.1")`
    }))
    assert.strictEqual((await Calls.call(instance, "/")).body, "own")
  })

  it.each(launches)("fails the start of %s if another process opened it", async (name, launch) => {
    const code = `console.log("${name}:" + process.env.PORT); setInterval(() => {}, 1000)`
    const outcome = pool.start(Apps.write(cache, launch, { "app.js": code })).then(() => "started", String)
    const port = Number((await log.find(`${name}:`)).text.split(":")[1])
    await using _ = Net.createServer((socket) => socket.destroy()).listen(port, "127.0.0.1")
    assert.include(await outcome, "not by a process in the app's sandbox")
  })
})
