/** Puts a volume through full disks, odd files, lost copies and a cloned node. The tests run in order. */
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { execFileSync } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type * as VolumeSchemas from "../../../src/platform/api/VolumeSchemas.ts"
import * as Project from "../../bundler/Project.ts"
import * as Privileges from "../../tools/Privileges.ts"
import * as Ledger from "./Ledger.ts"
import { adminHeaders, ended, LocalCluster, type Node, restartHost, shoal } from "./LocalCluster.ts"

const env = { SHOAL_KEY: randomBytes(32).toString("base64") }
const MiB = 2 ** 20

let cluster: LocalCluster
let entry: Node
const at = (...names: Array<string>) => Path.join(cluster.folder, ...names)
const writer = new Ledger.Writer(() => [`${entry.http}/function/ledger`])

const run = async (args: ReadonlyArray<string>, code = 0) => {
  const result = await shoal(args, { env: { ...env, SHOAL_SERVER: entry.http } })
  expect(result.code, result.stdout + result.stderr).toBe(code)
  return result.stdout + result.stderr
}
const sh = (command: string) => run(["run", "ledger", "--", command])
const describeVolume = () => entry.json<VolumeSchemas.Volume>("/system/volumes/ledger")

/** Each node has a small disk in a mount namespace of its own. */
const diskOf = ({ dataDir, process: { pid } }: Node) => `/proc/${pid}/root${dataDir}`
const freeOn = (node: Node) => ((_) => _.bavail * _.bsize)(Fs.statfsSync(diskOf(node)))
const fill = (node: Node, leftBytes: number) =>
  Fs.appendFileSync(`${diskOf(node)}/filler`, Buffer.alloc(freeOn(node) - leftBytes))
const empty = (node: Node) => Fs.rmSync(`${diskOf(node)}/filler`)
const mount = `mkdir -p "$0" && mount -t tmpfs -o size=200m,mode=700 tmpfs "$0" && exec "$@"`

