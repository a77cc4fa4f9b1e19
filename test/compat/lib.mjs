// Runs the checkout's nodes and CLI on the data of 0.1.0 to 0.10.0. Node n keeps its data in data/nN.
import assert from "node:assert/strict"
import { execFile, execFileSync, spawn } from "node:child_process"
import { hkdfSync } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { install, packed, patience, read, recorded, testKey, untar, url, write } from "./check.mjs"

export { read, recorded, untar, url, variant, write } from "./check.mjs"

const installed = install(packed, ".")
const bin = `${installed.bin}/shoal`
export const { version } = installed
Object.assign(process.env, { SHOAL_SERVER: url(1), SHOAL_LINGER: "0s" })

// ---- Assertions

export const none = (what, list) => assert(list.length === 0, `${what} (${list.length}):\n  ${list.slice(0, 30).join("\n  ")}`)

/** Lists the differences between a recorded value and the current one. Objects may gain fields. */
export const changes = (before, now, at = "$") => {
  if (before === now) return []
  if (!(before instanceof Object && now instanceof Object)) return [`${at} was ${JSON.stringify(before)}, is ${JSON.stringify(now)}`]
  if (before.length !== now.length) return [`${at} had ${before.length} entries, has ${now.length}`]
  return Object.entries(before).flatMap(([key, inner]) => changes(inner, now[key], `${at}.${inner?.name ?? key}`))
}

/** Repeats an attempt until its result is truthy, and returns it. */
export const until = async (what, attempt, seconds = 30) => {
  const end = performance.now() + seconds * 1000 * patience
  for (let cause; ; await sleep(100)) {
    const result = await attempt().catch((error) => void (cause = error.message))
    if (result) return result
    if (performance.now() > end) throw new Error(`not in time: ${what}`, { cause })
  }
}

/** Repeats a check until it no longer throws. */
export const eventually = (what, check, seconds = 30) => until(what, async () => (await check(), true), seconds)

/** Asserts that no node has set a file aside, or has logged damage or an error that is not `expected`. */
export const noComplaints = (expected) => {
  none("set aside", Fs.globSync("data/*/{,next/}{aside/*,kv/*damaged*}"))
  const isDamage = (line) => /set aside|damaged|corrupt|quarantined|malformed|cannot (use|read) the|no common protocol/.test(line)
  const isError = (line) => /\b(ERROR|FATAL)\b/.test(line) && !expected?.test(line)
  none("the nodes complain", Fs.globSync("*.log").flatMap((log) => read(log).split("\n")).filter((line) => isDamage(line) || isError(line)))
}
/** Held jobs and peers that are slow to start are reported as problems. */
export const problems = /problem detected/

// ---- Recordings

/** Unpacks data.tar.gz, or some of its parts, and returns what the cluster held when it was recorded. */
export const unpack = (...parts) => {
  const only = parts.length === 0 ? [] : [...new Set(["held.json", ...parts])]
  untar(recorded("data.tar.gz"), ".", ...only.map((part) => `data/${part}`))
  return JSON.parse(read("data/held.json"))
}

/** Covers /media with an empty file system that only the check sees, for data that names an absolute path. */
export const emptyMedia = () => execFileSync("mount", ["-t", "tmpfs", "none", "/media"])

export const database = "postgres://shoal@127.0.0.1/postgres"
/** Starts PostgreSQL with a dump, and returns a function that runs a statement. It refuses to run as root, so it gets a user namespace. */
export const startPostgres = async (dump) => {
  const [folder = "no-postgresql-found"] = Fs.globSync("/usr/lib/postgresql/*/bin")
  const command = (name, args) => ["unshare", ["--map-user=1000", "--map-group=1000", `${folder}/${name}`, "-D", "pg", ...args.split(" ")]]
  const psql = (flag) => execFileSync(`${folder}/psql`, ["-d", database, "--quiet", "--set=ON_ERROR_STOP=1", flag])
  execFileSync(...command("initdb", "-U shoal -A trust -E UTF8 --no-locale --no-sync"))
  spawn(...command("postgres", "-h 127.0.0.1 -F -c unix_socket_directories="), { stdio: "ignore" })
  await until("PostgreSQL is ready", async () => execFileSync(`${folder}/pg_isready`, ["-d", database]))
  psql(`--file=${dump}`)
  return (statement) => psql(`--command=${statement}`)
}

// ---- Requests

