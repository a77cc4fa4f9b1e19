import * as Effect from "effect/Effect"
import { execFileSync } from "node:child_process"
import { hash } from "node:crypto"
import * as Fs from "node:fs"
import * as Net from "node:net"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest"
import * as Connection from "../../../src/cli/client/Connection.ts"
import * as KeyToken from "../../../src/cli/client/KeyToken.ts"
import { doctor } from "../../../src/cli/commands/Doctor.ts"
import * as Inspect from "../../../src/cli/commands/Inspect.ts"
import { add } from "../../../src/cli/commands/MachineAdd.ts"
import { remove } from "../../../src/cli/commands/MachineRemove.ts"
import { set, unset as unsetting } from "../../../src/cli/commands/MachineSet.ts"
import { upgrade } from "../../../src/cli/commands/MachineUpgrade.ts"
import { toJson } from "../../../src/cli/Failure.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as Floor from "../../../src/library/cluster/state/Floor.ts"
import * as ClusterKey from "../../../src/library/membership/ClusterKey.ts"
import { answering } from "../fixtures/Answering.ts"
import * as KvPair from "../fixtures/KvPair.ts"
import * as Sessions from "../fixtures/Sessions.ts"
import * as FakeMachines from "../machine/FakeMachines.ts"

const { key, running, survey } = FakeMachines
const token = `shoal_${"t".repeat(43)}`
const archive = `node-${process.version}-linux-x64.tar.gz`
const sums = `${hash("sha256", "node")}  ${archive}\n`
const member = (id: string, address: string, release = "0.12.0") => ({
  id,
  address,
  release,
  status: "alive",
  metadata: null,
  incarnation: 0,
  startedAt: 0
})

const notFound = { component: "admin", reason: "not-found", callId: "", retryable: false }

const fingerprint = (text: string) =>
  Effect.runPromise(Effect.flatMap(Effect.fromResult(ClusterKey.parse(text)), KeyToken.fingerprint))
const listed = (name: string, more = {}) => ({
  name,
  destination: `root@${name}`,
  http: "127.0.0.1:8080",
  address: "10.0.0.1:7946",
  ...more
})

let folder = ""
let machine: ReturnType<typeof FakeMachines.install>
let served: Record<string, unknown> = {}
const node = answering(({ url }) => {
  const body = served[url]
  return { status: body === undefined ? 404 : 200, body: typeof body === "function" ? body() : body ?? notFound }
})
const port = () => new URL(node.url).port
const put = (path: string, text: string | Uint8Array) => {
  Fs.mkdirSync(Path.dirname(Path.join(folder, path)), { recursive: true })
  Fs.writeFileSync(Path.join(folder, path), text)
}
const release = (path: string, version: string) => {
  put(`${path}/package.json`, JSON.stringify({ version, bin: { shoal: "./cli/shoal.js" } }))
  for (const name of ["shoal", "main"]) put(`${path}/cli/${name}.js`, "")
}
const saved = () => JSON.parse(Fs.readFileSync(Path.join(folder, "shoal/contexts.json"), "utf8")).contexts[0]
const logIn = (...names: Array<string>) => {
  const machines = names.map((name) => ({ name, destination: `root@${name}`, http: "127.0.0.1:8080" }))
  const contexts = [{ name: "default", server: `ssh://root@${names[0]}`, token, machines }]
  put("shoal/contexts.json", JSON.stringify({ current: "default", contexts }))
}

beforeEach(() => {
  folder = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-machines-"))
  machine = FakeMachines.install(folder)
  vi.stubEnv("PATH", `${folder}/bin:${process.env.PATH}`)
  release("cli", "0.12.0")
  served = {
    "/readyz": {},
    "/system/machines": [],
    "/system/volumes": [],
    "/system/baseline": { started: [], served: [], outcomes: [] },
    "/system/baseline/verify": [],
    "/system/members": [member("web", "10.0.0.1:7946")],
    [`/${process.version}/SHASUMS256.txt`]: sums,
    [`/${process.version}/${archive}`]: "node"
  }
})
afterEach(() => {
  vi.unstubAllEnvs()
  Fs.rmSync(folder, { recursive: true })
})

