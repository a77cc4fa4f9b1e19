/** Starts nodes on loopback with production settings, and calls them over HTTP. They end with the PID namespace. */
import { type ChildProcess, spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Http from "node:http"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as KernelFiles from "../../../src/library/os/KernelFiles.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { sum } from "./Figures.ts"

const { CGROUP: cgroup, CLI: cli = "", FLAGS: flags = "", MEMORY_MB: memoryMb } = process.env
export const scratch = process.env["SCRATCH"] ?? ""

export interface Reply {
  /** Zero if the response was not complete. */
  readonly status: number
  readonly headers: Http.IncomingHttpHeaders
  readonly body: string
  readonly ms: number
}

const agent = new Http.Agent({ keepAlive: true, timeout: 4000 })

/** Sends a request to the node with the index `node`. It never rejects. */
export const request = (
  node: number,
  path: string,
  body?: string,
  headers: Http.OutgoingHttpHeaders = {}
): Promise<Reply> =>
  new Promise((resolve) => {
    const began = performance.now()
    const done = (reply: Omit<Reply, "ms">): void => resolve({ ...reply, ms: performance.now() - began })
    const failed = (error: Error): void => done({ status: 0, headers: {}, body: String(error) })
    const [method, signal] = [body === undefined ? "GET" : "POST", AbortSignal.timeout(60_000)]
    Http.request({ agent, headers, host: "127.0.0.1", method, path, port: 9000 + node, signal }, (response) => {
      let text = ""
      response.setEncoding("utf8").on("data", (part) => text += part).on("error", failed)
      response.on("end", () => done({ status: response.statusCode ?? 0, headers: response.headers, body: text }))
    }).on("error", failed).end(body)
  })

/** Starts or restarts a node, and waits until it is ready. The others join `seed`. `entry` selects another release. */
export const start = async (
  node: number,
  isolation = "required",
  { entry = cli, seed = 0 }: { readonly entry?: string; readonly seed?: number } = {}
): Promise<ChildProcess> => {
  const [keyFile, logFile, group] = [`${scratch}/key`, `${scratch}/n${node}.log`, `${cgroup}/n${node}`]
  if (!Fs.existsSync(keyFile)) Fs.writeFileSync(keyFile, randomBytes(32).toString("base64"), { mode: 0o600 })
  if (cgroup !== undefined) {
    Fs.mkdirSync(group, { recursive: true })
    Fs.writeFileSync(`${group}/memory.limit_in_bytes`, `${memoryMb}M`)
  }
  const args = [
    `up --name n${node} --bind 127.0.0.1:${7000 + node} --http 127.0.0.1:${9000 + node}`.split(" "),
    ["--data-dir", `${scratch}/n${node}`, "--key-file", keyFile, "--isolation", isolation],
    flags.match(/\S+/g) ?? [],
    node === seed ? [] : ["--join", `127.0.0.1:${7000 + seed}`]
  ].flat()
  const script = `${cgroup === undefined ? "" : `echo $$ >"$0/cgroup.procs"; `}exec "$@"`
  const log = Fs.openSync(logFile, "a")
  const child = spawn("sh", ["-ec", script, group, process.execPath, entry, ...args], { stdio: ["ignore", log, log] })
  Fs.closeSync(log)
  const deadline = performance.now() + 90_000
  while ((await request(node, "/readyz")).status !== 200) {
    if (child.exitCode !== null || performance.now() > deadline) {
      throw new Error(`n${node} is not ready: ${Fs.readFileSync(logFile, "utf8").slice(-1000)}`)
    }
    await sleep(100)
  }
  return child
}

const admin = (node: number, path: string, body?: string): Promise<Reply> => {
  const file = `${scratch}/n${node}/admin-token`
  const token = Fs.existsSync(file) ? { authorization: `Bearer ${Fs.readFileSync(file, "utf8").trim()}` } : {}
  return request(node, path, body, { "content-type": "application/json", ...token })
}

/** Deploys through the admin API, which saves a CLI start and a build for each function. */
export const deploy = (node: number, service: string, code: string): Promise<Reply> =>
  admin(node, "/system/functions", JSON.stringify({ service, bundle: Buffer.from(code).toString("base64") }))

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
