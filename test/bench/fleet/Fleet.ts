/** Starts nodes on loopback with production settings, and calls them over HTTP. They end with the PID namespace. */
import { type ChildProcess, spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Http from "node:http"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import * as ProcessStat from "../../../src/os/process/ProcessStat.ts"
import * as Privileges from "../../tools/Privileges.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { sum } from "./Figures.ts"

const { CGROUP: cgroup, FLAGS: extraFlags = "", MEMORY_MB: memoryMb } = process.env
export const cli = process.env["CLI"] ?? ""
export const scratch = process.env["SCRATCH"] ?? ""
/** Marks a node's processes, including those that replace it in an upgrade. Functions do not inherit it. */
const nodeVariable = "FLEET_NODE"

/** The next port stays free for a replacement process. */
export const gossipPortOf = (node: number): number => 7000 + 2 * node

export const urlOf = (node: number): string => `http://127.0.0.1:${9000 + node}`

export interface Reply {
  /** Zero if the response was not complete. */
  readonly status: number
  readonly headers: Http.IncomingHttpHeaders
  readonly body: string
  readonly ms: number
}

/** Describes a failed call without the details that differ between calls. */
export const describe = ({ body, status }: Reply): string =>
  `${status} ${body.replace(/"callId":"[^"]*",|\d+/g, "").slice(0, 170)}`

const agent = new Http.Agent({ keepAlive: true, timeout: 4000 })

/** Sends a request to the node with the index `node`. It never rejects. */
export const request = (
  node: number,
  path: string,
  body?: string,
  headers: Http.OutgoingHttpHeaders = {},
  method = body === undefined ? "GET" : "POST",
  signal = AbortSignal.timeout(60_000)
): Promise<Reply> =>
  new Promise((resolve) => {
    const began = performance.now()
    const done = (reply: Omit<Reply, "ms">): void => resolve({ ...reply, ms: performance.now() - began })
    const failed = (error: Error): void => done({ status: 0, headers: {}, body: String(error) })
    Http.request({ agent, headers, host: "127.0.0.1", method, path, port: 9000 + node, signal }, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (part) => text += part).on("error", failed)
      response.on("end", () => done({ status: response.statusCode ?? 0, headers: response.headers, body: text }))
    }).on("error", failed).end(body)
  })

export interface StartOptions {
  /** Selects another release. */
  readonly entry?: string
  /** The node that the others join. */
  readonly seed?: number
  readonly flags?: ReadonlyArray<string>
  readonly isRoot?: boolean
}

/** Starts or restarts a node, and waits until it is ready. */
export const start = async (
  node: number,
  isolation = "required",
  { entry = cli, flags = [], isRoot = true, seed = 0 }: StartOptions = {}
): Promise<ChildProcess> => {
  const [keyFile, logFile, group] = [`${scratch}/key`, `${scratch}/n${node}.log`, `${cgroup}/n${node}`]
  if (!Fs.existsSync(keyFile)) Fs.writeFileSync(keyFile, randomBytes(32).toString("base64"), { mode: 0o600 })
  if (cgroup !== undefined) {
    Fs.mkdirSync(group, { recursive: true })
    Fs.writeFileSync(`${group}/memory.limit_in_bytes`, `${memoryMb}M`)
  }
  const args = [
    `up --name n${node} --bind 127.0.0.1:${gossipPortOf(node)} --http 127.0.0.1:${9000 + node}`.split(" "),
    ["--data-dir", `${scratch}/n${node}`, "--key-file", keyFile, "--isolation", isolation],
    flags,
    extraFlags.match(/\S+/g) ?? [],
    node === seed ? [] : ["--join", `127.0.0.1:${gossipPortOf(seed)}`]
  ].flat()
  const script = `${cgroup === undefined ? "" : `echo $$ >"$0/cgroup.procs"; `}exec "$@"`
  const log = Fs.openSync(logFile, "a")
  const command: Privileges.CommandLine = [process.execPath, entry, ...args]
  const child = spawn("sh", ["-ec", script, group, ...isRoot ? command : Privileges.drop(command)], {
    env: { ...process.env, [nodeVariable]: String(node) },
    stdio: ["ignore", log, log]
  })
  Fs.closeSync(log)
  const deadline = performance.now() + 90_000
  while ((await request(node, "/readyz")).status !== 200) {
    if (child.exitCode !== null || performance.now() > deadline) {
      throw new Error(`n${node} is not ready: ${Fs.readFileSync(logFile, "utf8").slice(-1000)}`)
    }
    await sleep(100)
  }
  if (!isRoot) Privileges.assertDropped(child.pid)
  return child
}

