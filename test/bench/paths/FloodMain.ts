/** Floods one app over keep-alive connections while another app on the same node gets 100 new visitors per second, and
 * compares the result with nginx. Requires `wrk`, `h2load`, `nginx` and `go`.
 *
 *     npm run bench -- flood [--protocol http|https|h2 --connections N --rounds N --seconds N --beside RELEASE] */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Https from "node:https"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { createSecureContext } from "node:tls"
import { parseArgs, promisify } from "node:util"
import * as Programs from "../../tools/Programs.ts"
import * as Builds from "../Builds.ts"
import { machine, median } from "../Row.ts"
import * as Proxies from "./Proxies.ts"
import type { Target } from "./Workloads.ts"

const { values } = parseArgs({
  options: {
    protocol: { type: "string", default: "http" },
    connections: { type: "string", default: "2000" },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "8" },
    beside: { type: "string", multiple: true, default: [] }
  }
})
if (values.protocol !== "http") Programs.need("h2load")
const seconds = Number(values.seconds)
const secureContext = createSecureContext()

const floodTls = async ({ host, tls }: Target, connections: string, seconds: number) => {
  const args = [
    `-c${connections}`,
    `-D${seconds}`,
    // Otherwise, h2load waits forever on a connection whose handshake ends after the run.
    `--connection-active-timeout=${seconds + 1}`,
    `--connect-to=127.0.0.1:${tls}`,
    ...values.protocol === "h2" ? [] : ["--h1"]
  ]
  const { stdout } = await promisify(execFile)("h2load", [...args, `https://tls.${host}:${tls}/`])
  const [, served, ...others] = /status codes: (\d+) 2xx, \d+ 3xx, (\d+) 4xx, (\d+) 5xx/.exec(stdout) ?? []
  return { served: Number(served) / seconds, refused: (Number(others[0]) + Number(others[1])) / seconds }
}

/** Returns the calls served and refused per second. */
const flood = async (target: Target, connections: string, seconds: number) => {
  if (values.protocol !== "http") return floodTls(target, connections, seconds)
  const { host, plain } = target
  const args = ["-t1", `-c${connections}`, `-d${seconds}s`, "--timeout=30s", "-H", `Host: ${host}`]
  const { stdout } = await promisify(execFile)("wrk", [...args, `http://127.0.0.1:${plain}/`])
  const refused = Number(/Non-2xx.*: (\d+)/.exec(stdout)?.[1] ?? 0)
  return { served: (Number(/(\d+) requests in/.exec(stdout)?.[1]) - refused) / seconds, refused: refused / seconds }
}

/** Returns the latency of one request on a new connection, or Infinity if it fails. */
const visit = ({ host, plain, tls }: Target): Promise<number> =>
  new Promise((done) => {
    const began = performance.now()
    // The contestants have self-signed certificates.
    const secure = { port: tls, headers: { host: `tls.${host}` }, secureContext, rejectUnauthorized: false }
    const [client, target] = values.protocol === "http" ? [Http, { port: plain, headers: { host } }] : [Https, secure]
    client.get({ host: "127.0.0.1", agent: false, ...target }, (response) => {
      response.resume().on("end", () => done(response.statusCode === 200 ? performance.now() - began : Infinity))
    }).on("error", () => done(Infinity))
  })

const measure = async ({ target }: Proxies.Contestant): Promise<ReadonlyArray<number>> => {
  const [busy, quiet] = [target("app", "local"), target("go", "local")]
  const calm = await flood(busy, "32", Math.ceil(seconds / 4))
  const flooding = flood(busy, values.connections, seconds)
  await sleep(seconds * 400)
  const [began, visits] = [performance.now(), Array.of<Promise<number>>()]
  while (visits.length < seconds * 50) {
    await sleep(Math.max(0, began + visits.length * 10 - performance.now()))
    visits.push(visit(quiet))
  }
  const waits = (await Promise.all(visits)).sort((a, b) => a - b)
  const { refused, served } = await flooding
  return [median(waits), waits[Math.floor(waits.length * 0.99)] ?? 0, served, refused, 100 * served / calm.served]
}

await using stack = new AsyncDisposableStack()
const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-flood-"))
stack.defer(() => Fs.rmSync(folder, { recursive: true, force: true }))
const context: Proxies.Context = { stack, folder, servers: ["app", "go"] }
Proxies.prepare(context)
const contestants = [await Proxies.shoal(context, "Shoal", Builds.current()), await Proxies.proxy(context, "nginx")]
for (const release of values.beside) contestants.push(await Proxies.shoal(context, release, Builds.recorded(release)))

const rows = contestants.map((contestant) => ({ contestant, runs: Array.of<ReadonlyArray<number>>() }))
for (const { contestant } of rows) await flood(contestant.target("app", "local"), "32", seconds)
for (let round = 0; round < Number(values.rounds); round++) {
  for (const { contestant, runs } of round % 2 === 0 ? rows : rows.toReversed()) runs.push(await measure(contestant))
}
const titles = ["Quiet app, p50 in ms", "p99", "Served per second", "Refused", "Percent of the rate at 32 connections"]
const table = [
  ["Gateway", ...titles],
  ["---", ...titles.map(() => "---")],
  ...rows.map(({ contestant, runs }) => [
    contestant.name,
    ...titles.map((_, at) => Math.round(median(runs.map((run) => run[at] ?? 0))))
  ])
]
process.stdout.write(`${machine}\n\n${table.map((row) => `| ${row.join(" | ")} |\n`).join("")}`)