describe.runIf(Privileges.canMount())("a volume", () => {
  beforeAll(async () => {
    const headers = adminHeaders(env.SHOAL_KEY)
    cluster = await LocalCluster.empty({
      env,
      headers,
      args: ["--isolation=required"],
      placeOf: (name) => ({
        host: restartHost,
        command: name === "n1" || name === "n4" ? ["env"] : ["unshare", "--mount", "sh", "-c", mount, at(name)]
      })
    })
    entry = await cluster.add("n1")
    await Promise.all([cluster.add("n2"), cluster.add("n3")])
    await cluster.settled(3)
    Project.write(at("ledger"), {
      ...Ledger.project("v1"),
      "package.json": JSON.stringify({ scripts: { start: "node server.js" }, dependencies: { answer: "1" } }),
      "node_modules/answer/package.json": JSON.stringify({ name: "answer", version: "1.0.0" }),
      "node_modules/answer/index.js": "module.exports = 42",
      "data/settings.mjs": "import answer from 'answer'; console.log(answer)"
    })
    const paths = ["data", "media", "~/.notes", "file:htpasswd"].map((path) => `--volume=${path}`)
    await run(["deploy", at("ledger"), ...paths])
    await run(["volume", "move", "ledger", "--to=n2"])
  })

  afterAll(async () => {
    await writer.stop()
    await cluster?.stop()
  })

  it("behaves like a directory of the app, and can keep its home and any file", async () => {
    await sh(`echo note > ~/.notes/a; echo ada > htpasswd; touch data/x; node -e 'fs.renameSync("data/x", "media/x")'`)
    expect(await sh("cat ~/.notes/a htpasswd media/x; node data/settings.mjs")).toContain("note\nada\n42\n")
  })

  it("is still backed up after the app has written beside its paths", async () => {
    await sh("echo 1 > data/../app.pid; ln -s /etc data/../link; mkdir data/../..%2Fodd; chmod 0 data/..")
    expect(await run(["volume", "snapshot", "ledger"])).toMatch(/wrote \.\.\/app\.pid, \.\.\/link outside/)
    expect((await describeVolume()).snapshots[0]).not.toHaveProperty("omitted")
    await run(["backup", at("strays.tar")])
    await run(["volume", "export", "ledger", at("strays-export.tar")])
    await sh("rm -r data/../app.pid data/../link data/../..%2Fodd")
  })

  it("keeps its other paths after the app has deleted the directory of one", async () => {
    await sh("echo new > data/latest; rm -r data/../media")
    expect(await sh("cat data/latest; ls -A media/")).toContain("new\n.shoal-deleted\n")
    const checkup = async () => JSON.stringify(await entry.json("/system/doctor"))
    await expect.poll(checkup).toContain("the directory of media was deleted")
    expect(await run(["volume", "snapshot", "ledger"])).toContain("the directory of media was deleted")
    await run(["volume", "export", "ledger", at("emptied-export.tar")])
    await run(["volume", "restore", "ledger"])
    expect(await run(["backup", at("emptied.tar"), "--allow-missing"])).toContain("could not be backed up")
    await sh("rm media/.shoal-deleted")
    await run(["volume", "snapshot", "ledger"])
    await expect.poll(checkup).not.toContain("the directory of media was deleted")
    expect(await run(["backup", at("accepted.tar")])).not.toContain("could not be backed up")
  })

  it("names the deployed files that it hides", async () => {
    Project.write(at("ledger"), { "data/migrations/2.sql": "select 1" })
    expect(await run(["deploy", at("ledger")])).toContain("the volume hides data/migrations/2.sql:")
  })

  it("can stop its app for a release command", async () => {
    await run(["volume", "set", "ledger", "--release=stop"])
    writer.start()
    await writer.verify()
    const isAlone = `a=$(cat data/app.db* | cksum); sleep 1; test "$a" = "$(cat data/app.db* | cksum)"`
    await run(["update", "ledger", `--release=${isAlone}`])
    expect(await writer.verify()).toEqual([])
  })

  it("leaves a reserve on its disk, and frees what a failed snapshot stored", async () => {
    const owner = cluster.node("n2")
    await sh(
      `head -c 30M /dev/urandom > media/large; echo odd > "$(printf 'media/caf\\351')"; chmod 0 media/caf*; sleep 2`
    )
    fill(owner, 45 * MiB)
    expect(await run(["volume", "snapshot", "ledger"], 1)).toContain("disk is nearly full")
    expect(freeOn(owner)).toBeGreaterThan(40 * MiB)
    expect(await writer.verify()).toEqual([])
  })

  it("is exported from a full disk, and moved off it", async () => {
    await writer.stop()
    fill(cluster.node("n2"), 0)
    await run(["volume", "export", "ledger", at("full.tar")])
    expect(execFileSync("tar", ["-xOf", at("full.tar"), "media/large", "media/caf%E9"], { maxBuffer: Infinity }))
      .toHaveLength(30 * MiB + 4)
    await run(["volume", "move", "ledger", "--to=n3"])
    writer.start()
    await writer.verify()
    expect(await sh("stat -c %a media/caf*; chmod 600 media/caf*; cat \"$(printf 'media/caf\\351')\"")).toContain(
      "0\nodd\n"
    )
  })

  it("keeps the paths that an import does not have", async () => {
    await writer.stop()
    await run([
      "deploy",
      at("ledger"),
      "--detach-volume=media",
      "--detach-volume=~/.notes",
      "--detach-volume=file:htpasswd"
    ])
    await run(["volume", "import", "ledger", at("ledger")])
    writer.acknowledged.length = 0
    await run(["update", "ledger", "--volume=media"])
    expect(await sh("wc -c media/large data/migrations/2.sql")).toContain(String(30 * MiB + 8))
  })

  it("is restored from the newest snapshot that a survivor has", async () => {
    const [peer, owner] = [cluster.node("n2"), cluster.node("n3")]
    empty(peer)
    await sh("echo copied > data/state")
    await run(["volume", "snapshot", "ledger"])
    expect((await describeVolume()).snapshots[0]).toMatchObject({ copies: ["n1", "n2", "n3"], isAtomic: true })
    // The peer may still be copying the earlier snapshots that it missed, until the filler leaves it too little room.
    fill(peer, 20 * MiB)
    const free = freeOn(peer)
    entry.kill("SIGTERM")
    await ended(entry)
    entry = peer
    await sh("echo uncopied > data/state")
    expect(await run(["volume", "snapshot", "ledger"])).toContain("a copy of the snapshot is missing")
    expect(freeOn(peer)).toBeGreaterThan(free - MiB)
    owner.kill("SIGKILL")
    await expect.poll(describeVolume, { interval: 500 }).toMatchObject({ isAvailable: false })
    empty(peer)
    await cluster.add("n4")
    await run(["backup", at("backup.tar"), "--allow-missing"])
    expect(await run(["volume", "restore", "ledger", "--to=n4"])).toContain("an older one was restored")
    expect(await sh("cat data/state")).toMatch(/^copied/)
  })

  it("is not taken over by a copy of its node, and is saved when that node stops", async () => {
    const original = cluster.node("n4")
    execFileSync("cp", ["-a", original.dataDir, at("clone")])
    // On another machine, the process that the lock names would not exist.
    for (const name of Fs.globSync(".lock*", { cwd: at("clone") })) Fs.rmSync(at("clone", name))
    const args = ["up", "--name=n4", `--data-dir=${at("clone")}`, `--join=${entry.gossip}`]
      .concat(["bind", "http", "rpc", "data"].map((listener) => `--${listener}=127.0.0.1:0`))
    expect(await run(args, 1)).toContain("is taken by a live member")
    await sh("echo latest > data/state")
    original.kill("SIGTERM")
    await ended(original)
    expect(await run(args, 1)).toContain("is a copy of that of n4")
    await run(["volume", "restore", "ledger"])
    expect(await sh("cat data/state")).toContain("latest")
  })
})
