/** Starts Shoal and the peers that `durable.sh` installed, and measures the CPU time of their servers. Each peer listens
 * on the port of an unused node. */
import { execFileSync, spawn } from "node:child_process"
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { waitUntil } from "../../tools/Waiting.ts"
import { sum } from "../fleet/Figures.ts"
import * as Fleet from "../fleet/Fleet.ts"
import { median } from "../Row.ts"
import * as Meter from "./Meter.ts"
import * as Store from "./Store.ts"

export interface Engine {
  readonly name: string
  /** Sends a request for one of the callers, and returns the JSON of its response. */
  readonly send: (body: Readonly<Record<string, unknown>>, caller: number) => Promise<unknown>
  readonly clocks: Meter.Contestant["clocks"]
}

/** The CPU time of each part for one call, in microseconds. */
export type Cost = ReadonlyMap<string, number>

export const nodes = [0, 1, 2]
const peers = process.env["PEERS"] ?? ""
/** Some engines finish their bookkeeping after they have answered. */
const settleMs = 300

export const range = (length: number): Array<number> => Array.from({ length }, (_, index) => index)

export const post = async (node: number, path: string, body: unknown): Promise<unknown> => {
  const reply = await Fleet.request(node, path, JSON.stringify(body), { "content-type": "application/json" })
  if (reply.status < 200 || reply.status > 299) throw new Error(`${path} failed: ${reply.status} ${reply.body}`)
  return JSON.parse(reply.body)
}

const launch = (name: string, [command = "", ...args]: ReadonlyArray<string>, env = {}, uid?: number): number => {
  const log = Fs.openSync(`${Fleet.scratch}/${name}.log`, "a")
  const options = { cwd: Fleet.scratch, env: { ...process.env, ...env }, uid }
  const { pid } = spawn(command, args, { ...options, stdio: ["ignore", log, log] })
  if (pid === undefined) throw new Error(`cannot start ${command}`)
  return pid
}

/** Starts a primary with two synchronous standbys, so that a commit has three synced copies, as on Shoal. */
const startPostgres = async (port: number): Promise<ReadonlyArray<number>> => {
  const bin = process.env["PG_BIN"] ?? `/usr/lib/postgresql/${Fs.readdirSync("/usr/lib/postgresql")[0]}/bin`
  const uid = 65_534
  Fs.chmodSync(Fleet.scratch, 0o711)
  const cwd = Fs.mkdtempSync(`${Fleet.scratch}/postgres-`)
  Fs.chownSync(cwd, uid, uid)
  const run = (line: string) => execFileSync("sh", ["-c", `${bin}/${line}`], { cwd, uid, stdio: "pipe" })

  return Fleet.inTurn(range(3), async (copy) => {
    const isPrimary = copy === 0
    run(
      isPrimary
        ? "initdb -N -A trust -U postgres 0"
        : `pg_basebackup -NR -c fast -h 127.0.0.1 -p ${port} -U postgres -D ${copy}`
    )
    const settings = isPrimary ? ["-c", "synchronous_standby_names=2 (*)"] : []
    const command = [`${bin}/postgres`, "-D", `${cwd}/${copy}`, "-p", `${port + copy}`, "-k", cwd, ...settings]
    const pid = launch(`postgres-${port + copy}`, command, {}, uid)
    await waitUntil("PostgreSQL is ready", () => run(`pg_isready -h 127.0.0.1 -p ${port + copy}`))
    return pid
  })
}

const portOf = (node: number): string => new URL(Fleet.urlOf(node)).port

const serve = async (name: string, node: number, command: ReadonlyArray<string>, env = {}): Promise<number> => {
  const pid = launch(name, command, { ...env, PORT: portOf(node) })
  await waitUntil(`${name} is ready`, async () => (await Fleet.request(node, "/")).status === 200)
  return pid
}

