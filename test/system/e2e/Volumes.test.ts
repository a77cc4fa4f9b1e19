/** Follows one SQLite app through the life of an isolated cluster, while clients keep writing. The tests run in order. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import type * as VolumeSchemas from "../../../src/platform/api/VolumeSchemas.ts"
import * as Project from "../../bundler/Project.ts"
import * as Leftovers from "../../tools/Leftovers.ts"
import * as Ledger from "./Ledger.ts"
import { adminHeaders, ended, LocalCluster, type Node, request, restartHost, shoal, waitUntil } from "./LocalCluster.ts"
import * as Package from "./UpgradePackage.ts"

const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
const folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-volumes-"))
const releases = Path.join(folder, "releases")
const quick = ["--release-hold=200ms", "--release-calls=0", "--release-shares=50%"]

let cluster: LocalCluster
/** The nodes that receive calls and commands. */
let entries: ReadonlyArray<Node> = []
const writer = new Ledger.Writer(() => entries.map(({ http }) => `${http}/function/ledger`))

const attempt = (args: ReadonlyArray<string>, options: Parameters<typeof shoal>[1] = {}) =>
  shoal(args, { ...options, env: { SHOAL_SERVER: entries[0]?.http ?? "", ...options.env ?? env } })

const run = async (...args: ReadonlyArray<string>): Promise<string> => {
  const { code, stderr, stdout } = await attempt(args)
  expect(code, `shoal ${args.join(" ")}: ${stdout}${stderr}`).toBe(0)
  return stdout.trim()
}

const expectRefusal = async (args: ReadonlyArray<string>, message: string, options?: Parameters<typeof shoal>[1]) => {
  const { code, stderr } = await attempt(args, options)
  expect(stderr).toContain(message)
  expect(code).not.toBe(0)
}

const write = (name: string, files: Record<string, string>): string => {
  Project.write(Path.join(folder, name), files)
  return Path.join(folder, name)
}

const call = (path: string) => request(`${entries[0]?.http}/function/${path}`)
const describeVolume = async (): Promise<VolumeSchemas.Volume> =>
  JSON.parse(await run("volume", "list", "ledger", "--json"))

/** Stops sending calls to a node, and then stops the node. */
const stop = async (node: Node, signal: NodeJS.Signals): Promise<void> => {
  await writer.stop()
  entries = entries.filter((each) => each !== node)
  writer.start()
  node.kill(signal)
  await ended(node)
}

beforeAll(async () => {
  Fs.mkdirSync(releases)
  cluster = await LocalCluster.start(3, {
    env,
    headers: adminHeaders(env.SHOAL_KEY),
    entry: await Package.install(folder, "1.0.0"),
    host: restartHost,
    realFailover: true,
    args: ["--isolation=required", `--releases=${releases}`, "--infrastructure=processes", ...quick]
  })
  entries = cluster.alive
})

afterAll(async () => {
  await writer.stop()
  await cluster?.stop()
  for (const each of [cluster?.folder ?? folder, folder]) await Leftovers.sweep(each)
})

