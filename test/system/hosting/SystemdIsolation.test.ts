/** A node with isolation, installed as a service under a real systemd. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { afterAll } from "vitest"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Package from "../e2e/UpgradePackage.ts"
import { call, freePort } from "./Calls.ts"
import * as Images from "./releases/Images.ts"
import * as Systemd from "./Systemd.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-systemd-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const report = `const Fs = process.getBuiltinModule("node:fs")
const report = () => {
  Fs.writeFileSync("/srv/shared files/note", "text")
  const paths = ["/var/lib/shoal/admin-token", "/run/credentials/shoal.service/cluster.key", "/run/systemd/notify"]
  const visible = [...paths, "/srv/shared files/note"].filter(Fs.existsSync)
  return JSON.stringify({ isRoot: process.getuid() === 0, visible })
}
`

describe("a service with --isolation required", () => {
  it("isolates functions as an unprivileged user, before and after it upgrades itself", async ({ onTestFailed }) => {
    const [port, { next }] = [await freePort(), Images.versions]
    const server = `http://127.0.0.1:${port}`
    const disk = Path.join(folder, "disk")
    Fs.mkdirSync(disk)
    Fs.writeFileSync(`${disk}/log`, "")
    onTestFailed(() => console.error(Fs.readFileSync(`${disk}/log`, "utf8")))
    await Package.pack(disk, next)
    await using systemd = await Systemd.start(folder, {
      "etc/systemd/system/shoal.service.d/log.conf": "[Service]\nStandardOutput=append:/var/lib/private/log\n",
      "srv/key": Buffer.alloc(32, 7).toString("base64"),
      "srv/handler/handler.mjs": `${report}export default () => new Response(report())`,
      "srv/app/server.cjs":
        `${report}require("node:http").createServer((_, reply) => reply.end(report())).listen(process.env.PORT, "127.0.0.1")`,
      "srv/app/function.json": JSON.stringify({ command: ["node", "server.cjs"], files: ["*.cjs"], health: "/" })
    })
    const shoal = (...args: ReadonlyArray<string>) => systemd.run("shoal", ...args, "--server", server)
    await systemd.run(
      "sh",
      "-c",
      `install -d -m 777 "/srv/shared files" && install -Dt /srv/releases /var/lib/private/*.tgz`
    )
    const settings =
      `--name a --bind 127.0.0.1:0 --http 127.0.0.1:${port} --key-file /srv/key --profile local --linger 0s
      --releases /srv/releases --release-policy any,announce --release-calls 0 --release-hold 1s --isolation required`
    const grants = ["handler", "app"].flatMap((name) => ["--grant", `${name}=/srv/shared files:rw`])
    await systemd.run("shoal", "service", "install", ...settings.split(/\s+/), ...grants)
    assert.strictEqual(await systemd.run("systemd-analyze", "verify", "/etc/systemd/system/shoal.service"), "")
    await shoal("deploy", "/srv/handler/handler.mjs", "/srv/app")
    const assertIsolated = async () => {
      for (const name of ["handler", "app"]) {
        const { body } = await call(`${server}/function/${name}`)
        assert.deepStrictEqual(JSON.parse(body), { isRoot: false, visible: ["/srv/shared files/note"] })
      }
    }
    await assertIsolated()

    await shoal("upgrade", "apply", next)
    await waitUntil(`the node runs ${next}`, async () => (await shoal("doctor").catch(String)).includes(`run ${next}`))
    await assertIsolated()
    assert.strictEqual(await systemd.run("systemctl", "show", "--value", "--property=NRestarts", "shoal"), "0\n")
  })
})
