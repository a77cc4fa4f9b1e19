/** Backs a cluster up to a real S3 server, destroys it, and rebuilds it from the bucket. The tests run in order. */
import { afterAll, beforeAll, expect, it } from "@effect/vitest"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Project from "../../bundler/Project.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import * as Ledger from "./Ledger.ts"
import { adminHeaders, LocalCluster, shoal } from "./LocalCluster.ts"
import * as S3Server from "./S3Server.ts"

const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-offsite-"))
const at = (name: string) => Path.join(folder, name)
const url = "s3://backups/shop"
const passphrase = `--passphrase-file=${at("passphrase")}`
const foreign = "shop/shoal-2020-01-01T000000000Z-0123456789ab-01234567.backup"

let s3: Awaited<ReturnType<typeof S3Server.start>>
let cluster: LocalCluster
let key = ""
const writer = new Ledger.Writer(() => cluster.alive.map(({ http }) => `${http}/function/ledger`))

const run = async (args: ReadonlyArray<string>, code = 0, { env = {}, input = "" } = {}) => {
  const result = await shoal(args, {
    input,
    env: {
      SHOAL_KEY: key,
      SHOAL_SERVER: cluster.alive[0]?.http ?? "",
      AWS_ENDPOINT_URL: s3.endpoint,
      AWS_ACCESS_KEY_ID: S3Server.credentials.accessKeyId,
      AWS_SECRET_ACCESS_KEY: S3Server.credentials.secretAccessKey,
      AWS_SESSION_TOKEN: "",
      ...env
    }
  })
  expect(result.code, result.stdout + result.stderr).toBe(code)
  return result.stdout + result.stderr
}

const startCluster = async (size: number) => {
  const env = { SHOAL_KEY: key = randomBytes(32).toString("base64") }
  const headers = adminHeaders(env.SHOAL_KEY)
  cluster = await LocalCluster.start(size, { env, headers, args: ["--isolation=required"] })
}

const backups = async () =>
  (await s3.find("?list-type=2")).filter((name) => name.endsWith(".backup") && name !== foreign)

beforeAll(async () => {
  Project.write(folder, { passphrase: "\ufeffcorrect horse battery\r\n", wrong: "incorrect horse battery" })
  s3 = await S3Server.start(at("s3"), "backups", "minio")
  for (const name of [foreign, `${foreign}.verified`]) await s3.send("PUT", `/${name}`, "")
  await startCluster(2)
  Project.write(at("ledger"), Ledger.project("v1"))
  await run(["secret", "set", "TOKEN"], 0, { input: "very secret" })
  await run(["deploy", at("ledger"), "--volume=data", "--secret=TOKEN"])
  await run(["run", "ledger", "--", "head -c 40M /dev/urandom > data/large"])
  await run(["volume", "set", "ledger", "--interval=5m"])
  writer.start()
})

afterAll(async () => {
  await writer.stop()
  await Promise.all([cluster?.stop(), s3?.stop()])
  await Leftovers.sweep(folder)
})

it("rejects a destination that does not work", async () => {
  const env = { AWS_SECRET_ACCESS_KEY: "wrong" }
  expect(await run(["offsite", "enable", url, passphrase], 1, { env })).toContain("check AWS_SECRET_ACCESS_KEY")
  expect(await run(["offsite", "enable", "s3://absent", passphrase], 1)).toContain("create the bucket")
  expect(await run(["offsite", "enable", at("absent"), passphrase], 1)).toContain("does not exist")
  expect(await run(["offsite", "enable", url, passphrase, "--schedule=daily at 3"], 1)).toContain("cron")
  expect(await run(["offsite"])).toContain("are off")
})

it("keeps the newest backups, encrypted, and leaves another cluster's alone", async () => {
  await run(["offsite", "enable", url, passphrase, "--keep=2", "--schedule=0 0 1 1 *"])
  const [first] = await backups()
  for (let round = 0; round < 2; round++) await run(["offsite", "run"])
  const kept = await backups()
  expect([kept.length, kept.includes(first ?? "")]).toEqual([2, false])
  expect(await s3.find("?list-type=2")).toContain(foreign)
  expect(await (await s3.send("GET", `/${kept[0]}`)).text()).not.toContain("ledger")
  expect(await run(["doctor"])).toMatch(/the last good backup is \dm old/)
})

it("deletes nothing and keeps serving if the bucket fails in the middle of an upload", async () => {
  const before = await s3.find("?list-type=2")
  s3.state.isFailing = ({ url = "" }) => url.includes("partNumber=2")
  expect(await run(["offsite", "run"], 1)).toContain("QuotaExceeded")
  s3.state.isFailing = undefined
  expect([await s3.find("?list-type=2"), await s3.find("?uploads")]).toEqual([before, []])
  expect(await run(["doctor"], 1)).toContain("the last attempt failed")
  expect(await writer.verify()).toEqual([])
})

it("reports an emptied bucket once, and keeps the stored credentials", async () => {
  for (const name of await backups()) {
    for (const suffix of ["", ".verified"]) await s3.send("DELETE", `/${name}${suffix}`)
  }
  expect(await run(["offsite", "run"])).toContain("backups are gone")
  expect(await run(["doctor"])).toContain("backups are gone")
  await run(["offsite", "enable", "--keep=3"], 0, { env: { AWS_SECRET_ACCESS_KEY: "of another account" } })
  expect(await backups()).toHaveLength(2)
})

it("follows its schedule, in a directory too", async () => {
  Fs.mkdirSync(at("disk"))
  await run(["offsite", "enable", at("disk"), passphrase, "--schedule=*/5 * * * * *"])
  const count = () => Fs.readdirSync(at("disk")).filter((name) => name.endsWith(".verified")).length
  await expect.poll(count, { interval: 500 }).toBeGreaterThan(1)
  await run(["offsite", "disable"])
  expect(await run(["restore", at("disk"), passphrase, "--dry-run"])).toContain("unchanged")
})

it("rebuilds the cluster from the bucket and the passphrase, with every acknowledged row", async () => {
  const acknowledged = new Set(writer.acknowledged)
  await run(["offsite", "enable", url, passphrase, "--keep=2", "--schedule=0 0 1 1 *"])
  await writer.stop()
  for (const { stderr } of cluster.nodes) expect(stderr).not.toContain(S3Server.credentials.secretAccessKey)
  await cluster.stop()
  await startCluster(1)
  expect(await run(["restore", url], 1)).toContain("pass --passphrase-file")
  expect(await run(["restore", url, `--passphrase-file=${at("wrong")}`], 1)).toContain("incorrect passphrase")
  await run(["restore", url, passphrase])
  expect([acknowledged.size > 100, [...acknowledged.difference(await writer.read())]]).toEqual([true, []])
  expect(await run(["run", "ledger", "--", "test \"$TOKEN\" = 'very secret' && wc -c data/large"])).toContain(
    "41943040"
  )
  expect(await run(["volume", "set", "ledger"])).toMatch(/interval +5m/)
})

it("names the backup before a truncated one, which can replace a volume", async () => {
  const [older = "", newest] = await backups()
  await s3.send("PUT", `/${newest}`, (await (await s3.send("GET", `/${newest}`)).bytes()).slice(0, 5_000_000))
  expect(await run(["restore", url, passphrase], 1)).toMatch(new RegExp(`is truncated[^]*${older}`))
  const { size } = await writer.read()
  await run(["restore", `s3://backups/${older}`, passphrase, "--overwrite-volumes"])
  expect((await writer.read()).size).toBeLessThan(size)
})