describe("an app without a volume", () => {
  it("is told which flag would keep its database, before it loses any", async () => {
    const { stderr } = await attempt(["deploy", write("ledger", Ledger.project("v0")), "--release=echo 1 > first.db"])
    expect(stderr).toMatch(/warning: the command wrote to first\.db.*--volume first\.db/)
    expect(stderr).toMatch(/it keeps a database in data\/.*--volume data`/)
    await run("deploy", write("ledger", { "function.json": `{ "disposable": ["data"] }` }), "--min-instances=0")
  })

  it("is told about a JSON store, which a volume keeps although each save replaces the file", async () => {
    const project = write("counter", {
      "package.json": JSON.stringify({ scripts: { start: "node server.js" } }),
      "db.json": "10",
      "notes.bin": "",
      "server.js": `const fs = require("node:fs")
      fs.writeFileSync("built.txt", "not data")
      require("node:http").createServer((request, response) => {
        fs.writeFileSync(".~db.json", String(Number(fs.readFileSync("db.json")) + 1))
        fs.renameSync(".~db.json", "db.json")
        response.end(fs.readFileSync("db.json"))
      }).listen(process.env.PORT)`
    })
    expect((await attempt(["deploy", project, "--dry-run"])).stderr).toContain("--volume db.json")
    await expectRefusal(["deploy", project, "--volume=notes.bin", "--volume=db.json"], "be declared as file:notes.bin")
    await run("deploy", project, "--volume=db.json")
    expect([(await call("counter")).body, (await call("counter")).body]).toEqual(["11", "12"])
    await expect.poll(() => run("run", "counter", "--", "cat db.json")).toBe("12")
    expect((await attempt(["deploy", project, "--env=A=1"])).stderr).not.toMatch(/--volume db\.json|built\.txt/)
    expect((await call("counter")).body).toBe("13")
    await run("remove", "counter")
    await run("volume", "remove", "counter")
  })

  it("cannot have a volume if it is a single module", async () => {
    const options = { runtime: "process", volumes: ["data"] }
    const { body, status } = await request(`${entries[0]?.http}/system/functions`, {
      method: "POST",
      headers: { ...entries[0]?.headers, "content-type": "application/json" },
      body: JSON.stringify({ service: "single", bundle: btoa("export default () => 1"), options })
    })
    expect([status, body]).toEqual([400, expect.stringContaining("no directory for a volume")])
  })

  it.each(["../shared", "/etc", ".", "data/../.."])(
    "cannot use %s as a volume",
    (path) => expectRefusal(["update", "ledger", `--volume=${path}`], "expected a relative path")
  )
})

describe("an app with a volume", () => {
  it("starts with the project's files, and serves calls from every node", async () => {
    await run("update", "ledger", "--volume=data", "--idle=2s")
    expect(await run("run", "ledger", "--", "cat data/seed.txt")).toBe("from the project")
    writer.start()
    expect(await writer.verify()).toEqual([])
    await expectRefusal(["rollback", "ledger"], "would run without the volume for data")
  })

  it("keeps its rows through deploys without the flag, a rollback and a restart", async () => {
    await run("deploy", write("ledger", Ledger.project("v1")), "--idle=2s")
    await run("deploy", write("ledger", Ledger.project("v2")), "--release=echo migrated > data/release.txt")
    expect(await call("ledger")).toMatchObject({ body: "v2" })
    expect((await describeVolume()).snapshots.map(({ reason }) => reason)).toContain("release")
    await run("rollback", "ledger")
    await run("restart", "ledger")
    expect(await call("ledger")).toMatchObject({ body: "v1" })
    expect(await run("run", "ledger", "--", "cat data/release.txt")).toBe("migrated")
    expect(await writer.verify()).toEqual([])
  })

  it("keeps serving when a new version fails to start", async () => {
    const broken = { ...Ledger.project("v3"), "server.js": "throw new Error('broken')" }
    await expectRefusal(["deploy", write("ledger", broken)], "broken")
    expect(await writer.verify()).toEqual([])
  })

  it("keeps its rows while it is idle", async () => {
    await writer.stop()
    const countRoutes = async () => (await Promise.all(entries.map((_) => cluster.status(_)))).map((_) => _.routes)
    await expect.poll(countRoutes, { interval: 500 }).toEqual([0, 0, 0])
    writer.start()
    expect(await writer.verify()).toEqual([])
  })

  it("says why it is unavailable while its node is down, and returns with that node", async () => {
    const owner = cluster.node((await describeVolume()).node)
    await stop(owner, "SIGKILL")
    await expect.poll(() => call("ledger")).toMatchObject({ status: 503, body: expect.stringContaining(owner.name) })
    await expectRefusal(["deploy", write("ledger", Ledger.project("v4"))], `is on ${owner.name}, which is not running`)
    entries = [...entries, await cluster.again(owner)]
    await cluster.settled(3)
    await writer.verify()
  })

  it("moves to new machines without failing a call", async () => {
    const old = entries
    const added = await Promise.all(["n4", "n5", "n6"].map((name) => cluster.add(name)))
    await cluster.settled(6)
    entries = [...added, ...old]
    await writer.verify()
    expect(await run("volume", "move", "ledger", "--to=n4")).toBe("the volume of ledger is on n4")
    for (const node of old) await stop(node, "SIGTERM")
    expect(await writer.verify()).toEqual([])
  })

  it("is restored from a snapshot after its node is destroyed, and sets the old copy aside if that returns", async () => {
    const saved = new Set(writer.acknowledged)
    await run("volume", "snapshot", "ledger")
    const owner = cluster.node("n4")
    await stop(owner, "SIGKILL")
    await writer.stop()
    await expect.poll(() => entries[0]?.json("/system/volumes/ledger"), { interval: 250 }).toMatchObject({
      isAvailable: false
    })
    expect(await run("volume", "restore", "ledger", "--to=n5")).toMatch(/on n5 from snapshot .* ago/)
    const restored = await writer.read()
    expect(saved.difference(restored).size).toBe(0)
    writer.acknowledged.splice(0, Infinity, ...restored)
    writer.start()
    entries = [...entries, await cluster.again(owner)]
    await expect.poll(async () => (await entries[0]?.call("/system/doctor"))?.body, { interval: 1000 }).toContain(
      "was set aside"
    )
    await writer.verify()
  })

  it("is out of reach of another function's token", async () => {
    const options = { env: { SHOAL_TOKEN: await run("token", "create", "ci", "--function=other") } }
    expect((await attempt(["volume", "list", "--json"], options)).stdout.trim()).toBe("[]")
    for (const args of [["snapshot"], ["restore"], ["move"], ["remove"], ["export", Path.join(folder, "stolen.tar")]]) {
      await expectRefusal(["volume", ...args.toSpliced(1, 0, "ledger")], "token", options)
    }
  })

  it("exports links as links, and imports what it exported", async () => {
    const file = Path.join(folder, "ledger.tar")
    await run("run", "ledger", "--", `ln -s ${cluster.node("n5").dataDir} data/link`)
    await writer.stop()
    await run("volume", "export", "ledger", file)
    const names = execFileSync("tar", ["-tf", file], { encoding: "utf8" }).trim().split("\n")
    expect(names).toEqual(["data/", "data/app.db", "data/link", "data/release.txt", "data/seed.txt"])
    await call("ledger/add/1000000")
    await run("volume", "import", "ledger", file)
    expect(await writer.read()).not.toContain(1_000_000)
    await expectRefusal(["volume", "import", "ledger", write("empty", { "other.txt": "" })], "does not have data")
    writer.start()
    await writer.verify()
  })

  it("survives the removal of its function, and is part of a backup", async () => {
    const file = Path.join(folder, "backup.tar")
    await writer.stop()
    await expectRefusal(["volume", "remove", "ledger"], "uses its volume")
    await run("backup", file)
    await run("remove", "ledger")
    expect(await run("volume")).toContain("data (detached)")
    await run("volume", "remove", "ledger")
    await run("restore", file, "ledger")
    await expect.poll(() => Promise.all(entries.map(async (_) => (await _.call("/function/ledger")).status)))
      .toEqual([200, 200, 200])
    writer.start()
    expect(await writer.verify()).toEqual([])
  })

  it("keeps its rows through an upgrade of the cluster", async () => {
    await Package.pack(releases, "1.1.0")
    await waitUntil("the upgrade", async () => {
      const { body } = await request(`${entries[0]?.http}/system/release`, { headers: { ...entries[0]?.headers } })
      return JSON.parse(body).running === "1.1.0" && JSON.parse(body).release?.phase === "over"
    })
    expect(await writer.verify()).toEqual([])
  })
})