/** Runs a command, and returns its JSON output or error along with stderr. */
const run = async (command: Effect.Effect<void, Parameters<typeof toJson>[0], Session>, isJson = true) => {
  const { printed, session } = Sessions.make()
  const env = { XDG_CONFIG_HOME: folder, SHOAL_NODE_MIRROR: node.url }
  const entry = Path.join(folder, "cli/cli/main.js")
  const result = await Effect.runPromise(command.pipe(
    Effect.match({ onFailure: toJson, onSuccess: () => isJson ? JSON.parse(printed.stdout) : {} }),
    Effect.provideService(Session, { ...session, version: "0.12.0", entry, env })
  ))
  return { ...result, stderr: printed.stderr, stdout: printed.stdout }
}
const shared = { context: undefined, dryRun: false, json: true }
const unset = { config: undefined, key: undefined, keyFile: undefined }
const source = { nodeVersion: undefined, nodeMirror: undefined, nodeArchive: undefined }
const adding = (destination: string, flags = {}) => {
  const all = { ...shared, ...unset, ...source, destination, ...flags }
  return run(add(all), all.json)
}
const removing = (name: string, flags = {}) => run(remove({ ...shared, name, force: false, ...flags }))

const first = {
  name: "web",
  bind: "10.0.0.1:7946",
  rpc: "10.0.0.1:7947",
  data: "10.0.0.1:7948",
  public: ":80",
  "public-tls": ":443",
  isolation: "required"
}
const fresh = (files = {}, facts = {}) => machine("root@new", { survey: survey(facts), token, port: port(), ...files })
const existing = (name: string, facts: Record<string, string | Uint8Array> = running({ ...first, name })) =>
  machine(`root@${name}`, { survey: survey(facts), port: port() })

