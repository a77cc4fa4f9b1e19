/** The scenarios of `Operations.extended.test.ts`: `OperationsMain.ts FOLDER SCENARIO`. */
import * as assert from "node:assert/strict"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { commandsOf } from "../../docs/CodeBlocks.ts"
import * as Installed from "../../tools/Installed.ts"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Package from "../e2e/UpgradePackage.ts"
import type { Server } from "./Debian.ts"
import * as Operator from "./Operator.ts"

const { processOf, settingsOf, step, underLoad } = Operator
const [folder = "", scenario = ""] = process.argv.slice(2)
await using stack = new AsyncDisposableStack()
const { attempt, boot, deploy, healthy, refused, shoal } = await Operator.start(folder, stack)
const { version } = JSON.parse(Fs.readFileSync(Path.join(Installed.get().folder, "package.json"), "utf8"))

const create = (servers: ReadonlyArray<Server>, flags = "", options?: Operator.Options) =>
  step("create the cluster", async () => {
    for (const [at, { address }] of servers.entries()) {
      await shoal(`machine add admin@${address}${at === 0 ? ` --linger 0s --public-tls none${flags}` : ""}`, options)
    }
    await deploy()
  })

const assertSetting = async (servers: ReadonlyArray<Server>, name: string, expected: unknown): Promise<void> => {
  for (const server of servers) assert.deepEqual((await settingsOf(server))[name], expected, server.name)
}

const assertReleases = (expected: ReadonlyArray<string>) =>
  waitUntil(`the releases ${expected.join()}`, async () => {
    const members: Array<{ release: string }> = JSON.parse((await attempt("members --json --status alive")).stdout)
    return members.map(({ release }) => release).join() === expected.join()
  })

const settings = async (): Promise<void> => {
  const all = await Promise.all([boot(1), boot(2), boot(3)])
  const [m1, m2, m3] = all
  await create(all)
  const processes = () => Promise.all(all.map(processOf))

  await step("reject a path that the second machine lacks", async () => {
    for (const { run } of [m1, m3]) await run("mkdir -p -m 777 /srv/data/uploads")
    const before = await processes()
    await refused("machine set --grant shop=/srv/data/uploads:rw", /\/srv\/data\/uploads does not exist on m2/)
    await refused("machine set --grant shop=/etc", /would expose \/etc\/shoal/)
    assert.deepEqual(await processes(), before)
  })

  await step("undo a setting with which the second machine does not start", async () => {
    await m2.run("mkdir -p -m 777 /srv/data/uploads; chmod 700 /srv/data")
    const untouched = await processOf(m3)
    await underLoad(
      all,
      () =>
        refused("machine set --grant shop=/srv/data/uploads:rw", /restore m1[^]*m2 cannot run: --grant[^]*was restored/)
    )
    await assertSetting(all, "grant", undefined)
    assert.equal(await processOf(m3), untouched)
    await m2.run("chmod 755 /srv/data")
  })

  await step(
    "finish a change after a dropped connection, and keep a second operator out",
    () =>
      underLoad(all, async () => {
        const command = "machine set --grant shop=/srv/data/uploads:rw"
        const first = attempt(command)
        await waitUntil("the first restart", () => m1.run("ls /etc/shoal/pending.json"))
        // The first command must not reach the second machine in the meantime.
        first.child.kill("SIGSTOP")
        await refused("machine set --keep-alive 5s", /another `shoal machine` command is using admin@10\.0\.0\.1/)
          .finally(() => first.child.kill("SIGCONT"))
        await waitUntil("the second restart", () => m2.run("ls /etc/shoal/pending.json"))
        await m2.run(`for each in /proc/[0-9]*; do ! grep -qs '^sshd' $each/comm || kill -9 \${each#/proc/} || :; done`)
        const { code, output } = await first
        assert.match(output, /grant: \(not set\) -> shop=\/srv\/data\/uploads:rw[^]*The change is in place on m1\./)
        assert.equal(code, 1)
        await m2.run("systemctl restart ssh")
        assert.match(await shoal(command), /changed m3\n/)
        await assertSetting(all, "grant", ["shop=/srv/data/uploads:rw"])
      })
  )

  await step("add a grant to one machine, and remove it", async () => {
    await m1.run("mkdir /srv/geo")
    await shoal("machine add admin@10.0.0.1 --grant geo=/srv/geo")
    await assertSetting([m1], "grant", ["shop=/srv/data/uploads:rw", "geo=/srv/geo"])
    assert.match(await shoal("machine unset grant=geo"), /changed m1\n/)
    assert.match(await healthy(), /settings +the same on 3 machines[^]*no checks failed on m1, m2, m3, with 2 warnings/)
  })

  await step("refuse while a machine is down", async () => {
    await m3.run("systemctl stop shoal 'shoal*.socket'")
    const before = await processes()
    await refused("machine set --keep-alive 70s", /m3 is down/)
    await refused("machine add admin@10.0.0.1 --keep-alive 70s", /m3 is down/)
    assert.deepEqual(await processes(), before)
    const output = await shoal("machine set --keep-alive 70s --force")
    assert.deepEqual(output.match(/^restart .*/gm), ["restart m3", "restart m1", "restart m2"])
    await assertSetting(all, "keep-alive", "70s")
  })
}

