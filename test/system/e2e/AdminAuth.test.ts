/** Admin tokens across restarts, key rotation and upgrades, on real processes. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { afterAll } from "vitest"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import * as Privileges from "../../tools/Privileges.ts"
import { request, waitUntil } from "./LocalCluster.ts"
import * as Package from "./UpgradePackage.ts"

const directory = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-auth-"))
const at = (name: string) => Path.join(directory, name)
afterAll(async () => {
  await Leftovers.sweep(directory)
  Fs.rmSync(directory, { recursive: true, force: true })
})

const shoal = async (...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr, stdout } = await Spawned.run(args, { entry: Spawned.realEntry })
  assert.strictEqual(code, 0, stdout + stderr)
  return stdout.trim()
}

const start = async (name: string, flags: ReadonlyArray<string>, entry = Spawned.realEntry) => {
  const common = ["--bind=127.0.0.1:0", "--http=127.0.0.1:0", "--profile=local", "--json"]
  const up = ["up", `--name=${name}`, `--data-dir=${at(name)}`, ...common, ...flags]
  const [command, ...args] = Privileges.drop([process.execPath, entry, ...up])
  const running = Spawned.startCommand(command, args)
  const url = `http://${JSON.parse((await running.until(/\{"event":"ready".*\}/))[0]).http}`
  Privileges.assertDropped(running.child.pid)
  const ask = (path: string, token?: string, method = "GET") =>
    request(`${url}/system/${path}`, {
      method,
      isAnonymous: true,
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` }
    })
  const cli = (...args: ReadonlyArray<string>) => shoal(...args, "--server", url)
  return {
    url,
    ask,
    cli,
    statuses: (...tokens: ReadonlyArray<string | undefined>) =>
      Promise.all(tokens.map(async (token) => (await ask("status", token)).status)),
    pageToken: async (token: string): Promise<string> => JSON.parse((await ask("token", token, "POST")).body).token,
    /** Resolves with the node's log. */
    leave: async () => {
      await cli("leave")
      return (await running.ended).stderr
    }
  }
}

describe("--admin-auth", () => {
  it("keeps the local token across key rotation and a restart, and revokes the old key's tokens", async () => {
    const [old, next] = [await shoal("key", "generate"), await shoal("key", "generate")]
    const [oldToken, nextToken] = [
      await shoal("key", "token", "--key", old),
      await shoal("key", "token", "--key", next)
    ]
    const flags = [`--key=${old}`]
    const node = await start("rotated", flags)
    const local = await node.cli("key", "token")
    assert.match(await node.cli("doctor"), /^ok +admin API/m)
    const oldId = /[0-9a-f]{16}/.exec(await node.cli("key", "list"))?.[0] ?? ""
    await node.cli("key", "use", /[0-9a-f]{16}/.exec(await node.cli("key", "install", next))?.[0] ?? "")
    const oldPage = await node.pageToken(oldToken)
    const revoked = [oldToken, oldPage, await node.pageToken(oldPage)]
    const kept = [local, nextToken, await node.pageToken(nextToken)]
    assert.deepStrictEqual(await node.statuses(...revoked), [200, 200, 200])
    const logs = await fetch(`${node.url}/system/logs?follow=true`, { headers: { authorization: `Bearer ${oldPage}` } })
    const following = logs.text().then(() => "ended", () => "cut off")

    await node.cli("key", "remove", oldId)
    assert.deepStrictEqual(await node.statuses(...revoked, ...kept), [403, 403, 403, 200, 200, 200])
    // A body this large is not sent until the CLI has found the token.
    Fs.writeFileSync(
      at("large.js"),
      `export default () => { console.log("hi"); return new Response("${"x".repeat(2e6)}") }`
    )
    await node.cli("deploy", at("large.js"))
    assert.lengthOf((await request(`${node.url}/function/large`)).body, 2e6)
    assert.strictEqual(await following, "cut off")
    const log = await node.leave()
    for (const text of kept) assert.notInclude(log, text)

    const restarted = await start("rotated", flags)
    assert.deepStrictEqual(await restarted.statuses(undefined, oldToken, local), [403, 403, 200])
    await restarted.leave()
  })

  it("keeps the mode and the token across an upgrade and a restart, without a key", async () => {
    const entry = await Package.install(directory, "1.0.0")
    Fs.mkdirSync(at("releases"))
    const flags = [`--releases=${at("releases")}`, "--release-hold=100ms", "--release-calls=0"]
    const node = await start("upgraded", flags, entry)
    const local = await node.cli("key", "token")
    await Package.pack(at("releases"), "1.1.0")
    await waitUntil("the upgrade", async () => {
      const { release, running } = JSON.parse((await node.ask("release", local)).body)
      return running === "1.1.0" && release.phase === "over"
    })
    assert.deepStrictEqual(await node.statuses(undefined, local), [403, 200])
    await node.leave()

    const restarted = await start("upgraded", flags, entry)
    assert.strictEqual(JSON.parse((await restarted.ask("release", local)).body).running, "1.1.0")
    assert.deepStrictEqual(await restarted.statuses(undefined), [403])
    await restarted.leave()
  })

  it("can be turned off, which doctor reports on a node with a key", async () => {
    const node = await start("open", [`--key=${await shoal("key", "generate")}`, "--admin-auth=off"])
    assert.deepStrictEqual(await node.statuses(undefined), [200])
    assert.match(await node.cli("doctor"), /^warn +admin API.*\n.*--admin-auth required/m)
    await node.leave()
  })
})
