/** Upgrades three nodes in place, using the units from `examples/systemd`. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Installed from "../../../tools/Installed.ts"
import * as Package from "../../e2e/UpgradePackage.ts"
import { freePort } from "../Calls.ts"
import * as Systemd from "../Systemd.ts"
import * as Images from "./Images.ts"
import * as Machine from "./Machine.ts"
import * as MixedLoad from "./MixedLoad.ts"
import * as Trial from "./Trial.ts"

const example = (name: string) => Fs.readFileSync(Path.join(Installed.root, "examples/systemd", name), "utf8")

interface Place {
  readonly name: string
  readonly http: number
  readonly gossip: number
}

describe("a cluster under systemd that finds a newer release", () => {
  it("upgrades and rolls back without losing a call, and keeps the release after a reboot", async () => {
    const folder = Fs.mkdtempSync(Path.join(tmpdir(), "services-"))
    const here = Machine.here(folder)
    const releases = Path.join(folder, "releases")
    Fs.mkdirSync(releases)
    await Package.pack(releases, Images.versions.next, Package.named(Images.next))
    const key = await Trial.newKey(here)
    const places: Array<Place> = []
    for (const name of ["a", "b", "c"]) places.push({ name, http: await freePort(), gossip: await freePort() })
    const boot = ({ gossip, http, name }: Place) => {
      const config = {
        name,
        bind: `127.0.0.1:${gossip}`,
        join: places.map((one) => `127.0.0.1:${one.gossip}`),
        profile: "local",
        releases: "/srv/releases"
      }
      const own = Path.join(folder, name)
      Fs.mkdirSync(own, { recursive: true })
      return Systemd.start(own, {
        "etc/systemd/system/shoal.service": example("shoal.service"),
        "etc/systemd/system/shoal.service.d/quick.conf": `[Service]\nEnvironment=${Trial.quick.replace("%", "%%")}\n`,
        "etc/systemd/system/shoal.socket": example("shoal.socket").replace(":8080", `:${http}`),
        "etc/shoal/node.json": JSON.stringify(config),
        "etc/shoal/cluster.key": key
      })
    }
    await using machines = new AsyncDisposableStack()
    const systems: Array<Systemd.Systemd> = []
    for (const place of places) systems.push(machines.use(await boot(place)))
    const all = (...command: ReadonlyArray<string>) =>
      Promise.all(systems.map((system) => system.run(command[0] ?? "", ...command.slice(1))))
    await all("mkdir", "-p", "/srv/releases")
    await all("systemctl", "start", "shoal.socket", "shoal.service")
    const urls = places.map(({ http }) => `http://127.0.0.1:${http}`)
    const trial = new Trial.Trial(here, { key, urls })
    await trial.whole()
    await trial.deploy()
    await MixedLoad.deploy(trial, folder)
    const runs = () => all("systemctl", "show", "--value", "--property=MainPID,NRestarts", "shoal")
    const before = await runs()
    const file = `shoal-${Images.versions.next}.tgz`
    const offer = ["install", "-D", "-m", "644", `/var/lib/private/${file}`, `/srv/releases/${file}`] as const
    await MixedLoad.during(urls, () =>
      trial.forth(async () => {
        for (const { name } of places) Fs.copyFileSync(Path.join(releases, file), Path.join(folder, name, "disk", file))
        await all(...offer)
      }))
    assert.deepStrictEqual(await runs(), before)

    await systems.pop()?.[Symbol.asyncDispose]()
    for (const place of places.slice(-1)) {
      const again = machines.use(await boot(place))
      await again.run(...offer)
      await again.run("systemctl", "start", "shoal.socket", "shoal.service")
    }
    await trial.settled(Images.versions.next)
    await MixedLoad.during(urls, () => trial.back())
  })
})
