/** Tests the ways in which settings survive a deploy, on a real node with a cluster key. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import * as Path from "node:path"
import * as Scripts from "../../../src/contract/Scripts.ts"
import type { Described } from "../../../src/platform/api/Schemas.ts"
import * as Project from "../../bundler/Project.ts"
import { bundled } from "../../tools/Command.ts"
import { LocalCluster, shoal } from "./LocalCluster.ts"

const env = { SHOAL_KEY: btoa("TEST ONLY, not a secret: key 1..") }
const handler = `export default () => new Response([process.env.LEVEL, process.env.DB, process.env.OWN].join())`

describe("settings", () => {
  let cluster: LocalCluster
  const folder = (name: string) => Path.join(cluster.folder, name)
  const attempt = (...args: ReadonlyArray<string>) => shoal([...args, "--server", cluster.node("n1").http], { env })
  const run = async (...args: ReadonlyArray<string>) => {
    const result = await attempt(...args)
    assert.strictEqual(result.code, 0, result.stderr)
    return result
  }
  const get = async (name: string) => (await cluster.node("n1").call(`/function/${name}`)).body
  const versionOf = async (...args: ReadonlyArray<string>) => JSON.parse((await run(...args, "--json")).stdout).version

  beforeAll(async () => {
    cluster = await LocalCluster.empty({ env: { ...env, SHOAL_DEV: "1" } })
    await cluster.add("n1")
    await run("status")
    const args = [await bundled(), "secret", "set", "DB", "--server", cluster.node("n1").http]
    execFileSync(process.execPath, args, { input: "postgres", env })
  })
  afterAll(() => cluster.stop())

  it("keeps what `shoal env` sets through deploys and updates, until it is unset", async () => {
    Project.write(folder("api"), { "index.js": handler })
    await run("deploy", folder("api"), "--env", "OWN=1")
    await run("env", "set", "api", "LEVEL=debug", "--secret", "DB")
    assert.match(
      (await run("env", "api")).stdout,
      /DB +shoal env +\(secret DB\)\nLEVEL +shoal env +debug\nOWN +deploy +1\n/
    )
    const { stderr } = await run("deploy", folder("api"), "--env", "LEVEL=info", "--env", "OWN=2")
    assert.deepStrictEqual(
      [await get("api"), stderr.match(/warning.{30}/g)],
      ["debug,postgres,2", ["warning: this deploy did not change L"]]
    )
    await run("update", "api", "--env", "LEVEL=warn")
    await run("env", "unset", "api", "DB")
    await run("deploy", folder("api"), "--replace")
    assert.strictEqual(await get("api"), "warn,,")
    assert.deepStrictEqual(JSON.parse((await run("env", "list", "api", "--json")).stdout), [
      { name: "LEVEL", value: "warn", kept: true }
    ])
  })

  it("rolls back past `shoal env unset`, and leaves a deploy's secret unset", async () => {
    Project.write(folder("leak"), { "index.js": handler })
    await run("deploy", folder("leak"), "--secret", "DB", "--env", "OWN=1")
    Project.write(folder("leak"), { "index.js": `export default () => new Response("bad")` })
    assert.include((await run("deploy", folder("leak"))).stdout, "env.DB")
    await run("env", "unset", "leak", "DB")
    await run("rollback", "leak")
    assert.strictEqual(await get("leak"), ",,1")
  })

  const flags = [
    ...`--domain shop.test --secret DB --env LEVEL=info --health / --memory 300 --job-attempts 2`.split(" "),
    "--schedule=0 3 * * *",
    "--release=node migrate.js",
    "--process=worker=node worker.js"
  ]
  const shop = {
    "index.js": handler,
    "migrate.js": `console.log("migrated")`,
    "worker.js": "setInterval(() => {}, 1e6)"
  }

  it("keeps the settings of earlier flags, until --replace removes them", async () => {
    Project.write(folder("shop"), shop)
    const version = await versionOf("deploy", folder("shop"), ...flags)
    const kept = await run("deploy", folder("shop"), "--json")
    assert.deepStrictEqual(
      [JSON.parse(kept.stdout).version, /warning/.test(kept.stderr)],
      [version, false],
      kept.stderr
    )
    assert.include(kept.stderr, "migrated")
    assert.includeMembers(JSON.parse(kept.stdout).kept, ["env.DB", "memoryMb", "schedules"])
    assert.notMatch((await run("deploy", folder("shop"), ...flags)).stdout, /kept from.*(?:memoryMb|schedules)/)
    const plan = JSON.parse(
      (await run("deploy", folder("shop"), "--keep", "--scale", "worker=2", "--dry-run", "--json")).stdout
    )
    assert.deepStrictEqual(plan.options.processes, { worker: { command: "node worker.js", count: 2 } })

    Project.write(folder("shop"), { "index.js": `throw new Error("broken"); ${handler}` })
    assert.include((await attempt("deploy", folder("shop"), "--replace")).stderr, "broken")
    assert.strictEqual(await get("shop"), "info,postgres,")

    Project.write(folder("shop"), shop)
    assert.match((await run("deploy", folder("shop"), "--replace")).stdout, /removed: env.DB, env.LEVEL, health/)
    assert.strictEqual(await get("shop"), ",,")
  })

  it("removes the settings and domains that leave function.json", async () => {
    const declare = (fields: object) =>
      Project.write(folder("tool"), { "index.js": handler, "function.json": JSON.stringify(fields) })
    const statusOf = async (host: string) => (await cluster.node("n1").call("/", { headers: { host } })).status
    declare({ env: { LEVEL: "file", OWN: "file" }, secrets: ["DB"], domains: ["file.test"] })
    await run("deploy", folder("tool"), "--env", "OWN=flag", "--domain", "flag.test")
    declare({ env: { OWN: "file" } })
    assert.include((await run("deploy", folder("tool"))).stdout, "removed: env.DB, env.LEVEL, file.test")
    assert.deepStrictEqual(
      [await get("tool"), await statusOf("file.test"), await statusOf("flag.test")],
      [",,flag", 404, 200]
    )
  })

  it("replaces another repository's function only with --take-over", async () => {
    for (const repository of ["one", "two"]) {
      Project.write(folder(repository), { "hook/index.js": `export default () => new Response("${repository}")` })
      execFileSync("git", ["init", "--quiet"], { cwd: folder(repository) })
    }
    await run("deploy", folder("one/hook"))
    assert.match((await attempt("deploy", folder("two/hook"))).stderr, /hook was deployed from .*--take-over/s)
    assert.strictEqual(await get("hook"), "one")
    await run("deploy", folder("two/hook"), "--take-over")
    assert.strictEqual(await get("hook"), "two")
  })

  it("keeps the flags of a project's environment, under the names that it gave them", async () => {
    const defaults = { kv: { STOCK: "stock" }, environments: { staging: {} } }
    const project = JSON.stringify({ name: "mall", functions: ["fns/*"], defaults })
    Project.write(folder("mall"), { "shoal.json": project, "fns/cart/index.js": handler })
    const deploy = (path: string, ...more: ReadonlyArray<string>) =>
      run("deploy", folder(path), "--environment", "staging", ...more)
    await deploy("mall")
    await deploy("mall/fns/cart", "--kv", "MORE=more", "--env", "LEVEL=flag")
    await deploy("mall/fns/cart")
    assert.include((await deploy("mall")).stdout, "1 unchanged")

    const { options, origins } = await cluster.node("n1").json<Described>("/system/functions/cart--staging--mall")
    assert.deepStrictEqual(
      [options?.environment, options?.kv, origins?.flags],
      ["staging", { MORE: "more--staging--mall", STOCK: "stock--staging--mall" }, ["env.LEVEL", "kv.MORE"]]
    )
  })

  it("saves flags so that a plain deploy produces the same version", async () => {
    Project.write(folder("saved"), { ...shop, "function.json": `{\n  // Ours\n  "env": { "OWN": 1 }\n}\n` })
    const version = await versionOf("deploy", folder("saved"), ...flags.slice(2), "--name", "renamed", "--save")
    assert.strictEqual(await versionOf("deploy", folder("saved")), version)
    assert.include(Fs.readFileSync(folder("saved/function.json"), "utf8"), "// Ours")

    Project.write(folder("saved"), { "function.json": `{ "name": "renamed", "env": { "OWN": 1, "LEVEL": "info" } }` })
    await run("deploy", folder("saved"), ...flags.slice(2))
    await run("deploy", folder("saved"), "--save")
    assert.strictEqual(await versionOf("deploy", folder("saved")), version)
    assert.strictEqual((await attempt("deploy", folder("saved/migrate.js"), "--save")).code, 2)
  })

  it("removes a saved setting that leaves the file, but not a value from the shell, which is never saved", async () => {
    Project.write(folder("moved"), { "index.js": handler })
    const deploy = ["deploy", folder("moved"), "--server", cluster.node("n1").http]
    const given = ["--secret", "DB", "--env", "LEVEL=info", "--env", "OWN", "--save"]
    await shoal([...deploy, ...given], { env: { ...env, OWN: "shell" } })
    assert.strictEqual(await get("moved"), "info,postgres,shell")

    Project.write(folder("moved"), { "function.json": "{}" })
    await run("deploy", folder("moved"))
    assert.strictEqual(await get("moved"), ",,shell")
  })

  it.runIf(process.platform === "linux")(
    "removes a project in a terminal only after a yes, even a typed-ahead one",
    async () => {
      Project.write(folder("asked"), { "shoal.json": `{ "name": "asked", "functions": ["*.js"] }`, "page.js": handler })
      await run("deploy", folder("asked"))
      const words = [
        process.execPath,
        await bundled(),
        "remove",
        "--project=asked",
        "--server",
        cluster.node("n1").http
      ]
      const answer = async (text: string) => {
        const child = spawn("script", ["-qec", words.map(Scripts.quote).join(" "), "/dev/null"], {
          env: { ...process.env, ...env, CI: "1", TERM: "xterm" },
          stdio: ["pipe", "ignore", "ignore"]
        })
        child.stdin.write(text)
        const [code] = await once(child, "close")
        return [code, (await cluster.node("n1").call("/function/page")).status]
      }
      assert.deepStrictEqual(await answer("n\n"), [1, 200])
      assert.deepStrictEqual(await answer("y\n"), [0, 404])
    }
  )

  it("restores the alerts, and lists what the backup lacks", async ({ onTestFinished }) => {
    const receiver = createServer((_, response) => response.end())
    await once(receiver.listen(0, "127.0.0.1"), "listening")
    onTestFinished(() => void receiver.close())
    const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/`
    const target = await LocalCluster.start(1, { env })
    onTestFinished(() => target.stop())
    for (const kind of ["webhook", "heartbeat"]) {
      const { code, stderr } = await shoal(["alerts", kind, "--server", cluster.node("n1").http], { env, input: url })
      assert.strictEqual(code, 0, stderr)
    }

    await run("backup", folder("all.tar"))
    const { code, stderr } = await shoal(["restore", folder("all.tar"), "--server", target.node("n1").http], { env })
    assert.strictEqual(code, 0, stderr)
    assert.match(stderr, /set up again.*\n +off-site backups.*\n.*staging of mall/)
    assert.deepInclude(await target.node("n1").json<object>("/system/alerts"), { webhook: "json", hasHeartbeat: true })
  })
})
