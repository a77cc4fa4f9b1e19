/** Backs up a SQLite app through a node that does not hold its volume, and restores it. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import * as Ledger from "./Ledger.ts"
import { adminHeaders, ended, LocalCluster, type Node, request, shoal } from "./LocalCluster.ts"

const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-volume-backup-"))
const file = Path.join(folder, "backup.tar")

let cluster: LocalCluster
let entry: Node

const run = async (args: ReadonlyArray<string>, code = 0) => {
  const result = await shoal(args, { env: { ...env, SHOAL_SERVER: entry.http } })
  expect(result.code, result.stderr).toBe(code)
  return result
}
const get = (path: string) => request(entry.http + path, { headers: { ...entry.headers } })
const add = async (id: number) => expect((await entry.call(`/function/ledger/add/${id}`)).status).toBe(200)
const lastBackup = async () => /^shoal_backup_last_timestamp_seconds.*/m.exec((await get("/metrics")).body)?.[0]
const findOwner = async (): Promise<string> => JSON.parse((await get("/system/volumes")).body)[0].node
const avoid = (owner: string) => entry = cluster.node(owner === "n1" ? "n2" : "n1")

const restore = async () => {
  await run(["remove", "ledger"])
  await run(["volume", "remove", "ledger"])
  const { stderr } = await run(["restore", file, "ledger"])
  return { stderr, ...JSON.parse((await entry.call("/function/ledger/state")).body) }
}

beforeAll(async () => {
  const headers = adminHeaders(env.SHOAL_KEY)
  cluster = await LocalCluster.start(2, { env, headers, args: ["--isolation=required"] })
  entry = cluster.node("n1")
  Project.write(Path.join(folder, "ledger"), Ledger.project("v1"))
  await run(["deploy", Path.join(folder, "ledger"), "--volume=data"])
  avoid(await findOwner())
})

afterAll(async () => {
  await cluster?.stop()
  await Leftovers.sweep(folder)
})

it("restores the rows that were written just before the backup", async () => {
  await add(1)
  await run(["backup", file])
  expect(await restore()).toMatchObject({ ids: [1], integrity: "ok" })
})

it("restores a stopped app as stopped", async () => {
  const stopped = Path.join(folder, "stopped.tar")
  for (const args of [["stop", "ledger"], ["backup", stopped], ["start", "ledger"], ["remove", "ledger"]]) {
    await run(args)
  }
  await run(["restore", stopped])
  expect((await entry.call("/function/ledger")).status).toBe(503)
  await run(["start", "ledger"])
})

it("fails if a snapshot does, or warns with --allow-missing, and records no success", async () => {
  const [time, previous] = [await lastBackup(), Fs.readFileSync(file)]
  expect(time).toBeDefined()
  await add(2)
  await run(["volume", "set", "ledger", "--max-size=1M"])
  await run(["run", "ledger", "--", "head -c 2M /dev/urandom > data/large"])
  const cause = expect.stringContaining("exceeds the snapshot limit")
  expect(await run(["backup", file], 1)).toMatchObject({ stderr: cause })
  expect((await run(["volume"])).stdout).toContain("(over the limit)")
  expect(previous.equals(Fs.readFileSync(file))).toBe(true)
  expect((await run(["restore", `${file}.incomplete`, "--dry-run"])).stderr).toEqual(cause)
  expect((await run(["restore", file, "--dry-run"])).stderr).toContain(`${file}.incomplete is newer`)
  expect(await get("/system/backup")).toMatchObject({ status: 503, body: cause })
  expect(await run(["backup", file, "--allow-missing"])).toMatchObject({ stderr: cause })
  expect(await lastBackup()).toBe(time)
  expect(await restore()).toEqual({ ids: [1], integrity: "ok", stderr: cause })
})

it("names the volume's node if that is down", async () => {
  const owner = cluster.node(await findOwner())
  avoid(owner.name)
  owner.kill("SIGTERM")
  await ended(owner)
  expect((await run(["backup", file], 1)).stderr).toContain(`${owner.name}, is not running`)
})
