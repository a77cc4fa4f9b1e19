/** Backups and restores after clones, copies, damage and changes of release. */
import * as Effect from "effect/Effect"
import { execFileSync } from "node:child_process"
import { randomBytes, scryptSync } from "node:crypto"
import * as Fs from "node:fs"
import { expect, it, onTestFinished } from "vitest"
import { backupsIn } from "../../../src/platform/backup/offsite/Destination.ts"
import * as Folder from "../../../src/platform/backup/offsite/Folder.ts"
import * as Marks from "../../../src/platform/backup/offsite/Marks.ts"
import * as Privileges from "../../tools/Privileges.ts"
import { BackupSite, type Release } from "./BackupSite.ts"
import * as CrashedDatabase from "./CrashedDatabase.ts"

const start = async (release?: Release): Promise<BackupSite> => {
  const site = await BackupSite.make()
  onTestFinished(() => site.cluster.stop())
  await site.up(release)
  await site.deploy()
  await site.call("/add/1")
  return site
}

it("neither deletes nor restores a clone's backups until they are adopted", async () => {
  const site = await start()
  const restore = `restore ${site.disk} ${site.passphrase} shop --overwrite-volumes`
  await site.enable(site.disk, "--keep=2")
  await using clone = await site.clone()
  expect(await site.run("offsite run")).not.toContain("warning")
  const own = site.backups()
  await clone.call("/add/99")
  for (let round = 0; round < 2; round++) expect(await clone.run("offsite run")).toContain(`did not take ${own[1]}`)
  expect(site.backups().slice(0, 2)).toEqual(own)
  await site.call("/add/2")
  expect(await site.run(restore)).toContain("using this cluster's own history")
  expect(await site.rows()).toEqual([1])
  expect((await site.run("offsite list")).match(/a copy/g)).toHaveLength(2)
  await using empty = await BackupSite.make()
  await empty.up()
  expect(await empty.run(`${restore} --dry-run`)).toContain(`another copy of the cluster took ${own[1]};`)
  expect(await site.run("offsite enable --adopt --dry-run")).toContain("deletes 3 of 4")
  expect(await site.run("offsite run")).toContain("no backups are being deleted")
  expect(await site.run("offsite enable --adopt")).not.toContain("warning")
  expect(site.backups()).toHaveLength(2)
})

it("leaves the original's backups to it when a clone goes first", async () => {
  const site = await start()
  await site.enable(site.disk, "--keep=3")
  await site.run("offsite run")
  const own = site.backups()
  await using clone = await site.clone()
  await site.down()
  expect(await clone.run("offsite enable --keep=1")).toMatch(/deletes nothing[^]*in case this machine is a clone/)
  expect(await clone.run("offsite run")).toContain("deletes 1 of 3")
  expect(site.backups()).toEqual([...own, expect.any(String)])
  await clone.run("offsite enable --adopt")
  expect(site.backups()).toHaveLength(1)
})

it("passes over an import with a damaged database, but not one with a sound journal", async () => {
  const site = await start()
  CrashedDatabase.write(site.inVolume("other.db"), "header")
  await site.run(`volume export shop ${site.at("damaged.tar")}`)
  CrashedDatabase.write(site.inVolume("other.db"))
  await site.call("/add/2")
  execFileSync("tar", ["-cf", site.at("sound.tar"), "-C", site.inVolume(".."), "data"])
  expect(await site.run(`volume import shop ${site.at("sound.tar")}`)).not.toContain("warning")
  expect(await site.run(`volume import shop ${site.at("damaged.tar")}`)).toContain("database: data/other.db")
  expect(await site.run("volume restore shop")).toContain("an older one was restored")
  expect(await site.rows()).toEqual([1, 2])
})

it("keeps a destination's --keep after a visit to another, and backups that were copied without marks", async () => {
  const site = await start()
  const usb = site.at("usb")
  Fs.mkdirSync(usb)
  await site.enable(site.disk, "--keep=90")
  await site.run("offsite run")
  const copied = site.backups()
  for (const name of copied) Fs.copyFileSync(`${site.disk}/${name}`, `${usb}/${name}`)
  expect(await site.run(`restore ${usb} ${site.passphrase}`, 1)).toContain(`ignoring ${copied[1]}`)
  await site.run("offsite disable")
  expect(await site.enable(usb)).not.toContain("warning")
  expect(site.backups(usb).slice(0, 2)).toEqual(copied)
  expect(await site.enable()).toContain("keeping 90")
})

it("prunes and restores what the previous release stored, before an upgrade and after a rollback", async () => {
  const site = await start("previous")
  await site.enable(site.disk, "--keep=2")
  await site.run("offsite run")
  await site.use("current")
  expect(await site.run(`restore ${site.disk} ${site.passphrase} --dry-run`)).not.toContain("warning")
  for (const release of ["current", "previous", "current"] as const) {
    await site.up(release)
    const [, newest] = site.backups()
    const restored = await site.run(`restore ${site.disk} ${site.passphrase} --dry-run`)
    expect(restored).not.toContain("warning")
    expect(restored).toContain(newest)
    // A restart holds earlier backups in case the machine is a clone, so this takes the next one by adopting them.
    await site.run("offsite enable --adopt")
    expect(site.backups()).toEqual([newest, expect.any(String)])
  }
})

it("restores a volume after a change of settings", async () => {
  const site = await start()
  await site.run(`backup ${site.at("b.tar")}`)
  await site.run("update shop --env LEVEL=debug")
  await site.call("/add/2")
  await site.run(`restore ${site.at("b.tar")} shop --overwrite-volumes`, 1)
  expect(await site.rows()).toEqual([1])
})

