/** Tests `shoal dev`, which runs a local cluster that exits with its parent. */
import { assert, describe, it } from "@effect/vitest"
import { type ChildProcess, spawn } from "node:child_process"
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Example from "../../examples/Example.ts"
import { bundled } from "../../tools/Command.ts"
import * as Privileges from "../../tools/Privileges.ts"
import { stopwatch } from "../../tools/Waiting.ts"
import { request, waitUntil } from "./LocalCluster.ts"

const root = Path.resolve(import.meta.dirname, "../../..")
const cli = await bundled()

interface Dev {
  readonly child: ChildProcess
  readonly said: () => string
  readonly servers: () => ReadonlyArray<string>
  readonly exited: () => number | null | undefined
}

const start = (args: ReadonlyArray<string>, env = process.env): Dev => {
  const [command, ...rest] = Privileges.drop([process.execPath, cli, "dev", ...args])
  const child = spawn(command, rest, { cwd: root, env, stdio: ["ignore", "pipe", "pipe"] })
  let text = ""
  let code: number | null | undefined
  child.stdout?.setEncoding("utf8").on("data", (part: string) => (text += part))
  child.stderr?.setEncoding("utf8").on("data", (part: string) => (text += part))
  child.once("exit", (exit, signal) => (code = signal === null ? exit : null))
  return {
    child,
    said: () => text,
    servers: () => [...new Set(text.match(/http:\/\/127\.0\.0\.1:\d+/g))],
    exited: () => code
  }
}

/** Finds current and orphaned children of `pid` by a unique marker in their command line. */
const descendants = async (pid: number, marker: string): Promise<ReadonlyArray<number>> => {
  const found: Array<number> = []
  for (const name of await readdir("/proc")) {
    if (!/^\d+$/.test(name) || Number(name) === pid) continue
    const line = await readFile(`/proc/${name}/cmdline`, "utf8").catch(() => "")
    if (line.includes(marker)) found.push(Number(name))
  }
  return found
}

const ready = (dev: Dev) =>
  waitUntil("dev is ready", async () => {
    if (dev.exited() !== undefined) throw new Error(`dev ended: ${dev.said()}`)
    return dev.said().includes("curl") && dev.servers().length > 0
  })

