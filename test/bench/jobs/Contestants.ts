/** Starts the queues that the job benchmarks compare. Every job carries the same small body and does nothing. */
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import type * as JobSchemas from "../../../src/platform/api/JobSchemas.ts"
import { LocalCluster, request } from "../../system/e2e/LocalCluster.ts"
import * as Tokens from "../../tools/Tokens.ts"
import { waitUntil } from "../../tools/Waiting.ts"

const run = promisify(execFile)

export const concurrency = 64
export const body = JSON.stringify({ to: "someone@example.com", template: "welcome", padding: "x".repeat(40) })

export interface Contestant {
  /** Enqueues jobs from `concurrency` producers, and resolves once they have all completed. */
  readonly process: (count: number) => Promise<void>
  readonly stop: () => Promise<void>
}

const temporary = (): string => Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-bench-"))

/** Posts `count` jobs with `h2load`, and returns the mean response time in milliseconds. */
export const post = async (urls: ReadonlyArray<string>, count: number, flags: ReadonlyArray<string> = []) => {
  const dir = temporary()
  Fs.writeFileSync(Path.join(dir, "body"), body)
  const [requests, clients] = [count / urls.length, Math.floor(concurrency / urls.length)]
  const args = ["--h1", "-n", `${requests}`, "-c", `${clients}`, "-d", Path.join(dir, "body"), ...flags]
  const reports = await Promise.all(urls.map(async (url) => {
    const { authorization } = url.includes("/async-function/") ? await Tokens.find(url) : {}
    return run("h2load", [
      ...args,
      ...authorization === undefined ? [] : ["-H", `authorization: ${authorization}`],
      url
    ])
  }))
  Fs.rmSync(dir, { recursive: true })
  for (const { stdout } of reports) if (!stdout.includes(`status codes: ${requests} 2xx`)) throw new Error(stdout)
  const [, mean = "", unit] = /time for request:\s+\S+\s+\S+\s+([\d.]+)(us|ms|s)/.exec(reports[0]?.stdout ?? "") ?? []
  return Number(mean) * (unit === "us" ? 0.001 : unit === "s" ? 1000 : 1)
}

/** Posts jobs, then polls until `completed` has counted them. */
const overHttp =
  (urls: ReadonlyArray<string>, completed: () => Promise<number>): Contestant["process"] => async (count) => {
    const target = await completed() + count
    await post(urls, count)
    while (await completed() < target) await sleep(10)
  }

/** Responds to `/clock` by reporting the machine's monotonic time to the URL in the body. */
const source = `export default async (request) => {
  const now = process.hrtime.bigint()
  const text = await request.text()
  if (request.url.endsWith("/clock")) await fetch(text, { method: "POST", body: String(now) })
  return new Response()
}`

export const shoal = async (size: number): Promise<Contestant & { readonly cluster: LocalCluster }> => {
  const cluster = await LocalCluster.start(size)
  const first = cluster.node("n1")
  const deploy = JSON.stringify({ service: "work", bundle: Buffer.from(source).toString("base64") })
  const headers = { "content-type": "application/json" }
  await first.call("/system/functions", { method: "POST", headers, body: deploy })
  for (const node of cluster.alive) {
    await waitUntil("the deploy", async () => (await node.call("/function/work")).status === 200)
  }
  const completed = async () => (await first.json<Array<JobSchemas.Queue>>("/system/queues"))[0]?.succeeded ?? 0
  const urls = cluster.alive.map(({ http }) => `${http}/async-function/work`)
  return { cluster, process: overHttp(urls, completed), stop: () => cluster.stop() }
}

const stop = async (children: ReadonlyArray<ChildProcess>, dir: string): Promise<void> => {
  await Promise.all(children.filter((child) => child.kill("SIGKILL")).map((child) => once(child, "exit")))
  Fs.rmSync(dir, { recursive: true })
}

/** Starts a program that prints a line when it is ready, and another whenever it has processed a requested count. */
const startProgram = async (file: string, args: ReadonlyArray<string>) => {
  const child = spawn(process.execPath, [file, ...args], { stdio: ["pipe", "pipe", "inherit"] })
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  const next = async (): Promise<string> => {
    const line = await lines.next()
    if (line.done === true) throw new Error(`${file} exited`)
    return line.value
  }
  const ask = async (count: number): Promise<void> => {
    child.stdin.write(`${count}\n`)
    await next()
  }
  return { child, ask, greeting: await next() }
}

/** The embedded store as a library, with the producers and workers in one process. */
export const embedded = async (): Promise<Contestant> => {
  const dir = temporary()
  const { ask, child } = await startProgram(Path.join(import.meta.dirname, "EmbeddedMain.ts"), [
    dir,
    body,
    `${concurrency}`
  ])
  return { process: ask, stop: () => stop([child], dir) }
}

/** Installs BullMQ outside the source tree, and returns the control program next to it. */
const installBullMq = async (): Promise<string> => {
  const dir = Path.resolve(import.meta.dirname, "../../../node_modules/.cache/bench-jobs")
  Fs.mkdirSync(dir, { recursive: true })
  for (const name of ["package.json", "package-lock.json", ".npmrc", "bullmq.mjs"]) {
    Fs.copyFileSync(Path.join(import.meta.dirname, name), Path.join(dir, name))
  }
  await run("npm", ["install", "--prefer-offline"], { cwd: dir })
  return Path.join(dir, "bullmq.mjs")
}

/** BullMQ on Redis with `appendfsync always`, either as a library or behind an HTTP server in a second process. */
export const bullMq = async (mode: "library" | "http"): Promise<Contestant> => {
  const [program, dir] = [await installBullMq(), temporary()]
  const socket = Path.join(dir, "redis.sock")
  const flags = ["--port", "0", "--unixsocket", socket, "--save", "", "--appendonly", "yes", "--appendfsync", "always"]
  const redis = spawn("redis-server", flags, { cwd: dir, stdio: "ignore" })
  await waitUntil("Redis listens", () => Fs.existsSync(socket))
  const start = (role: string) => startProgram(program, [role, socket, body, `${concurrency}`])
  const worker = await start("worker")
  if (mode === "library") return { process: worker.ask, stop: () => stop([worker.child, redis], dir) }
  const server = await start("server")
  const completed = async () => Number((await request(server.greeting)).body)
  return { process: overHttp([server.greeting], completed), stop: () => stop([worker.child, server.child, redis], dir) }
}