describe("shoal machine add", { concurrent: false }, () => {
  it("creates a cluster, keeps secrets out of arguments, and changes nothing the second time", async () => {
    const own = fresh({ "install.survey": survey(running(first)) })
    expect(await adding("root@new", { dryRun: true })).toMatchObject({ dryRun: true, created: true })
    expect([own.changes(), Fs.existsSync(Path.join(folder, "shoal"))]).toEqual([[], false])
    const { keyFile, ...result } = await adding("root@new")
    expect(result).toMatchObject({ name: "web", address: "10.0.0.1:7946", created: true, members: 1 })
    expect(own.changes()).toEqual(["packages", "unpack", "unpack", "install", "token"])
    const secret = Fs.readFileSync(keyFile, "utf8").trim()
    expect(Fs.statSync(keyFile).mode & 0o777).toBe(0o600)
    expect(own.read("install.script")).toContain(secret)
    for (const text of [secret, token]) expect(Fs.readFileSync(`${folder}/arguments`, "utf8")).not.toContain(text)
    expect(saved()).toMatchObject({ server: "ssh://root@new", token, machines: [{ name: "web" }] })
    expect(await adding("root@new")).toMatchObject({ changed: false, steps: [] })
    expect(own.changes()).toEqual([])
  })

  it("gives a later machine the cluster's current keys and release", async () => {
    logIn("web")
    const primary = await fingerprint(key(2))
    const upgraded = JSON.stringify({ version: "0.13.0", entry: "/var/lib/shoal/programs/0.13.0-ab/cli/shoal.js" })
    release("next", "0.13.0")
    const web = existing("web", { ...running(first, { keys: [key(1), key(2)], primary }), served: upgraded })
    web.write({ pack: execFileSync("tar", ["-czf", "-", "-C", `${folder}/next`, "."]) })
    const own = fresh({}, { route: "10.0.0.1 dev eth1 src 10.0.0.2 uid 0" })
    served["/system/members"] = () => [
      member("web", "10.0.0.1:7946", "0.13.0"),
      ...Fs.existsSync(own.path("install.script")) ? [member("web-2", "10.0.0.2:7946", "0.13.0")] : []
    ]
    expect(await adding("root@new")).toMatchObject({ name: "web-2", release: "0.13.0", members: 2 })
    expect(web.read("pack.script")).toContain("-C /var/lib/shoal/programs/0.13.0-ab .")
    expect(own.read("install.script")).toContain(`'${key(2)}\n${key(1)}'`)
    expect(own.read("install.script")).toContain("/opt/shoal/releases/0.13.0/cli/main.js")
    expect(web.read("seeds.script")).toContain(`"add":["10.0.0.2:7946"]`)
  })

  it.each([
    ["names the node that the key-value store depends on", KvPair.responses("web"), "stops if web fails"],
    ["says where to find that node if it is not known yet", {}, "which `shoal kv status` names"]
  ])("%s, once there are two", async (_, store, note) => {
    logIn("web")
    existing("web", running(first, { keys: [key(1)], primary: await fingerprint(key(1)) }))
      .write({ pack: execFileSync("tar", ["-czf", "-", "-C", `${folder}/cli`, "."]) })
    const own = fresh({}, { route: "10.0.0.1 dev eth1 src 10.0.0.2 uid 0" })
    Object.assign(served, store)
    served["/system/members"] = () => [
      member("web", "10.0.0.1:7946"),
      ...Fs.existsSync(own.path("install.script")) ? [member("web-2", "10.0.0.2:7946")] : []
    ]
    expect(await adding("root@new", { json: false })).toMatchObject({ stdout: expect.stringContaining(note) })
  })

  it.each(["a; reboot", "-oProxyCommand=x", "$(id)@a", "a`id`", "a b", "root@-a", "", "a\nb", "a:22"])(
    "rejects the destination %j without running ssh",
    async (destination) => {
      expect(await adding(destination)).toMatchObject({ reason: "usage" })
      expect(Fs.existsSync(`${folder}/arguments`)).toBe(false)
    }
  )

  const nginx = `LISTEN 0      511    0.0.0.0:80   0.0.0.0:*    users:(("nginx",pid=7,fd=6))`
  it.each([
    ["unreachable", "timed out", { "connect.fail": "255\nssh: connect to host new port 22: Connection timed out" }, {}],
    [
      "host-key",
      "ssh-keygen -R",
      { "connect.fail": "255\n@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nHost key verification failed." },
      {}
    ],
    ["ssh-denied", "publickey", { "connect.fail": "255\nroot@new: Permission denied (publickey)." }, {}],
    ["not-root", "without a password", { "survey.fail": "1\nsudo: a password is required" }, {}],
    ["not-root", "as root", { "survey.fail": "127\nbash: line 1: sudo: command not found" }, {}],
    ["unsupported-machine", "Darwin", {}, { system: "Darwin arm64" }],
    ["unsupported-machine", "armv7l", {}, { system: "Linux armv7l" }],
    ["unsupported-machine", "no systemd", {}, { systemd: "" }],
    ["unsupported-machine", "bubblewrap 0.4.1, but", {}, { bubblewrap: "  Candidate: 0.4.1-3" }],
    ["unsupported-machine", "user.max_user_namespaces is 0", {}, { namespaces: "/proc/sys/user/max_user_namespaces" }],
    ["unsupported-machine", "only 90 MB free", {}, { free: "/dev/vda1 9000 8910 90 99% /" }],
    ["unsupported-machine", "lacks tar", {}, { missing: "tar" }],
    ["port-in-use", "port 80 on root@new is in use by nginx", {}, { listening: nginx }]
  ])("fails with %s and mentions %s", async (reason, text, files, facts) => {
    const own = fresh(files, facts)
    const error = await adding("root@new")
    expect([error.reason, own.changes()]).toEqual([reason, []])
    expect(error.message + error.remedy).toContain(text)
  })

  it("installs nothing from a mirror or an archive with a wrong checksum", async () => {
    const own = fresh()
    served[`/${process.version}/${archive}`] = "other"
    expect(await adding("root@new")).toMatchObject({ reason: "bad-checksum" })
    put(archive, "other")
    put("SHASUMS256.txt", Buffer.from(`\uFEFF${sums.replace("\n", "\r\n")}`, "utf16le"))
    const flags = { nodeArchive: Path.join(folder, archive) }
    expect([(await adding("root@new", flags)).reason, own.changes()]).toEqual(["bad-checksum", []])
    put(archive, "node")
    expect(await adding("root@new", flags)).toMatchObject({ created: true })
  })

  it("leaves a member of another cluster alone", async () => {
    logIn("web")
    existing("web")
    const own = fresh({}, running(first, { keys: [key(9)] }))
    expect([(await adding("root@new")).reason, own.changes()]).toEqual(["other-cluster", []])
  })

  it("gives the current key to a machine that missed a rotation", async () => {
    logIn("web", "old")
    existing("web", running(first, { keys: [key(2)], removed: [await fingerprint(key(1))] }))
    const old = existing("old")
    served["/system/members"] = [member("web", "10.0.0.2:7946"), member("old", "10.0.0.1:7946")]
    expect(await adding("root@old")).toMatchObject({ changed: true })
    expect(old.read("install.script")).toContain(`'${key(2)}'`)
  })

  it("passes grants on to a new machine, except those whose path it lacks", async () => {
    logIn("web")
    existing("web", running({ ...first, grant: ["shop=/srv/uploads:rw", "geo=/srv/geo"] }))
    fresh({ paths: "/srv/geo\n" }, { route: "10.0.0.1 dev eth1 src 10.0.0.2 uid 0" })
    served["/system/members"] = [member("web", "10.0.0.1:7946")]
    const { stderr } = await adding("root@new", { dryRun: true })
    expect(stderr).toMatch(/^[^\n]*`shoal machine set --grant geo=\/srv\/geo`\n$/)
  })

  it("uses a member that the login does not know when its own machines are gone", async () => {
    logIn("gone")
    existing("gone").write({ "connect.fail": "255\nNo route to host" })
    const own = fresh()
    expect(await adding("root@new")).toMatchObject({ remedy: expect.stringMatching(/logout default.*--context/) })
    own.write({ survey: survey(running(first)) })
    served["/system/machines"] = [listed("gone", { removed: true }), listed("web")]
    expect(await adding("root@new")).toMatchObject({ name: "web", changed: false })
    expect(saved().machines).toMatchObject([{ name: "web", destination: "root@new" }])
  })

  it("finishes the work after a dropped connection, with the key that the node already has", async () => {
    const own = fresh({ "install.fail": "255\nclient_loop: send disconnect: Broken pipe" })
    expect(await adding("root@new")).toMatchObject({ reason: "unreachable", retryable: true })
    Fs.rmSync(own.path("install.fail"))
    own.write({ log: "", survey: survey({ ...running(first), files: "/etc/shoal/pending.json /usr/local/bin/shoal" }) })
    const { keyFile } = await adding("root@new")
    expect([own.changes(), Fs.readFileSync(keyFile, "utf8")]).toEqual([["packages", "install", "token"], `${key(1)}\n`])
  })

  it("does not upload Node.js again after a late failure", async () => {
    const own = fresh({}, { files: `/opt/shoal/node/${process.version}/bin/node` })
    expect(await adding("root@new")).toMatchObject({ created: true })
    expect(own.changes()).toEqual(["packages", "unpack", "install", "token"])
  })

  it("names the blocked ports before it starts the node", async () => {
    const servers = await Promise.all([0, 1, 2, 3].map(() =>
      new Promise<Net.Server>((done) => {
        const server = Net.createServer((socket) => socket.destroy()).listen(0, "127.0.0.1", () => done(server))
      })
    ))
    const [peer = "", bind, rpc, data] = servers.map((server) =>
      `127.0.0.1:${(server.address() as Net.AddressInfo).port}`
    )
    await using _ = servers[0]
    for (const server of servers.slice(1)) server.close()
    logIn("web")
    existing("web").write({ "real-ports": "" })
    served["/system/members"] = [member("web", peer)]
    const own = fresh({ "real-ports": "" })
    const { message, reason } = await adding("root@new", { name: "new", bind, rpc, data })
    expect([reason, ...message.split("\n").slice(1)])
      .toEqual(["ports-blocked", `UDP ${peer.split(":")[1]} from new to web (127.0.0.1)`])
    expect(own.changes()).not.toContain("install")
  })
})

