/** Runs the session store from the installed package on four hosts, with users logging in throughout. Throws if a login
 * is lost, or a logout is undone. */
import assert from "node:assert/strict"
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Hosts from "../simulation/replicated/Hosts.ts"
import * as Installed from "../tools/Installed.ts"
import { waitUntil } from "../tools/Waiting.ts"

const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-sessions-"))
const example = Fs.readFileSync(Path.join(Installed.root, "examples/layers/sessions.ts"), "utf8")
Installed.addTo(folder)
Fs.writeFileSync(Path.join(folder, "v1.ts"), example)
// The second release stores a field that the first does not know.
const withRole = example.replace("user: Schema.String", "$&, role: Schema.optionalKey(Schema.String)").replace(
  "{ user },",
  `{ user, role: "admin" },`
)
assert.equal(withRole.split("role").length, 3)
Fs.writeFileSync(Path.join(folder, "v2.ts"), withRole)

const names = ["a", "b", "c", "d"]
const processes = new Map<string, ChildProcess>()
/** The members that a load balancer would use. */
const serving = new Set<string>()
const key = btoa("for tests only, protects nothing")

const call = async (name: string, method: string, path: string, token = "") => {
  const headers = { authorization: `Bearer ${token}`, connection: "close" }
  const response = await fetch(`http://${Hosts.addressOf(name)}:3000${path}`, { method, headers })
  return { status: response.status, text: await response.text() }
}

const start = async (name: string, release: string, ttl = "30 minutes") => {
  const env = {
    PATH: process.env["PATH"],
    SHOAL_NAME: name,
    SHOAL_BIND: `${Hosts.addressOf(name)}:7946`,
    SHOAL_JOIN: ["a", "b"].map((seed) => `${Hosts.addressOf(seed)}:7946`).join(),
    SHOAL_KEY: key,
    SHOAL_RELEASE: release,
    SHOAL_LOG_LEVEL: "warn",
    SESSION_TTL: ttl
  }
  processes.set(
    name,
    spawn("ip", [...Hosts.open(name), process.execPath, `${release}.ts`], { cwd: folder, env, stdio: ["ignore", 2, 2] })
  )
  await waitUntil(`${name} is ready`, async () => (await call(name, "GET", "/ready")).status === 200)
  serving.add(name)
}

const stop = async (name: string) => {
  serving.delete(name)
  await Promise.all(inFlight)
  const child = processes.get(name) as ChildProcess
  child.kill("SIGTERM")
  await once(child, "exit")
}

const [live, revoked] = [new Map<string, string>(), new Set<string>()]
const inFlight = new Set<Promise<unknown>>()
const totals = { logins: 0, logouts: 0, unavailable: 0, turnedAway: 0 }
let [isRunning, isSplit, turn] = [true, false, 0]

/** Logs in on one member, and uses the session on the next at once. Every fifth user logs out. */
const visit = async () => {
  const members = [...serving]
  const [first = "", second = ""] = [
    members[++turn % members.length],
    members[(turn + Number(!isSplit)) % members.length]
  ]
  const [user, leaves] = [`user${turn}`, turn % 5 === 0]
  const login = await call(first, "POST", `/login/${user}`)
  if (login.status !== 200) return void totals.unavailable++
  totals.logins++
  const me = await call(second, "GET", "/me", login.text)
  if (me.status === 503) totals.unavailable++
  else if (me.text !== user) totals.turnedAway++
  if (!leaves) return void live.set(login.text, user)
  if ((await call(first, "POST", "/logout", login.text)).status !== 204) return void totals.unavailable++
  totals.logouts++
  revoked.add(login.text)
}

const visitors = async () => {
  for (; isRunning; await sleep(100)) {
    const visiting: Promise<unknown> = visit().finally(() => inFlight.delete(visiting))
    inFlight.add(visiting)
  }
}

const everyMemberAgrees = async (when: string) => {
  const expected = [...live, ...Array.from(revoked, (token) => [token, ""] as const)]
  for (const name of names) {
    for (const [token, user] of expected) {
      await waitUntil(`${when}, ${name} finds "${user}"`, async () => {
        const { status, text } = await call(name, "GET", "/me", token)
        return status === (user === "" ? 401 : 200) && text === user
      }, 30_000)
    }
  }
}

try {
  Hosts.setUp()
  names.forEach(Hosts.open)
  await Promise.all(["a", "b"].map((name) => start(name, "v1")))
  for (const name of ["c", "d"]) await start(name, "v1")
  const running = visitors()
  for (const release of ["v2", "v1"]) {
    for (const name of names) await stop(name).then(() => start(name, release))
  }
  const afterDeploys = { ...totals }
  isSplit = true
  await Promise.all(inFlight)
  const heal = Hosts.partition(["a", "c"], ["b", "d"])
  await sleep(20_000)
  heal()
  await sleep(5000)
  isRunning = false
  await running
  await Promise.all(inFlight)
  await everyMemberAgrees("after the partition")

  await stop("d").then(() => start("d", "v1", "2 seconds"))
  const { text: brief } = await call("d", "POST", "/login/brief")
  assert.equal((await call("a", "GET", "/me", brief)).text, "brief")
  await sleep(2500)
  for (const name of names) assert.equal((await call(name, "GET", "/me", brief)).status, 401)
  console.log(JSON.stringify({ afterDeploys, totals }))
} finally {
  for (const child of processes.values()) child.kill("SIGKILL")
  Fs.rmSync(folder, { recursive: true })
}