/** Finds a node's main process, which is not the one that `start` returned after an upgrade with `processes`. */
export const pidsOf = (node: number): ReadonlyArray<number> => {
  const marked = processes().filter((pid) =>
    KernelFiles.read(`/proc/${pid}/environ`).split("\0").includes(`${nodeVariable}=${node}`)
  )
  return marked.filter((pid) => !marked.includes(ProcessStat.read(pid).parent))
}

export const isRunning = (pid: number): boolean => !["", "Z"].includes(ProcessStat.read(pid).state)

/** Stops a node gracefully, and waits until it has exited. */
export const stop = async (node: number): Promise<void> => {
  const pids = pidsOf(node)
  if (pids.length === 0) throw new Error(`n${node} is not running`)
  for (const pid of pids) process.kill(pid)
  await waitUntil(`n${node} exits`, () => !pids.some(isRunning))
}

/** The token stays in the node's first data directory, even after an upgrade has moved its data. */
export const admin = (node: number, path: string, body?: string, method?: string): Promise<Reply> => {
  const file = `${scratch}/n${node}/admin-token`
  const token = Fs.existsSync(file) ? { authorization: `Bearer ${Fs.readFileSync(file, "utf8").trim()}` } : {}
  // Node.js would send the body of a DELETE without any framing.
  const length = body === undefined ? {} : { "content-length": Buffer.byteLength(body) }
  return request(node, path, body, { "content-type": "application/json", ...length, ...token }, method)
}

export interface DeployOptions {
  /** An empty string means no group. */
  readonly group?: string
  readonly node?: number
  readonly options?: object
}

/** Deploys through the admin API, which saves a CLI start and a build for each function. */
export const deploy = (
  service: string,
  code: string,
  { group = "", node = 0, options }: DeployOptions = {}
): Promise<Reply> => {
  const bundle = Buffer.from(code).toString("base64")
  return admin(
    node,
    "/system/functions",
    JSON.stringify({ service, bundle, options: group === "" ? options : { ...options, group } })
  )
}

/** Deploys, and throws if that fails. */
export const mustDeploy = async (service: string, code: string, options?: DeployOptions): Promise<void> => {
  const { body, status } = await deploy(service, code, options)
  if (status !== 200) throw new Error(`the deploy of ${service} failed: ${status} ${body}`)
}

/** Counts the functions that have an instance on any node. */
export const countWarm = async (): Promise<number> => {
  const { body, status } = await admin(0, "/system/functions")
  if (status !== 200) throw new Error(`cannot list the functions: ${status} ${body.slice(0, 200)}`)
  const listed: ReadonlyArray<{ readonly warm: ReadonlyArray<string> }> = JSON.parse(body)
  return listed.filter(({ warm }) => warm.length > 0).length
}

export const hello = (text: string | number): string => `export default () => new Response("${text}")`

export const metric = async (node: number, name: string | RegExp): Promise<number> => {
  const lines = (await admin(node, "/metrics")).body.split("\n").filter((line) =>
    typeof name === "string" ? line.startsWith(name) : name.test(line)
  )
  return sum(lines.map((line) => Number(line.split(" ").at(-1))))
}

/** Lists every process in the namespace except the benchmark. */
export const processes = (): ReadonlyArray<number> => ProcessTree.pids(1).filter((pid) => pid !== process.pid)

export const kernelKills = (node: number): number =>
  cgroup === undefined
    ? 0
    : Number(/oom_kill (\d+)/.exec(KernelFiles.read(`${cgroup}/n${node}/memory.oom_control`))?.[1])

export const inTurn = async <A, B>(items: Iterable<A>, run: (item: A) => Promise<B>): Promise<ReadonlyArray<B>> => {
  const results: Array<B> = []
  for (const item of items) results.push(await run(item))
  return results
}