describe.runIf(process.platform === "linux")("shoal dev", () => {
  it("serves the latest saved version, or the previous one if it fails to start", async () => {
    const folder = await mkdtemp(Path.join(Os.tmpdir(), "shoal-dev-test-"))
    await writeFile(Path.join(folder, "text.ts"), `export const text = "one"`)
    await writeFile(
      Path.join(folder, "saved.ts"),
      `import { text } from "./text.ts"
export default () => {
  console.log("serving " + text)
  return new Response(text)
}`
    )
    const dev = start(["--nodes", "2", "--port", "0", Path.join(folder, "saved.ts")])
    try {
      await ready(dev)
      const answer = async () => (await request(`${dev.servers().at(-1)}/function/saved`)).body
      assert.strictEqual(await answer(), "one")
      await waitUntil("what it wrote is shown", async () => /saved +n\d \| serving one\n/.test(dev.said()))
      await writeFile(Path.join(folder, "text.ts"), `export const text = "two"`)
      await waitUntil("the saved version answers", async () => await answer() === "two")
      await writeFile(Path.join(folder, "text.ts"), `export const text = "three"\nthrow new Error("not yet")`)
      await waitUntil(
        "the failure is shown",
        async () => /broken +saved failed to start on n1: not yet/.test(dev.said())
      )
      assert.match(dev.said(), /at text\.ts:2:7/)
      assert.strictEqual(await answer(), "two")
    } finally {
      dev.child.kill("SIGINT")
      await waitUntil("dev has ended", async () => dev.exited() !== undefined)
      await rm(folder, { recursive: true, force: true, maxRetries: 5 })
    }
  })

  it("keeps no value that has left a local file", async () => {
    const folder = await mkdtemp(Path.join(Os.tmpdir(), "shoal-dev-test-"))
    const fields = { envFile: "production.env", secrets: ["LOCAL_TOKEN"] }
    Project.write(folder, {
      "function.json": JSON.stringify({ name: "local", ...fields }),
      "index.js": `export default (_, env) => new Response([env.LEVEL, env.LOCAL_TOKEN].join())`,
      ".env.local": "LEVEL=debug\nLOCAL_TOKEN=local-token\n"
    })
    const dev = start(["--nodes", "1", "--port", "0", folder], { ...process.env, SHOAL_KEY: btoa("x".repeat(32)) })
    try {
      await ready(dev)
      const answer = async () => (await request(`${dev.servers().at(-1)}/function/local`)).body
      assert.strictEqual(await answer(), "debug,local-token")
      await writeFile(Path.join(folder, ".env.local"), "LOCAL_TOKEN=local-token\n")
      await waitUntil("the variable is gone", async () => await answer() === ",local-token")
      await writeFile(Path.join(folder, ".env.local"), "")
      await waitUntil("the secret is gone", async () => !(await answer()).includes("local-token"))
    } finally {
      dev.child.kill("SIGINT")
      await waitUntil("dev has ended", async () => dev.exited() !== undefined)
      await rm(folder, { recursive: true, force: true, maxRetries: 5 })
    }
  })

  it("lets every kind of Node.js function call a local domain", async () => {
    const folder = await mkdtemp(Path.join(Os.tmpdir(), "shoal-dev-test-"))
    const call = `(await fetch(\`http://shop.localhost:\${request.url.split("?")[1]}/api/items\`)).text()`
    const handler = { "index.mjs": `export default async (request) => new Response(await ${call})` }
    const server = `import { createServer } from "node:http"
createServer(async (request, response) => response.end(await ${call})).listen(process.env.PORT)`
    const callers = {
      worker: handler,
      grouped: { ...handler, "function.json": `{ "group": "shop" }` },
      server: { "index.mjs": server },
      script: { "app.mjs": server, "package.json": `{ "scripts": { "start": "A=1 node app.mjs" } }` }
    }
    const functions = {
      ...callers,
      api: {
        "index.mjs": `export default () => new Response("items")`,
        "function.json": `{ "domains": ["shop.com/api"] }`
      }
    }
    for (const [name, files] of Object.entries(functions)) Project.write(Path.join(folder, name), files)
    const dev = start(["--nodes", "1", "--port", "0", ...Object.keys(functions).map((name) => Path.join(folder, name))])
    try {
      await ready(dev)
      const [origin = ""] = dev.servers()
      for (const name of Object.keys(callers)) {
        assert.strictEqual((await request(`${origin}/function/${name}?${new URL(origin).port}`)).body, "items", name)
      }
    } finally {
      dev.child.kill("SIGINT")
      await waitUntil("dev has ended", async () => dev.exited() !== undefined)
      await rm(folder, { recursive: true, force: true, maxRetries: 5 })
    }
  })

  it("warns if other commands would reach another cluster", async () => {
    const folder = await mkdtemp(Path.join(Os.tmpdir(), "shoal-dev-test-"))
    const contexts = [{ name: "production", server: "http://127.0.0.1:1", token: "unused" }]
    await mkdir(Path.join(folder, "shoal"))
    await writeFile(Path.join(folder, "shoal/contexts.json"), JSON.stringify({ current: "production", contexts }))
    await writeFile(Path.join(folder, "hello.ts"), `export default () => new Response("hello")`)
    const env = { ...process.env, XDG_CONFIG_HOME: folder, SHOAL_CONTEXT: "production" }
    const dev = start(["--nodes", "1", "--port", "0", Path.join(folder, "hello.ts")], env)
    try {
      await ready(dev)
      assert.match(dev.said(), /the context production; .*unset SHOAL_CONTEXT, .*shoal context use local/)
    } finally {
      dev.child.kill("SIGINT")
      await waitUntil("dev has ended", async () => dev.exited() !== undefined)
      await rm(folder, { recursive: true, force: true, maxRetries: 5 })
    }
  })

  it("upgrades its nodes with --upgrade without losing calls", async () => {
    const folder = await mkdtemp(Path.join(Os.tmpdir(), "shoal-dev-test-"))
    try {
      await Example.printsWhatItSays("05-upgrade.ts", { TMPDIR: folder })
      assert.deepStrictEqual(await descendants(0, folder), [])
    } finally {
      await rm(folder, { recursive: true, force: true, maxRetries: 5 })
    }
  })

  for (const signal of ["SIGINT", "SIGKILL"] as const) {
    it(`answers calls, and after ${signal} leaves no process behind`, async () => {
      const folder = Path.join(Os.tmpdir(), `shoal-dev-test-${process.pid}-${signal}`)
      const dev = start(["--nodes", "3", "--data-dir", folder, "examples/functions/hello.ts"])
      try {
        await ready(dev)
        const [server] = dev.servers()
        const answer = await request(`${server}/function/hello`)
        assert.strictEqual(answer.status, 200, answer.body)
        assert.isAtLeast((await descendants(dev.child.pid ?? 0, folder)).length, 3)
        using asked = stopwatch()
        dev.child.kill(signal)
        await waitUntil(
          "every process has ended",
          async () => (await descendants(dev.child.pid ?? 0, folder)).length === 0,
          10_000
        )
        if (signal === "SIGINT") {
          await waitUntil("dev has ended", async () => dev.exited() !== undefined)
          assert.strictEqual(dev.exited(), 0, dev.said())
          assert.isBelow(asked.elapsed(), 5000)
        }
      } finally {
        dev.child.kill("SIGKILL")
        await rm(folder, { recursive: true, force: true, maxRetries: 5 })
      }
    })
  }
})
