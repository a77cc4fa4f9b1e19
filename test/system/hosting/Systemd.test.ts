/** `examples/systemd` under a real systemd. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { afterAll } from "vitest"
import * as Spawned from "../../cli/fixtures/Spawned.ts"
import * as Installed from "../../tools/Installed.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { type Answer, call, freePort } from "./Calls.ts"
import * as Systemd from "./Systemd.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-systemd-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const example = (name: string) => Fs.readFileSync(Path.join(Installed.root, "examples/systemd", name), "utf8")
const shoal = async (...args: ReadonlyArray<string>) => {
  const { code, stderr } = await Spawned.run(args, { entry: Spawned.realEntry })
  assert.strictEqual(code, 0, stderr)
}

/** Each timeout is short enough to expire before the node finishes draining. */
const times = "[Service]\nWatchdogSec=2\nTimeoutStopSec=2\nStandardOutput=append:/run/shoal.log\n"

const source = `import { execFile, execFileSync } from "node:child_process"
import { mkdtempSync, writeFileSync } from "node:fs"
import { networkInterfaces, tmpdir } from "node:os"
import { promisify } from "node:util"

export default async (request: Request) => {
  await promisify(execFile)("sleep", [new URL(request.url).searchParams.get("wait") ?? "0"])
  writeFileSync(mkdtempSync(tmpdir() + "/work-") + "/file", "text")
  const user = execFileSync("id", ["-un"], { encoding: "utf8" }).trim()
  return Response.json({ user, networks: Object.keys(networkInterfaces()).length > 0 })
}
`

describe("examples/systemd", () => {
  it("restarts a node without losing calls, and restarts one that hangs", async () => {
    const port = await freePort()
    const server = `http://127.0.0.1:${port}`
    const config = { name: "a", bind: "127.0.0.1:0", profile: "local", linger: "0s" }
    await shoal("key", "generate", "--out", Path.join(folder, "cluster.key"))
    await using systemd = await Systemd.start(folder, {
      "etc/systemd/system/shoal.service": example("shoal.service"),
      "etc/systemd/system/shoal.service.d/times.conf": times,
      "etc/systemd/system/shoal.socket": example("shoal.socket").replace(":8080", `:${port}`),
      "etc/shoal/node.json": JSON.stringify(config),
      "etc/shoal/cluster.key": Fs.readFileSync(Path.join(folder, "cluster.key"), "utf8")
    })
    const property = async (name: string) =>
      (await systemd.run("systemctl", "show", "--value", "--property", name, "shoal")).trim()

    const units = ["shoal.service", "shoal.socket"].map((name) => `/etc/systemd/system/${name}`)
    assert.strictEqual(await systemd.run("systemd-analyze", "verify", ...units), "")
    await systemd.run("chmod", "600", "/etc/shoal/node.json", "/etc/shoal/cluster.key")
    await systemd.run("systemctl", "start", "shoal")
    assert.strictEqual((await call(`${server}/readyz`)).status, 200)
    assert.include(await property("StatusText"), "a serves")
    Fs.writeFileSync(Path.join(folder, "able.ts"), source)
    assert.strictEqual((await call(`${server}/system/status`)).status, 403)
    assert.include(await systemd.run("shoal", "status", "--json", "--server", server), `"self": "a"`)
    await shoal(
      "deploy",
      Path.join(folder, "able.ts"),
      "--server",
      server,
      "--key-file",
      Path.join(folder, "cluster.key")
    )
    const able = `${server}/function/able`
    assert.deepStrictEqual(JSON.parse((await call(able)).body), { user: "shoal", networks: true })

    const answers: Array<Answer> = []
    const long = call(`${able}?wait=6`)
    const restarting = systemd.run("systemctl", "restart", "shoal").then(() => false)
    for (let calling = true; calling;) {
      const answer = call(able)
      calling = await Promise.race([restarting, answer.then(() => true)])
      answers.push(await answer)
    }
    answers.push(await long, await call(able))
    assert.deepStrictEqual(answers.filter(({ status }) => status !== 200), [])
    assert.strictEqual(new Set(answers.map(({ run }) => run)).size, 2)
    assert.strictEqual(await property("NRestarts"), "0")

    await systemd.run("systemctl", "kill", "--kill-who=main", "--signal=STOP", "shoal")
    await waitUntil("systemd to start it again", async () => await property("NRestarts") === "1")
    assert.strictEqual((await call(able)).status, 200)

    await systemd.run("systemctl", "stop", "shoal.socket", "shoal.service")
    assert.deepStrictEqual([await property("ActiveState"), await property("Result")], ["inactive", "success"])

    await systemd.run("sh", "-c", "echo '{ \"jion\": [] }' >/etc/shoal/node.json")
    await systemd.run("systemctl", "start", "shoal").catch(() => "it fails")
    await waitUntil("the node to reject its settings", async () => await property("ExecMainStatus") === "2")
    assert.notStrictEqual(await property("ActiveState"), "active")

    // Installing again protects settings that an earlier release left readable.
    const queue = `postgres://shoal:hunter2@127.0.0.1:${await freePort()}/shoal`
    const exposed = JSON.stringify({ ...config, http: `127.0.0.1:${port}`, queue })
    await systemd.run("sh", "-c", `echo '${exposed}' >/etc/shoal/node.json && chmod 644 /etc/shoal/node.json`)
    assert.include(await systemd.run("shoal", "service", "install"), "change the password")
    assert.strictEqual(await systemd.run("stat", "-c", "%a", "/etc/shoal/node.json"), "600\n")
    assert.notInclude(await systemd.run("systemctl", "show", "shoal"), "hunter2")
    assert.strictEqual((await call(able)).status, 200)
  })
})
