/** Compares an app in the process runtime with the same app under plain Node.js. Requires `wrk` and `npm run build`.
 *
 * Usage: `node test/bench/RuntimeMain.ts .next/standalone/server.js [SECONDS]` */
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"
import * as Ports from "../../src/executor/process/Ports.ts"
import * as AppUpload from "../e2e/AppUpload.ts"
import { LocalCluster, request } from "../e2e/LocalCluster.ts"

const [entry, seconds = "7"] = process.argv.slice(2)
if (entry === undefined) throw new Error("usage: RuntimeMain.ts ENTRY [SECONDS]")
const root = Path.dirname(Path.resolve(entry))

const get = async (url: string): Promise<void> => {
  const { body, status } = await request(url, {})
  if (status !== 200) throw new Error(`${url}: ${status} ${body}`)
}

const wrk = async (url: string): Promise<number> => {
  const { stdout } = await promisify(execFile)("wrk", ["-t1", "-c16", `-d${seconds}s`, url])
  if (stdout.includes("Non-2xx")) throw new Error(stdout)
  return Number(/Requests\/sec:\s*(\S+)/.exec(stdout)?.[1])
}

/** The first run warms up the app. */
const throughput = (url: string): Promise<number> => wrk(url).then(() => wrk(url))

const withPlain = async <A>(use: (url: string) => Promise<A>): Promise<A> => {
  const port = await Ports.reserve()
  const env = { PORT: String(port), HOST: Ports.loopback, HOSTNAME: Ports.loopback }
  const child = spawn(process.execPath, [Path.resolve(entry)], { cwd: root, env, stdio: "ignore" })
  const exited = once(child, "exit")
  try {
    await Ports.waitUntilOpen(port, AbortSignal.timeout(30_000))
    return await use(`http://${Ports.loopback}:${port}/`)
  } finally {
    child.kill("SIGKILL")
    await exited
  }
}

const timeTo = (began: number) => (url: string) => get(url).then(() => Math.round(performance.now() - began))

const files = Object.fromEntries(
  Fs.readdirSync(root, { recursive: true, encoding: "utf8" })
    .filter((path) => Fs.statSync(Path.join(root, path)).isFile())
    .map((path) => [path, Fs.readFileSync(Path.join(root, path))])
)
const cluster = await LocalCluster.start(1, { entry: Path.resolve(import.meta.dirname, "../../dist/cli/shoal.js") })
try {
  const node = cluster.node("n1")
  const url = `${node.http}/function/app/`
  const limits = { instances: 1, memoryMb: 512, idleMs: 1000 }
  const deployed = await AppUpload.deploy(node, { name: "app", launch: { entry: Path.basename(entry) }, files, limits })
  if (deployed.status >= 300) throw new Error(deployed.body)
  const [shoal, plain] = [await throughput(url), await withPlain(throughput)]
  console.log(`requests per second: Shoal ${shoal}, Node.js ${plain}, ratio ${(shoal / plain).toFixed(2)}`)
  for (let run = 0; run < 3; run++) {
    await sleep(5000) // lets the idle instance stop and its spare directory be prepared
    const plainMs = await withPlain(timeTo(performance.now()))
    console.log(`cold start: Shoal ${await timeTo(performance.now())(url)} ms, Node.js ${plainMs} ms`)
  }
} finally {
  await cluster.stop()
}
