/** The decisions around off-site backups, with two clusters that share a directory. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import * as Privileges from "../../tools/Privileges.ts"
import * as Ledger from "./Ledger.ts"
import { adminHeaders, LocalCluster, shoal } from "./LocalCluster.ts"

const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-offsite-plan-"))
const at = (name: string) => Path.join(folder, name)
const disk = at("disk")
const passphrase = `--passphrase-file=${at("passphrase")}`
const clusters: Array<LocalCluster> = []

const start = async (command: Privileges.CommandLine = ["env"]) => {
  const headers = adminHeaders(env.SHOAL_KEY)
  const cluster = await LocalCluster.start(1, {
    env,
    headers,
    args: ["--isolation=required"],
    placeOf: () => ({ host: "127.0.0.1", command })
  })
  clusters.push(cluster)
  const node = cluster.node("n1")
  const run = async (args: ReadonlyArray<string>, code = 0) => {
    const result = await shoal(args, { env: { ...env, SHOAL_SERVER: node.http } })
    expect(result.code, result.stdout + result.stderr).toBe(code)
    return result.stdout + result.stderr
  }
  return {
    run,
    pid: node.process.pid,
    json: async (...args: ReadonlyArray<string>) => JSON.parse(await run([...args, "--json"])),
    deploy: (name: string, label = "v1") => {
      Project.write(at(name), Ledger.project(label))
      return run(["deploy", at(name), "--volume=data"])
    },
    add: async (name: string, id: number) => expect((await node.call(`/function/${name}/add/${id}`)).status).toBe(200),
    rows: async (name: string) => {
      const { body, status } = await node.call(`/function/${name}/state`)
      expect(status, body + node.stderr).toBe(200)
      return JSON.parse(body).ids
    },
    label: async (name: string) => (await node.call(`/function/${name}`)).body
  }
}

const backups = () => Fs.readdirSync(disk).filter((name) => name.endsWith(".backup")).sort()

let production: Awaited<ReturnType<typeof start>>

beforeAll(async () => {
  Project.write(folder, { passphrase: "correct horse battery", mistyped: "correct horse batery" })
  Fs.mkdirSync(disk)
  production = await start()
  for (const name of ["shop", "blog"]) {
    await production.deploy(name)
    await production.add(name, 1)
  }
})

afterAll(async () => {
  await Promise.all(clusters.map((cluster) => cluster.stop()))
  await Leftovers.sweep(folder)
})

it("keeps omitted settings, also after they were disabled, and shows what a change would delete", async () => {
  const { json, run } = production
  await run(["offsite", "enable", disk, passphrase, "--keep=90", "--schedule=0 0 1 1 *"])
  expect(await run(["offsite", "enable", disk, passphrase, "--schedule=0 0 2 1 *"])).not.toContain("warning")
  await run(["offsite", "disable"])
  await run(["offsite", "enable", disk, passphrase])
  expect((await json("offsite")).plan).toMatchObject({ keep: 90, schedule: "0 0 2 1 *" })
  const before = backups()
  expect((await json("offsite", "enable", "--keep=2", "--dry-run")).expired).toEqual([before[1], before[0]])
  expect(backups()).toEqual(before)
  expect(await run(["offsite", "enable", "--keep=3"])).toMatch(/keep +3 \(was 90\)\n[^]*deletes 1 of 3 backups/)
  expect(backups().slice(0, 2)).toEqual(before.slice(1))
})

it("points out a changed passphrase, also after backups were disabled", async () => {
  const change = ["offsite", "enable", disk, `--passphrase-file=${at("mistyped")}`, "--dry-run"]
  expect(await production.run(change)).toContain("the passphrase is not the previous one")
  await production.run(["offsite", "disable"])
  expect(await production.run(change)).toContain("the passphrase is not the previous one")
  await production.run(["offsite", "enable", disk, passphrase])
})

it("only warns after a script has moved the backups away", async () => {
  Fs.renameSync(disk, at("archive"))
  Fs.mkdirSync(disk)
  expect(await production.run(["offsite", "run"])).toContain("this cluster's backups are gone")
  expect(await production.run(["offsite", "run"])).not.toContain("warning")
})

it.runIf(Privileges.canMount())("writes nothing to a mount point without its disk", async () => {
  const share = at("share")
  Fs.mkdirSync(share)
  const mount = `mount -t tmpfs -o size=200m tmpfs "$0" && exec "$@"`
  const { deploy, pid, run } = await start(["unshare", "--mount", "sh", "-c", mount, share])
  await deploy("shop")
  await run(["offsite", "enable", share, passphrase])
  execFileSync("nsenter", ["--mount", `--target=${pid}`, "umount", "--lazy", share])
  for (const args of [["run"], ["enable", "--keep=3"], ["enable", `${share}/.`, passphrase], ["list"]]) {
    expect(await run(["offsite", ...args], 1)).toContain(`nothing is mounted at ${share}`)
  }
  expect(await run(["doctor"], 1)).toContain("nothing is mounted")
  expect(Fs.readdirSync(share)).toEqual([])
  await run(["offsite", "disable"])
  await run(["offsite", "enable", share, passphrase])
})

it("restores each volume from its newest copy while another is over its limit", async () => {
  const { add, json, rows, run } = production
  await run(["volume", "set", "blog", "--max-size=1M"])
  await run(["run", "blog", "--", "head -c 2M /dev/urandom > data/large"])
  await add("shop", 2)
  expect(await run(["offsite", "run"], 1)).toContain("is incomplete")
  expect(await run(["offsite", "list"])).toMatch(/\(this one\) +incomplete +blog \(stale volume\)/)
  expect((await json("offsite", "list", disk, passphrase))[0].gaps).toMatchObject([{ name: "blog", state: "stale" }])
  await add("shop", 3)
  await run(["restore", disk, passphrase, "shop", "--overwrite-volumes"])
  expect(await rows("shop")).toEqual([1, 2])
})

it("fails with a former passphrase, even if the newest backup is incomplete", async () => {
  const { run } = production
  const [oldest] = backups()
  const copy = at("rekeyed")
  Fs.cpSync(disk, copy, { recursive: true })
  const mistyped = `--passphrase-file=${at("mistyped")}`
  Fs.mkdirSync(at("other"))
  await run(["offsite", "enable", at("other"), mistyped], 1)
  await run(["offsite", "enable", disk, passphrase], 1)
  Fs.cpSync(at("other"), copy, { recursive: true })
  expect(await run(["restore", copy, passphrase, "shop", "--dry-run"], 1)).toContain("incorrect passphrase")
  for (const name of Fs.readdirSync(copy)) {
    if (name.endsWith(".backup") && name !== oldest) Fs.rmSync(Path.join(copy, name))
  }
  expect(await run(["restore", copy, passphrase, "shop", "--dry-run"])).toMatch(/the newest backup, \S+, is gone/)
})

it("restores in the same way with the empty marks of 0.6.0", async () => {
  const old = at("old")
  Fs.cpSync(disk, old, { recursive: true })
  for (const name of Fs.readdirSync(old)) if (!name.endsWith(".backup")) Fs.truncateSync(Path.join(old, name))
  await production.add("shop", 3)
  await production.run(["restore", old, passphrase, "shop", "--overwrite-volumes"])
  expect(await production.rows("shop")).toEqual([1, 2])
})

it("leaves the volume of a function in conflict alone", async () => {
  const { add, deploy, label, rows, run } = production
  await deploy("shop", "v2")
  await add("shop", 4)
  expect(await run(["restore", disk, passphrase, "shop", "--overwrite-volumes"], 1)).toContain("did not restore shop")
  expect([await label("shop"), await rows("shop")]).toEqual(["v2", [1, 2, 4]])
})

it("puts old data under newer code as the manual says", async () => {
  const { add, label, rows, run } = production
  const live = /^([0-9a-f]{12}).*\blive\b/m.exec(await run(["versions", "shop"]))?.[1]
  await run(["restore", disk, passphrase, "shop", "--overwrite", "--overwrite-volumes"])
  await run(["rollback", "shop", `--to=${live}`])
  expect([await label("shop"), await rows("shop")]).toEqual(["v2", [1, 2]])
  await add("shop", 4)
})

it("finds a function that was removed before the newest backup", async () => {
  const { label, rows, run } = production
  await run(["remove", "blog"])
  await run(["volume", "remove", "blog"])
  await run(["offsite", "run"])
  await run(["restore", disk, passphrase, "blog"])
  expect([await label("blog"), await rows("blog")]).toEqual(["v1", [1]])
})

it("restores a cluster's own backups unless told otherwise, and the newest into an empty cluster", async () => {
  const staging = await start()
  await staging.deploy("shop", "v2")
  await staging.add("shop", 99)
  await staging.run(["offsite", "enable", disk, passphrase])
  const { clusterId } = await staging.json("offsite")
  const restore = ["restore", disk, passphrase, "shop", "--overwrite-volumes"]
  await production.add("shop", 5)
  expect(await production.run(restore)).toMatch(new RegExp(`own backups.*${clusterId}`))
  expect(await production.rows("shop")).toEqual([1, 2, 4])
  expect(await production.run([...restore, "--from-cluster=0"], 1)).toContain(clusterId)
  await production.run([...restore, `--from-cluster=${clusterId}`])
  expect(await production.rows("shop")).toEqual([99])
  const { clusterId: own } = await production.json("offsite")
  const hidden = Fs.readdirSync(disk).filter((name) => name.includes(own))
  for (const name of hidden) Fs.renameSync(Path.join(disk, name), at(name))
  await production.run(["offsite", "disable"])
  expect(await production.run(restore, 1)).toContain("this cluster's own backups are gone")
  for (const name of hidden) Fs.renameSync(at(name), Path.join(disk, name))
  const empty = await start()
  expect(await empty.run(["restore", disk, passphrase])).toContain((await production.json("offsite")).clusterId)
  expect(await empty.rows("shop")).toEqual([99])
})
