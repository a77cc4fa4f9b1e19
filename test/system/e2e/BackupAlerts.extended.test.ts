/** Follows real faults of backups and volumes to a real webhook. A warning must last ten minutes. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import { expect, it, onTestFinished } from "vitest"
import { Webhook } from "../../tools/Webhook.ts"
import { BackupSite } from "./BackupSite.ts"
import * as CrashedDatabase from "./CrashedDatabase.ts"

const start = async (): Promise<{ readonly site: BackupSite; readonly webhook: Webhook }> => {
  const site = await BackupSite.make()
  const webhook = await Webhook.start()
  onTestFinished(() => site.cluster.stop().finally(() => webhook.close()))
  await site.up()
  await site.deploy()
  await site.enable()
  await site.run("alerts webhook --format text", 0, webhook.url())
  await site.run("alerts warnings")
  return { site, webhook }
}

const followClone = async (): Promise<void> => {
  const { site, webhook } = await start()
  {
    await using clone = await site.clone()
    await clone.run("offsite run")
  }
  await site.run("offsite run")
  await webhook.announced("^WARNING backups: .*no backups are being deleted", 13)
  await site.run("offsite enable --adopt")
  await webhook.announced("^RECOVERED backups")
}

/** Opening a pipe blocks in the kernel, as a call to a share that has stopped responding does. */
const followHang = async (): Promise<void> => {
  const { site, webhook } = await start()
  const record = Fs.globSync(`${site.disk}/*.retention`)[0] ?? expect.fail()
  const mark = `${site.disk}/${site.backups()[0]}`
  Fs.rmSync(record)
  Fs.rmSync(`${mark}.verified`)
  execFileSync("mkfifo", [record, `${mark}.incomplete`])
  const stuck = ["run --json", "list", "list", "list", "list"].map((command) => site.run(`offsite ${command}`, 1))
  for (const output of await Promise.all(stuck)) expect(output).toContain("did not respond")
  await site.deploy("v2")
  await webhook.announced("^FAILED backups: .*did not respond for 60 seconds")
  for (const pipe of [record, `${mark}.incomplete`]) Fs.rmSync(pipe)
  await site.run("offsite run")
  await webhook.announced("^RECOVERED backups")
}

const followDamage = async (): Promise<void> => {
  const { site, webhook } = await start()
  CrashedDatabase.write(site.inVolume("other.db"), "header")
  await site.run("volume snapshot shop")
  await webhook.announced("^FAILED volumes: .*damaged SQLite database: data/other.db")
  await site.run("volume restore shop")
  await webhook.announced("^RECOVERED volumes")
}

it("announces a second writer, a hung destination and a damaged database, but not their look-alikes", async () => {
  const { site, webhook } = await start()
  // A restart changes the writer, and a crash leaves a log. The destination is a copy, with another cluster's backup.
  await site.up()
  CrashedDatabase.write(site.inVolume("other.db"))
  Fs.cpSync(site.disk, site.at("copy"), { recursive: true })
  Fs.writeFileSync(site.at("copy/shoal-2020-01-01T000000000Z-0123456789ab-01234567.backup"), "")
  await site.enable(site.at("copy"))
  await Promise.all([followClone(), followHang(), followDamage()])
  expect(webhook.lines.filter((line) => / backups|damaged/.test(line))).toEqual([])
})