let clusterToken
/** Makes the nodes, the CLI and `fetch` use a test key. The token is derived as the manual describes. */
export const useKey = (n) => {
  process.env.SHOAL_KEY_FILE = write(`key${n}`, testKey(n))
  clusterToken = Buffer.from(hkdfSync("sha256", Buffer.from(testKey(n), "base64"), "", "shoal/1 administration", 32)).toString("base64url")
}
export const bearer = (token) => ({ authorization: `Bearer ${token}` })
const plainFetch = fetch
const tokenAt = (to) => clusterToken ?? read(`data/n${new URL(to).port.at(-1)}/admin-token`).trim()
globalThis.fetch = async (to, init) => {
  const needsToken = /\/system\/|\/async-function\/|\/function\/[^/?]*@/.test(to)
  return plainFetch(to, needsToken ? { ...init, headers: { ...bearer(tokenAt(to)), ...init?.headers } } : init)
}


/** Calls the admin API of node n, as in "GET /system/jobs". The response must be a success. A 503 asks for the request again. */
export const ask = async (n, route, body, attempts = 5 * patience) => {
  const [method, path] = route.split(" ")
  const [type, sent] = body instanceof Uint8Array ? ["octet-stream", body] : ["json", JSON.stringify(body)]
  const response = await fetch(url(n) + path, { method, headers: { "content-type": `application/${type}` }, body: sent })
  const text = await response.text()
  if (response.status === 503 && attempts > 1) return sleep(500).then(() => ask(n, route, body, attempts - 1))
  assert(response.ok, `${route}: ${response.status} ${text}`)
  if (response.headers.get("content-type")?.includes("ndjson")) return text.split("\n").filter(Boolean).map((line) => JSON.parse(line))
  return text === "" ? undefined : JSON.parse(text)
}
export const deploy = (n, service, code) => ask(n, "POST /system/functions", { service, bundle: btoa(code) })

/** Calls a function through node n. The response must be a success. */
export const call = async (n, path, init) => {
  const response = await fetch(`${url(n)}/function/${path}`, init)
  const text = await response.text()
  assert(response.ok, `${path} at node ${n}: ${response.status} ${text}`)
  return text
}

// ---- Commands

const execute = (args, env) =>
  new Promise((resolve) => {
    const done = (error, out, err) => resolve({ code: error ? error.code : 0, out, err })
    execFile(process.execPath, [bin, ...args], { env: { ...process.env, ...env } }, done).stdin.end()
  })
const words = (command) => command.split(" ").filter(Boolean)

/** Runs a command once, and returns its exit code and both streams. */
export const attempt = (command) => execute(words(command))

/** Runs a command, which must succeed, and returns its stdout. A busy cluster may ask for the command again. */
export const cli = async (args, { env } = {}, attempts = 2 * patience) => {
  const { code, err, out } = await execute(args, env)
  if (code !== 0 && attempts > 1 && /no-master|not-durable|try again/i.test(out + err)) return cli(args, { env }, attempts - 1)
  assert(code === 0, `exit ${code}: shoal ${args.join(" ")}\n${out}${err}`)
  return out
}
export const shoal = (command) => cli(words(command))

// ---- Nodes

/** Starts node n with only a name, an HTTP port, its directory and these flags. */
export const start = (n, ...flags) => {
  const log = Fs.openSync(`n${n}.log`, "a")
  const own = [`--name=n${n}`, `--http=127.0.0.1:808${n}`, `--data-dir=${Path.resolve(`data/n${n}`)}`]
  const child = spawn(process.execPath, [bin, "up", ...own, ...flags], { stdio: ["ignore", log, log] })
  const ended = once(child, "exit").then(([code]) => assert(!code, `node ${n} ends with ${code}`))
  return { end: (signal) => (child.kill(signal), ended) }
}

/** Starts node 1 without seeds to wait for. */
export const upAlone = (...flags) => start(1, "--bind=127.0.0.1:7910", ...flags)

/** Starts one of three nodes, without public listeners. */
export const upPrivate = (n, ...flags) =>
  start(n, `--bind=127.0.0.1:79${n}0`, ...[1, 2, 3].filter((other) => other !== n).map((other) => `--join=127.0.0.1:79${other}0`), ...flags)

export const publicFlags = (n) => [`--public=127.0.0.1:818${n}`, `--public-tls=127.0.0.1:844${n}`, "--admin-domain=admin.example.test"]

/** Starts one of three nodes, with public listeners and an admin domain. */
export const up = (n, ...flags) => upPrivate(n, ...publicFlags(n), ...flags)

export const atAll = (make) => Promise.all([1, 2, 3].map((n) => make(n)))
export const ready = (n) => until(`node ${n} is ready`, async () => (await fetch(`${url(n)}/readyz`)).ok)

/** Waits until three nodes are ready, see each other and follow one master. Returns the reign. */
export const whole = () =>
  until("three ready nodes under one master", async () => {
    const all = await atAll((n) => ask(n, "GET /system/status"))
    const ready = await atAll(async (n) => (await fetch(`${url(n)}/readyz`)).ok)
    const [{ reign }] = all
    return reign.master && ready.every(Boolean) && all.every((one) => one.members.alive === 3 && one.reign.master === reign.master) && reign
  })