/** Runs `durable/NAME.js` on a PostgreSQL cluster of its own. */
export const onPostgres = async (name: string, node: number): Promise<Engine> => {
  const port = 5400 + 3 * node
  const databases = await startPostgres(port)
  const env = { DATABASE_URL: `postgres://postgres@127.0.0.1:${port}/postgres` }
  const app = await serve(name, node, [process.execPath, `${peers}/${name}.js`], env)
  const clocks = () => ({ app: Meter.treeMicros([app]), PostgreSQL: Meter.treeMicros(databases) })
  return { name, clocks, send: (body) => post(node, "/", body) }
}

/** One copy, in the process of its callers. */
export const deno = async (node: number): Promise<Engine> => {
  const command = [`${peers}/node_modules/@deno/linux-x64-glibc/deno`, "run", "-A", "--no-config", "--unstable-kv"]
  const app = await serve("deno", node, [...command, `${peers}/deno.js`], { DENO_NO_UPDATE_CHECK: "1" })
  return { name: "deno", clocks: () => ({ app: Meter.treeMicros([app]) }), send: (body) => post(node, "/", body) }
}

/** One copy. It takes the ports of three nodes. */
export const restate = async (node: number): Promise<Engine> => {
  const server = launch("restate", [`${peers}/node_modules/@restatedev/restate-server-linux-x64/bin/restate-server`], {
    DO_NOT_TRACK: "1",
    RESTATE_LOG_FILTER: "warn",
    RESTATE_INGRESS__BIND_ADDRESS: `127.0.0.1:${portOf(node)}`,
    RESTATE_ADMIN__BIND_ADDRESS: `127.0.0.1:${portOf(node + 1)}`
  })
  const app = launch("service", [process.execPath, `${peers}/restate.js`], { PORT: portOf(node + 2) })
  await waitUntil("Restate has the service", () => post(node + 1, "/deployments", { uri: Fleet.urlOf(node + 2) }))

  const clocks = () => ({ app: Meter.treeMicros([app]), Restate: Meter.treeMicros([server]) })
  return { name: "restate", clocks, send: (body) => post(node, `/Steps/${String(body["id"])}/run`, body) }
}

/** Starts three isolated nodes without root's privileges, and deploys a function with the default limits. */
export const startShoal = async (service: string, code: string, options: object): Promise<Engine["clocks"]> => {
  for (const node of nodes) await Store.join(node, 0)
  await Fleet.mustDeploy(service, code, { options })
  return Meter.clocksOf(nodes)
}

/** Makes calls for some time, and at least once for each caller. */
export const measure = async (
  { clocks }: Pick<Engine, "clocks">,
  { callers, seconds }: { readonly callers: number; readonly seconds: number },
  call: (caller: number) => Promise<unknown>
): Promise<Cost> => {
  const before = clocks()
  const end = performance.now() + 1000 * seconds
  let count = 0
  await Promise.all(
    range(callers).map(async (caller) => {
      do {
        await call(caller)
        count++
      } while (performance.now() < end)
    })
  )
  await sleep(settleMs)
  return Meter.since(clocks, before, count)
}

export const total = (cost: Cost): number => sum([...cost.values()])

/** Prints the median of the rounds, with its parts. */
export const print = (title: string, rounds: ReadonlyArray<Cost>): void => {
  const partOf = (part: string) => `${part} ${median(rounds.map((cost) => cost.get(part) ?? 0)).toFixed(0)}`
  const parts = [...rounds[0]?.keys() ?? []].map(partOf).join(", ")
  const totals = rounds.map(total)
  console.log(`${title}: ${median(totals).toFixed(0)} µs (${parts}); rounds: ${totals.map(Math.round).join(" ")}`)
}

/** Returns the median of the rounds' ratios, or NaN if an engine did not run. */
export const ratio = (ours: ReadonlyArray<Cost> = [], theirs: ReadonlyArray<Cost> = []): number =>
  ours.length === 0 || theirs.length === 0
    ? NaN
    : median(ours.map((cost, round) => total(cost) / total(theirs[round] ?? new Map())))