describe("a login over SSH", { concurrent: false }, () => {
  const flags = { ...unset, server: undefined, json: true }
  const members = () => run(Connection.provide(flags, Inspect.members({ ...flags, name: [], status: [], tag: [] })))

  it("moves on from a machine that is down, and tries it last from then on", async () => {
    logIn("a", "b")
    existing("a").write({ "connect.fail": "255\nNo route to host" })
    existing("b")
    expect(await members()).toMatchObject({ 0: { id: "web" }, stderr: expect.stringContaining("root@a") })
    expect(await members()).toMatchObject({ 0: { id: "web" }, stderr: "" })
  })

  it("learns new, moved and removed machines, but keeps its own destinations", async () => {
    logIn("a", "b", "c")
    existing("a")
    served["/system/machines"] = [listed("a", { destination: "other@a" }), listed("b"), listed("c")]
    await members()
    served["/system/machines"] = [
      listed("a", { destination: "other@a" }),
      listed("b", { removed: true }),
      listed("c", { destination: "root@moved", address: "10.0.0.9:7946" }),
      listed("d")
    ]
    await members()
    expect(saved().machines).toMatchObject(["a", "moved", "d"].map((host) => ({ destination: `root@${host}` })))
  })

  it("lets doctor say why a machine is down, even if no node responds", async () => {
    logIn("web", "b")
    const diagnose = "ActiveState=failed\nResult=exit-code\nshoal: b cannot run: the disk is full\nFailed to start.\n"
    const web = existing("web")
    existing("b").write({ diagnose, port: "1" })
    served["/system/doctor"] = { node: "web", findings: [{ check: "members", isWell: true, text: "", remedy: null }] }
    const text = "b should be running, but cannot start: b cannot run: the disk is full"
    const { message, stdout } = await run(doctor(flags))
    expect([message, JSON.parse(stdout).findings[1].text]).toEqual(["checks failed: machines", text])
    web.write({ port: "1", diagnose: "ActiveState=inactive\nResult=success\n" })
    expect((await run(doctor(flags))).message)
      .toBe(`no node responds\nweb should be running, but its service was stopped\n${text}`)
  })

  it("works with a login that has no list of machines", async () => {
    put(
      "shoal/contexts.json",
      JSON.stringify({ current: "c", contexts: [{ name: "c", server: "ssh://root@a", token }] })
    )
    existing("a")
    expect(await members()).toMatchObject({ 0: { id: "web" } })
  })
})

