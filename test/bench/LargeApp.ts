/** Measures an app with 30,000 files and 200 MB: the time and upload of a redeploy after a one-line change, and the
 * time of a cold start. `--part limit` uses 100,000 files and nearly 1 GiB instead.
 *
 * The controls are the first deploy, a redeploy of the same server without its dependencies (which includes the same
 * health check), and running the server directly. */
import { spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Project from "../bundler/Project.ts"
import { LocalCluster, shoal } from "../e2e/LocalCluster.ts"
import { median, type Row, row } from "./Row.ts"

const server = (text: string): string =>
  `import { createServer } from "node:http"
const server = createServer((_, response) => response.end("${text}"))
server.listen(process.env.PORT, () => console.log(server.address().port))\n`

const writeApp = (folder: string, files: number, fileBytes: number): void => {
  Project.write(folder, { "function.json": JSON.stringify({ command: [process.execPath, "server.mjs"] }) })
  for (let at = 0; at < files; at++) {
    const path = at % 60 === 0 ? `routes/${at}.js` : `node_modules/package-${at % 700}/lib/${at % 3500}/module-${at}.js`
    Project.write(folder, { [path]: randomBytes(fileBytes / 2).toString("hex") })
  }
}

const timed = async (work: () => Promise<unknown>): Promise<number> => {
  const startedAt = performance.now()
  await work()
  return performance.now() - startedAt
}

const runDirectly = async (cwd: string): Promise<void> => {
  const child = spawn(process.execPath, ["server.mjs"], { cwd, env: { PORT: "0" } })
  const [port] = await once(child.stdout, "data")
  await fetch(`http://127.0.0.1:${Number(String(port))}`).then((response) => response.text())
  child.kill()
}

export const run = async (
  progress: (line: string) => void,
  { part, runs = 5 }: { readonly runs?: number; readonly part?: string }
): Promise<ReadonlyArray<Row>> => {
  const cluster = await LocalCluster.start(3)
  try {
    const node = cluster.node("n1")
    let edits = 0
    const deploy = async (name: string) => {
      const [folder, text] = [Path.join(cluster.folder, name), `edit ${++edits}`]
      Project.write(folder, { "server.mjs": server(text) })
      const startedAt = performance.now()
      const { code, stderr, stdout } = await shoal(
        ["deploy", folder, "--idle", "5s", "--server", node.http, "--json"],
        {
          env: { XDG_CACHE_HOME: Path.join(cluster.folder, "cache") }
        }
      )
      const seconds = (performance.now() - startedAt) / 1000
      if (code !== 0) throw new Error(stderr + stdout)
      const { body } = await node.call(`/function/${name}`)
      if (String(body) !== text) throw new Error(`expected "${text}", but got ${String(body)}`)
      const { started, uploadedBytes } = JSON.parse(stdout)
      progress(`${name}: ${seconds.toFixed(2)} s, ${uploadedBytes} bytes, started in ${started.tookMs} ms`)
      await sleep(2000)
      return { seconds, megabytes: uploadedBytes / 1e6 }
    }
    const large = Path.join(cluster.folder, "large")
    writeApp(Path.join(cluster.folder, "small"), 0, 0)
    writeApp(large, part === "limit" ? 99_990 : 30_000, part === "limit" ? 10_600 : 6_600)
    await deploy("small")
    const [small, first] = [await deploy("small"), await deploy("large")]
    await sleep(8000) // The node makes its first spare directory.
    const redeploys = []
    for (let at = 0; at < runs; at++) redeploys.push(await deploy("large"))
    const [cold, direct] = [new Array<number>(), new Array<number>()]
    for (let at = 0; at < runs; at++) {
      await sleep(9000) // The instance stops.
      direct.push(await timed(() => runDirectly(large)))
      cold.push(
        await timed(async () => {
          const { headers } = await node.call("/function/large")
          if (headers["x-shoal-start"] === "warm") throw new Error("the instance was still running")
          progress(`started on ${String(headers["x-shoal-node"])}: ${String(headers["server-timing"])}`)
        })
      )
    }
    const status = `/proc/${node.process.pid}/status`
    const peak = Number(/VmHWM:\s*(\d+)/.exec(Fs.readFileSync(status, "utf8"))?.[1]) / 1000
    return [
      row("large-app.first-deploy", "s", [first.seconds]),
      row("large-app.redeploy", "s", redeploys.map(({ seconds }) => seconds), {
        name: "small app",
        p50: small.seconds
      }),
      row("large-app.uploaded", "MB", redeploys.map(({ megabytes }) => megabytes), {
        name: "first deploy",
        p50: first.megabytes
      }),
      row("large-app.cold-start", "ms", cold, { name: "run directly", p50: median(direct) }),
      row("large-app.node-peak-memory", "MB", [peak])
    ]
  } finally {
    await cluster.stop()
  }
}
