/** Tests the ways in which settings survive a deploy, on a real node with a cluster key. */
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Scripts from "../../../src/contract/Scripts.ts"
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
    assert.deepStrictEqual([await get("api"), stderr.match(/warning.{30}/g)], [
      "debug,postgres,2",
      ["warning: this deploy did not change L"]
    ])
    await run("update", "api", "--env", "LEVEL=warn")
    await run("env", "unset", "api", "DB")
    await run("deploy", folder("api"), "--replace")
    assert.strictEqual(await get("api"), "warn,,")
    assert.deepStrictEqual(JSON.parse((await run("env", "list", "api", "--json")).stdout), [
      { name: "LEVEL", value: "warn", kept: true }
    ])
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

  it("starts from the live version with --keep, and otherwise warns before the switch", async () => {
    Project.write(folder("shop"), shop)
    const version = await versionOf("deploy", folder("shop"), ...flags)
    const kept = await run("deploy", folder("shop"), "--keep", "--json")
    assert.deepStrictEqual(
      [JSON.parse(kept.stdout).version, /warning/.test(kept.stderr)],
      [version, false],
      kept.stderr
    )
    assert.include(kept.stderr, "migrated")
    const plan = JSON.parse(
      (await run("deploy", folder("shop"), "--keep", "--scale", "worker=2", "--dry-run", "--json")).stdout
    )
    assert.deepStrictEqual(plan.options.processes, { worker: { command: "node worker.js", count: 2 } })

    Project.write(folder("shop"), { "index.js": `throw new Error("broken"); ${handler}` })
    const failed = await attempt("deploy", folder("shop"))
    assert.match(failed.stderr, /about to remove from shop: DB; LEVEL; memoryMb .*release .*--keep\n[^]*broken/)
    assert.strictEqual(await get("shop"), "info,postgres,")
  })

  it("saves flags so that a plain deploy produces the same version", async () => {
    Project.write(folder("saved"), { ...shop, "function.json": `{\n  // Ours\n  "env": { "OWN": 1 }\n}\n` })
    const version = await versionOf("deploy", folder("saved"), ...flags.slice(2), "--name", "renamed", "--save")
    assert.strictEqual(await versionOf("deploy", folder("saved")), version)
    assert.include(Fs.readFileSync(folder("saved/function.json"), "utf8"), "// Ours")

    Project.write(folder("saved"), { "function.json": `{ "name": "renamed", "env": { "OWN": 1, "LEVEL": "info" } }` })
    await run("deploy", folder("saved"), "--keep", "--save")
    assert.strictEqual(await versionOf("deploy", folder("saved")), version)
    assert.strictEqual((await attempt("deploy", folder("saved/migrate.js"), "--save")).code, 2)
  })

  it.runIf(process.platform === "linux")("asks in a terminal", async () => {
    Project.write(folder("asked"), { "index.js": handler })
    await run("deploy", folder("asked"), "--env", "LEVEL=info")
    const words = [process.execPath, await bundled(), "deploy", folder("asked"), "--server", cluster.node("n1").http]
    const answer = async (text: string) => {
      const child = spawn("script", ["-qec", words.map(Scripts.quote).join(" "), "/dev/null"], {
        env: { ...process.env, ...env, CI: "", TERM: "xterm" }
      })
      child.stdout.on("data", (data) => String(data).includes("[K/r/c]") && child.stdin.write(text))
      const [code] = await once(child, "close")
      return [code, await get("asked")]
    }
    assert.deepStrictEqual(await answer("c\n"), [1, "info,,"])
    assert.deepStrictEqual(await answer("\n"), [0, "info,,"])
    assert.deepStrictEqual(await answer("r\n"), [0, ",,"])
  })
})