it("puts the newest intact backup's data under newer code", async () => {
  const site = await start()
  await site.enable()
  await site.call("/add/2")
  await site.run("offsite run")
  await site.deploy("v2")
  const [older, newest] = site.backups()
  Fs.truncateSync(`${site.disk}/${newest}`, 500)
  const restore = `restore ${site.disk} ${site.passphrase} shop --overwrite-volumes --keep-code`
  expect(await site.run(restore, 1)).toMatch(new RegExp(`--skip-damaged .*${older}`))
  expect(await site.rows()).toEqual([1, 2])
  expect(await site.run(`${restore} --skip-damaged`)).toContain(`skipping ${newest}`)
  expect([await site.call(""), await site.rows()]).toEqual(["v2", [1]])
})

it.each(["5s", "0"])("saves every file beside damaged databases, with --max-pause %s", async (pause) => {
  const site = await start()
  await site.run(`volume set shop --max-pause=${pause}`)
  CrashedDatabase.write(site.inVolume("header.db"))
  await site.enable()
  for (const damage of ["header", "truncated"] as const) CrashedDatabase.write(site.inVolume(`${damage}.db`), damage)
  const contents = () =>
    ["header.db", "header.db-wal", "truncated.db", "truncated.db-wal"].map((name) =>
      Fs.readFileSync(site.inVolume(name), "hex")
    )
  const damaged = contents()
  await site.call("/add/2")
  expect(await site.run("volume snapshot shop")).toContain("damaged SQLite database: data/header.db, data/truncated.db")
  expect(await site.run("offsite run", 1)).toContain("damaged SQLite database")
  expect(await site.run("volume list shop")).toContain("(2 damaged)")
  expect(await site.run("volume restore shop")).toContain("has a damaged database, so an older one was restored")
  expect(await site.rows()).toEqual([1])
  expect(await site.run("doctor", 1)).toMatch(/checks failed: backups$/m)
  const restore = `restore ${site.disk} ${site.passphrase} shop --overwrite-volumes`
  await site.run(`${restore} --allow-missing`)
  expect([await site.rows(), contents()]).toEqual([[1, 2], damaged])
  expect(await site.run(restore)).toContain("later backups lack part of it")
  expect(await site.rows()).toEqual([1])
})

it("still reports a damaged database after a restart", async () => {
  const site = await start()
  CrashedDatabase.write(site.inVolume("other.db"), "header")
  await site.run("volume snapshot shop")
  await site.up()
  await expect.poll(() => site.run("doctor", 1), { interval: 3000, timeout: 120_000 }).toContain("data/other.db")
})

it.runIf(Privileges.canMount())(
  "rescues a full share, and notices when it is missing behind a bind mount",
  async () => {
    await using site = await BackupSite.make({
      placeOf: () => ({ host: "127.0.0.1", command: ["unshare", "--mount"] })
    })
    await site.up()
    const inNode = (script: string): string =>
      execFileSync("nsenter", [
        "--mount",
        `--target=${site.cluster.node("n1").process.pid}`,
        "sh",
        "-ec",
        `cd "$0"; ${script}`,
        site.at(".")
      ], { encoding: "utf8" })
    inNode("mkdir host; mount -t tmpfs none host; mkdir host/share; mount -t tmpfs -o size=39m none host/share")
    inNode("mount --bind host/share disk")
    await site.deploy()
    Fs.writeFileSync(site.inVolume("large"), randomBytes(3 << 20))
    await site.enable()
    await site.run("offsite run")
    expect(await site.run("offsite run", 1)).toContain("nearly full")
    inNode("head -c 40M /dev/zero > disk/filler 2> /dev/null || true")
    expect(await site.run("offsite enable --keep=2", 1)).toContain("the backup failed")
    inNode("rm disk/filler")
    await site.run("offsite enable --keep=1")
    expect(inNode("ls disk").match(/\.backup$/gm)).toHaveLength(1)
    inNode("umount --lazy disk host/share; mount --bind host/share disk")
    expect(await site.run("offsite run", 1)).toContain("nothing is mounted at the source of the bind mount")
    expect(inNode("ls disk")).toBe("")
    // A rotated disk is empty too.
    inNode("umount --lazy disk; mount -t tmpfs none host/share; mount --bind host/share disk")
    await site.run("offsite run")
  }
)

it("reports a gap in the whole key-value store once", async () => {
  const site = await start()
  await site.run("update shop --kv=A=a --kv=B=b")
  for (const namespace of ["a", "b"]) await site.run(`kv put ${namespace} key value`)
  await site.enable()
  await site.run("offsite run")
  await Effect.runPromise(Effect.scoped(Effect.gen(function*() {
    const destination = yield* Folder.open(site.disk)
    const [newest = expect.fail()] = backupsIn(yield* destination.list)
    const salt = Fs.readFileSync(`${site.disk}/${newest.name}`).toString("hex", 9, 25)
    const cost = { N: 2 ** 17, maxmem: 256 << 20 }
    const key = scryptSync(Fs.readFileSync(site.at("passphrase")), Buffer.from(salt, "hex"), 32, cost).toString("hex")
    const passphrase = { salt, key }
    const whole = (yield* Marks.read(destination, newest, () => Effect.succeed(passphrase.key))) ?? expect.fail()
    const gaps = [{ kind: "namespace", name: "*", state: "unusable", problem: "the store is down" }] as const
    yield* destination.remove(`${newest.name}.verified`)
    yield* Marks.write(destination, newest.name, { passphrase, summary: { ...whole, namespaces: ["*"], gaps } })
  })))
  const restored = await site.run(`restore ${site.disk} ${site.passphrase} --dry-run`)
  expect(restored).toContain("2 namespaces")
  expect(restored.match(/the store is down/g)).toHaveLength(1)
  expect(await site.run("offsite list")).toContain("* (unusable namespace)")
})