describe("changing every machine", { concurrent: false }, () => {
  const names = ["a", "b", "c"]
  const cluster = (settings = {}) => {
    logIn(...names)
    served["/system/members"] = names.map((name) => member(name, "10.0.0.1:7946"))
    const start = (name: string) => existing(name, running({ ...first, name, ...settings }))
    return [start("a"), start("b"), start("c")] as const
  }
  const setting = (flags: object) => run(set({ ...shared, force: false, config: undefined, ...flags }))
  const changesOf = ({ machines }: { machines: Array<{ changes: Array<string> }> }) => machines[0]?.changes

  it("shows the difference without passwords, and keeps other grants", async () => {
    const machines = cluster({ grant: ["shop=/srv/a", "shop=/srv/b:rw", "geo=/srv/geo"], queue: "postgres://u:p@db/x" })
    const flags = { dryRun: true, grant: ["shop=/srv/a:rw", "new=/srv/new"], queue: "postgres://db/x?password=hunter2" }
    expect(changesOf(await setting(flags))).toEqual([
      "grant: shop=/srv/a, shop=/srv/b:rw, geo=/srv/geo -> shop=/srv/a:rw, shop=/srv/b:rw, geo=/srv/geo, new=/srv/new",
      "queue: postgres://u:***@db/x -> postgres://db/x?password=***"
    ])
    expect(changesOf(await run(unsetting({ ...shared, dryRun: true, names: ["grant=shop", "grant=ge"] }))))
      .toEqual(["grant: shop=/srv/a, shop=/srv/b:rw, geo=/srv/geo -> geo=/srv/geo"])
    expect(await run(unsetting({ ...shared, names: ["bind"] }))).toMatchObject({ reason: "usage" })
    expect(machines.flatMap(({ changes }) => changes())).toEqual([])
  })

  it("restores the earlier machines when one fails, but not when its connection drops", async () => {
    const [a, b, c] = cluster()
    b.write({ "install.fail": "1\nthe service did not start" })
    expect(await setting({ linger: "9s" })).toMatchObject({ reason: "machine-failed" })
    expect([a.changes(), a.read("install.script").includes("9s"), c.changes()]).toEqual([
      ["install", "install"],
      false,
      []
    ])
    b.write({ "install.fail": "255\nBroken pipe" })
    expect(await setting({ linger: "9s" })).toMatchObject({ message: expect.stringContaining("in place on a.") })
    expect([a.changes(), c.changes()]).toEqual([["install"], []])
  })

  it.each([
    ["machine-down", () => served["/system/members"] = [member("a", "x"), member("b", "x")]],
    ["machine-failed", () => machine("root@c", { paths: "/srv/a\n" })],
    ["busy", () => machine("root@c", { "lock.fail": "1\nanother command holds the lock" })],
    ["other-cluster", () => existing("c", running(first, { keys: [key(9)] }))],
    ["unknown-machine", () => {
      const metadata = { http: "", rpc: "", data: "", eligible: true, tags: {} }
      served["/system/members"] = [...names, "d"].map((name) => ({ ...member(name, "x"), metadata }))
    }]
  ])("stops nothing after %s", async (reason, prepare) => {
    const machines = cluster()
    prepare()
    expect(await setting({ grant: ["shop=/srv/a"] })).toMatchObject({ reason })
    expect(machines.flatMap(({ changes }) => changes())).toEqual([])
  })

  it("names the steps for a cluster that is too old for a live upgrade", async () => {
    const machines = cluster()
    served["/system/members"] = names.map((name) => member(name, "x", name === "b" ? "0.10.0" : "0.11.0"))
    expect(await run(upgrade({ ...shared, finalize: false, releaseHold: undefined }))).toMatchObject({
      reason: "unsupported",
      message: expect.stringMatching(/runs 0\.10\.0.* needs 0\.11\.0/),
      remedy: expect.stringContaining(Floor.steps)
    })
    expect(machines.flatMap(({ changes }) => changes())).toEqual([])
  })

  it("does not send a release to a cluster that has a source of its own", async () => {
    const machines = cluster({ releases: "npm:shoal" })
    served["/system/members"] = names.map((name) => member(name, "x", "0.11.0"))
    served["/system/release"] = {
      running: "0.11.0",
      source: "",
      policy: "",
      found: null,
      problem: null,
      failed: [],
      release: null
    }
    expect(await run(upgrade({ ...shared, finalize: false, releaseHold: undefined }))).toMatchObject({
      reason: "other-source"
    })
    expect(machines.flatMap(({ changes }) => changes())).toEqual([])
  })
})

