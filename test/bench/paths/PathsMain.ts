/** Compares the paths that app traffic takes with nginx and Caddy in front of the same server. Requires `wrk`,
 * `h2load`, `nginx`, `caddy` and `go`.
 *
 *     npm run bench -- paths [--only REGEXP --rounds N --seconds N --warmup SECONDS --proxies nginx,Caddy]
 *                            [--beside RELEASE|NAME=FILE] [--request-log]
 *
 * `--only` matches row names. `--beside` adds the previous release by its version, or another build's `cli/main.js`.
 * `--request-log` adds a cluster that logs every request. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { parseArgs } from "node:util"
import * as Programs from "../../tools/Programs.ts"
import * as Builds from "../Builds.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import { machine, median } from "../Row.ts"
import * as Proxies from "./Proxies.ts"
import * as Workloads from "./Workloads.ts"

type Workload = keyof typeof Workloads.all

const rowsOf = (server: Proxies.Server, ...workloads: ReadonlyArray<Workload>) =>
  workloads.flatMap((workload) =>
    (["local", "forwarded"] as const).map((route) => ({
      name: `${server}, ${workload}, ${route}`,
      server,
      workload,
      route
    }))
  )

const { values } = parseArgs({
  options: {
    only: { type: "string", default: "" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "1" },
    warmup: { type: "string", default: "8" },
    proxies: { type: "string", default: "nginx,Caddy" },
    beside: { type: "string", multiple: true, default: [] },
    "request-log": { type: "boolean", default: false }
  }
})

const rows = [
  ...rowsOf("worker", "small"),
  ...rowsOf("app", "small"),
  ...rowsOf("command", "small"),
  ...rowsOf("go", "small"),
  ...rowsOf("app", "64 KiB", "1 MiB", "1 MiB upload", "HTTPS", "HTTP/2", "WebSocket")
].filter(({ name }) => new RegExp(values.only).test(name))
if (rows.length === 0) throw new Error(`no row matches "${values.only}"; rows have names such as "app, 1 MiB, local"`)
const proxies = (["nginx", "Caddy"] as const).filter((name) => values.proxies.includes(name))
Programs.need(
  ...proxies.map((name) => name === "Caddy" ? "caddy" : name),
  ...rows.some(({ server }) => server === "go") ? ["go"] as const : [],
  ...rows.some(({ workload }) => workload === "HTTPS" || workload === "HTTP/2") ? ["h2load"] as const : []
)

await using stack = new AsyncDisposableStack()
const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-paths-"))
stack.defer(() => Fs.rmSync(folder, { recursive: true, force: true }))
const context = { stack, folder, servers: [...new Set(rows.map(({ server }) => server))] }
Proxies.prepare(context)
const contestants = [await Proxies.shoal(context, "Shoal", Builds.current())]
if (values["request-log"]) {
  contestants.push(await Proxies.shoal(context, "logged", Builds.current(), { SHOAL_REQUEST_LOG: "all" }))
}
for (const build of values.beside) {
  const [name = "", file = Builds.recorded(name)] = build.split("=")
  contestants.push(await Proxies.shoal(context, name, Path.resolve(file)))
}
for (const name of proxies) contestants.push(await Proxies.proxy(context, name))

const measure = async ({ pids, target }: Proxies.Contestant, row: typeof rows[number], seconds: string) => {
  const cpuTime = () => pids.reduce((sum, pid) => sum + ProcessTree.threadTime(pid), 0)
  const before = cpuTime()
  const { calls, perSecond } = await Workloads.all[row.workload](target(row.server, row.route), Number(seconds))
  return { rate: perSecond, cost: (cpuTime() - before) / calls }
}

const print = (columns: ReadonlyArray<string>) => process.stdout.write(`| ${columns.join(" | ")} |\n`)
const whole = (samples: ReadonlyArray<number>) => Math.round(median(samples)).toLocaleString("en-US")
const range = (samples: ReadonlyArray<number>) => `${whole([Math.min(...samples)])} to ${whole([Math.max(...samples)])}`
const names = contestants.map(({ name }) => name)
const titles = ["Path", ...names, ...names.slice(1).map((name) => `Relative to ${name}`)]
process.stdout.write(
  `${machine}\nCalls per second, range, and CPU time per call of all processes but the load generator\n\n`
)
print(titles)
print(titles.map(() => "---"))
// V8 takes several seconds to optimize a path, and discards optimized code in an idle process. So each row is measured
// right after its own warmup.
for (const row of rows) {
  const cells = contestants.map((contestant) => ({ contestant, rates: Array.of<number>(), costs: Array.of<number>() }))
  for (const { contestant } of cells) await measure(contestant, row, values.warmup)
  for (let round = 0; round < Number(values.rounds); round++) {
    for (const { contestant, costs, rates } of round % 2 === 0 ? cells : cells.toReversed()) {
      const { cost, rate } = await measure(contestant, row, values.seconds)
      rates.push(rate)
      costs.push(cost)
    }
  }
  const [own = 0, ...others] = cells.map(({ rates }) => median(rates))
  const figures = cells.map(({ costs, rates }) => `${whole(rates)} (${range(rates)}; ${whole(costs)} µs)`)
  print([row.name, ...figures, ...others.map((rate) => (own / rate).toFixed(2))])
}