const unpackOld = (): Operator.Options => ({ cli: PreviousRelease.unpack(Path.join(folder, "previous")) })

const upgrade = async (): Promise<void> => {
  const [m1, m2, m3, m4] = await Promise.all([boot(1), boot(2), boot(3), boot(4)])
  const founders = [m1, m2, m3]
  await create(founders, " --isolation off", unpackOld())
  await healthy()
  assert.match(await shoal("machine add admin@10.0.0.1"), /up to date[^]*run `shoal machine upgrade`/)
  const [start = "", abort = "", finalize = ""] = commandsOf("docs/operations/upgrading.md", "Upgrade over SSH")
    .map((command) => command.replace("shoal ", ""))
  await step("upgrade, roll back, and upgrade for good", () =>
    underLoad(founders, async () => {
      assert.match(await shoal(`${start} --release-hold 1s`), /every machine runs Shoal.*\nFor an hour/)
      await shoal(abort)
      await assertReleases(founders.map(() => PreviousRelease.version))
      await shoal(finalize)
      await assertReleases([version, version, version])
    }))
  assert.match(await m2.run("shoal --version"), new RegExp(version))
  await step("replace a machine, with a teammate's outdated login", () =>
    underLoad([m2, m3], async () => {
      const teammate = { user: "teammate" }
      await shoal("machine add admin@10.0.0.1", teammate)
      await m4.run("echo 'AllowTcpForwarding no' >/etc/ssh/sshd_config.d/hardening.conf; systemctl restart ssh")
      await refused("machine add admin@10.0.0.4", /administratively prohibited\n.*AllowTcpForwarding local/)
      assert.equal(await m4.run("ls /opt; rm /etc/ssh/sshd_config.d/hardening.conf; systemctl restart ssh"), "")
      await shoal("machine add admin@10.0.0.4")
      await shoal("machine remove m1")
      assert.match(await shoal("status --node m4 --json", teammate), /"self": "m4"/)
      assert.deepEqual((await shoal("machine list", teammate)).match(/^m\d/gm), ["m2", "m3", "m4"])
    }))
  assert.match(
    await healthy(),
    /warn +isolation[^]*warn +backups[^]*warn +alerts[^]*no checks failed on m2, m3, m4, with 3 warnings\n/
  )
}

const single = async (): Promise<void> => {
  const m1 = await boot(1)
  await create([m1], " --isolation off", unpackOld())
  await step("upgrade without traffic", () => shoal("machine upgrade --release-hold 1s --finalize"))
  await step("turn on isolation, although the data is on a disk of its own", async () => {
    await refused("machine set --isolation required", /cannot move the data from \/var\/lib\/private\/shoal/)
    await m1.run("systemctl stop shoal 'shoal*.socket'; rm /var/lib/shoal; mv /var/lib/private/shoal /var/lib")
    await shoal("machine add admin@10.0.0.1 --isolation required")
  })
  await step("reject a release that does not start", async () => {
    const crash: Package.Changes = [[/process\.argv\.slice\(2\)/, `(process.argv.includes("up")?process.exit(1):$&)`]]
    const cli = await Package.install(Path.join(folder, "broken"), "9.0.0", crash)
    await underLoad([m1], () => refused("machine upgrade", /9\.0\.0 was rolled back/, { cli }))
    await refused("doctor", /failed +upgrade +9\.0\.0 was rolled back: m1 failed/)
  })
  await step("follow the machine to a new address", async () => {
    Fs.appendFileSync(Path.join(folder, "known_hosts"), `10.0.0.9 ${Fs.readFileSync(`${folder}/m1.key.pub`)}`)
    await m1.run("ip address del 10.0.0.1/24 dev eth0; ip address add 10.0.0.9/24 dev eth0")
    await m1.reboot()
    assert.match(await shoal("machine add admin@10.0.0.9"), /bind: 10\.0\.0\.1:7946 -> 10\.0\.0\.9:7946/)
    await underLoad([{ ...m1, address: "10.0.0.9" }], () => shoal("members"))
  })
}

const scenarios: Record<string, () => Promise<void>> = { settings, upgrade, single }
await (scenarios[scenario] ?? assert.fail(`no scenario ${scenario}`))()