describe("shoal machine remove", { concurrent: false }, () => {
  it("refuses the last machine, even with --force", async () => {
    logIn("web")
    const web = existing("web")
    expect([(await removing("web", { force: true })).reason, web.changes()]).toEqual(["last-machine", []])
  })

  it("does not stop a node if no other machine responds", async () => {
    logIn("a", "b")
    const a = existing("a")
    existing("b").write({ "connect.fail": "255\nNo route to host" })
    expect([(await removing("a")).reason, a.changes()]).toEqual(["unreachable", []])
  })

  it("does not stop a node that the others cannot reach, or whose successor is not ready", async () => {
    logIn("a", "b")
    const a = existing("a")
    existing("b")
    served["/system/members"] = [{ ...member("a", "10.0.0.1:7946"), status: "dead" }, member("b", "10.0.0.2:7946")]
    expect(await removing("a")).toMatchObject({ reason: "not-removed" })
    served["/readyz"] = undefined
    expect([(await removing("a")).reason, a.changes()]).toEqual(["last-machine", []])
  })

  it("repeats the node's warning about jobs that it left behind", async () => {
    logIn("a", "b")
    const line = `2 jobs could not be handed over`
    const a = existing("a")
    a.write({ uninstall: `${line}\n` })
    existing("b")
    served["/system/status"] = {
      self: "b",
      role: "master",
      replicas: [],
      members: { alive: 1, suspect: 0, dead: 0, left: 1 },
      functions: 0,
      routes: 0,
      releases: true
    }
    served["/system/members"] = () => [
      { ...member("a", "10.0.0.1:7946"), status: a.changes().includes("uninstall") ? "left" : "alive" },
      member("b", "10.0.0.2:7946")
    ]
    expect(await removing("a")).toMatchObject({
      warnings: [line],
      stderr: expect.stringContaining("keep the old data")
    })
  })

  it("forgets an unreachable machine only with --force", async () => {
    logIn("a", "b")
    existing("a").write({ "connect.fail": "255\nNo route to host" })
    const b = existing("b")
    const forget = vi.fn(() => ({}))
    served["/system/forget"] = forget
    served["/system/members"] = [{ ...member("a", "10.0.0.1:7946"), status: "dead" }, member("b", "10.0.0.2:7946")]
    expect(await removing("a")).toMatchObject({ reason: "unreachable", remedy: expect.stringContaining("--force") })
    expect(await removing("a", { force: true, dryRun: true })).toMatchObject({ dryRun: true })
    expect(forget).not.toHaveBeenCalled()
    expect(await removing("a", { force: true })).toMatchObject({ uninstalled: false })
    expect(forget).toHaveBeenCalledOnce()
    expect(b.read("seeds.script")).toContain(`"remove":["10.0.0.1:7946"]`)
    expect(saved()).toMatchObject({ server: "ssh://root@b", machines: [{ name: "b" }] })
  })
})
