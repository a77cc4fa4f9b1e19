/** Measures an app with 30,000 files and 200 MB: the time and upload of a redeploy after a one-line change, and the
 * time of a cold start. `--part limit` uses 100,000 files and nearly 1 GiB instead.
 *
 * The controls are the first deploy, a redeploy of the same server without its dependencies (which includes the same
 * health check), and running the server directly. `--health` replaces the three seconds for which a deploy otherwise
 * watches a new process. CPU time covers the CLI and all three nodes. */
import { spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Project from "../bundler/Project.ts"
import { LocalCluster, type Node, request, shoal, waitUntil } from "../system/e2e/LocalCluster.ts"
import * as Builds from "./Builds.ts"
import * as ProcessTree from "./functions/ProcessTree.ts"
import { median, type Row, row } from "./Row.ts"

const server = (text: string): string => `import { createServer } from "node:http"
const server = createServer((_, response) => response.end("${text}"))
server.listen(process.env.PORT, () => console.log(server.address().port))\n`

const start = ["server.mjs", "--flag"]

const writeApp = (folder: string, files: number, fileBytes: number): void => {
  const packages = Array.from({ length: Math.min(files, 700) }, (_, at) => `package-${at}`)
  const dependencies = Object.fromEntries(packages.map((name) => [name, "1.0.0"]))
  Project.write(folder, {
    "package.json": JSON.stringify({ scripts: { start: `node ${start.join(" ")}` }, dependencies })
  })
  for (const name of packages) {
    Project.write(folder, { [`node_modules/${name}/package.json`]: JSON.stringify({ name, version: "1.0.0" }) })
  }
  for (let at = packages.length; at < files; at++) {
    const path = at % 60 === 0 ? `routes/${at}.js` : `node_modules/package-${at % 700}/lib/${at % 3500}/module-${at}.js`
    Project.write(folder, { [path]: `// ${randomBytes(fileBytes / 2).toString("hex")}` })
  }
}

const timed = async (work: () => Promise<unknown>): Promise<number> => {
  const startedAt = performance.now()
  await work()
  return performance.now() - startedAt
}

const runDirectly = async (cwd: string): Promise<void> => {
  const child = spawn(process.execPath, start, { cwd, env: { PORT: "0" } })
  const [port] = await once(child.stdout, "data")
  await request(`http://127.0.0.1:${Number(String(port))}`)
  child.kill()
}

/** Waits until instances have gone idle and the nodes have finished their background work, such as making spare
 * directories. */
const settle = async (): Promise<void> => {
  await waitUntil("the instances stop", async () => {
    await sleep(500)
    return !ProcessTree.pids(process.pid).some((pid) => Fs.readFileSync(`/proc/${pid}/cmdline`).includes("server.mjs"))
  })
  await waitUntil("the nodes are idle", async () => {
    const before = ProcessTree.processTime(process.pid)
    await sleep(1500)
    return ProcessTree.processTime(process.pid) - before < 200
  })
}

const deploy = async (cluster: LocalCluster, entry: string, name: string, progress: (line: string) => void) => {
  const [folder, text] = [Path.join(cluster.folder, name), `edit ${Date.now()}`]
  Project.write(folder, { "server.mjs": server(text) })
  const cpuBefore = ProcessTree.processTime(process.pid)
  const startedAt = performance.now()
  const { code, stderr, stdout } = await shoal(
    ["deploy", folder, "--health", "/", "--idle", "5s", "--server", cluster.node("n1").http, "--json"],
    { entry, timeoutMs: 900_000, env: { XDG_CACHE_HOME: Path.join(cluster.folder, "cache") } }
  )
  const seconds = (performance.now() - startedAt) / 1000
  const cpuSeconds = (ProcessTree.processTime(process.pid) - cpuBefore) / 1000
  if (code !== 0) throw new Error(stderr + stdout)
  const { started, uploadedBytes } = JSON.parse(stdout)
  const node = cluster.node(started.node)
  const { body } = await node.call(`/function/${name}`)
  if (body !== text) throw new Error(`expected "${text}", but got ${body}`)
  progress(`${name}: ${seconds.toFixed(2)} s, ${cpuSeconds} s of CPU, ${uploadedBytes} bytes, started on ${node.name}`)
  return { seconds, cpuSeconds, megabytes: uploadedBytes / 1e6, node }
}

const peakMemory = ({ process: { pid } }: Node): number =>
  Number(/VmHWM:\s*(\d+)/.exec(Fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) / 1000

export const run = async (
  progress: (line: string) => void,
  { part, runs = 3 }: { readonly runs?: number; readonly part?: string }
): Promise<ReadonlyArray<Row>> => {
  const entry = Builds.current()
  const cluster = await LocalCluster.start(3, { entry })
  try {
    const large = Path.join(cluster.folder, "large")
    writeApp(Path.join(cluster.folder, "small"), 0, 0)
    await deploy(cluster, entry, "small", progress)
    const small = await deploy(cluster, entry, "small", progress)
    writeApp(large, part === "limit" ? 99_990 : 30_000, part === "limit" ? 10_600 : 6_600)
    const first = await deploy(cluster, entry, "large", progress)
    await settle()
    const [redeploys, cold, direct] = [new Array<typeof first>(), new Array<number>(), new Array<number>()]
    // The first redeploy finds the app idle, and the others find it running.
    for (let at = 0; at < runs; at++) {
      const redeploy = await deploy(cluster, entry, "large", progress)
      redeploys.push(redeploy)
      await settle()
      direct.push(await timed(() => runDirectly(large)))
      cold.push(
        await timed(async () => {
          const { body, headers, status } = await redeploy.node.call("/function/large")
          if (status !== 200) throw new Error(body)
          if (headers["x-shoal-start"] === "warm") throw new Error("the instance was still running")
        })
      )
      progress(`cold start: ${cold[at]?.toFixed(0)} ms, run directly: ${direct[at]?.toFixed(0)} ms`)
    }
    const compare = (name: string, key: "seconds" | "cpuSeconds"): Row =>
      row(name, "s", redeploys.map((each) => each[key]), { name: "small app", p50: small[key] })
    return [
      row("large-app.first-deploy", "s", [first.seconds]),
      compare("large-app.redeploy", "seconds"),
      compare("large-app.redeploy-cpu-time", "cpuSeconds"),
      row("large-app.uploaded", "MB", redeploys.map(({ megabytes }) => megabytes), {
        name: "first deploy",
        p50: first.megabytes
      }),
      row("large-app.cold-start", "ms", cold, { name: "run directly", p50: median(direct) }),
      row("large-app.node-peak-memory", "MB", [Math.max(...cluster.nodes.map(peakMemory))])
    ]
  } finally {
    await cluster.stop()
  }
}
