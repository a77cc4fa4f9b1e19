/** Counts the functions that lose their warm instance in planned changes to a cluster. A third of the functions are
 * called every two seconds, and the rest only between changes. An app with a volume is called throughout. */
import { execFileSync } from "node:child_process"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as LongConnections from "../../tools/LongConnections.ts"
import { Webhook } from "../../tools/Webhook.ts"
import { Cluster, type Result } from "./Cluster.ts"
import { quantile, sum, tally } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

/** Each function takes `loadMs` to load. Instances are counted `settle` seconds after each step. */
export const defaults = {
  steps: "restart,add,upgrade",
  nodes: 3,
  functions: 45,
  group: "",
  loadMs: 500,
  settle: 30,
  connections: 1,
  driver: "in-place",
  isolation: "required",
  root: 1
}

/** The largest acceptable difference between a node's instances and the mean, as a share of the mean. */
const maxSkew = 0.5
const callIntervalMs = 2000
const volumeIntervalMs = 250
/** How long the traffic runs before each step. */
const leadMs = 10_000
/** A failure at the end of the last step has been announced after this long. */
const alertDelayMs = 70_000

interface Outcome {
  readonly step: string
  readonly failed: number
  /** The number of functions that waited for a start. */
  readonly waited: number
  readonly skew: number
}

const report = (step: string, results: ReadonlyArray<Result>, counts: ReadonlyArray<number>): Omit<Outcome, "step"> => {
  const failures = results.filter(({ body, name, status }) => status !== 200 || body !== name)
  // An app with a volume cannot move, so it always starts again.
  const movable = results.filter(({ name }) => name !== "notes")
  const waited = new Set(movable.filter(({ headers }) => "x-shoal-start-wait" in headers).map(({ name }) => name)).size
  const mean = sum(counts) / counts.length
  console.log(
    `${step}: ${failures.length} of ${results.length} calls failed; ${waited} functions waited for a start;`,
    `instances ${counts.join(" ")}`
  )
  if (failures.length > 0) console.log(tally(failures.map(Fleet.describe)))
  return { failed: failures.length, waited, skew: Math.max(...counts.map((count) => Math.abs(count / mean - 1))) }
}

const latencyOf = (results: ReadonlyArray<Result>): string =>
  [0.5, 0.99, 1].map((q) => quantile(results.map(({ ms }) => ms), q).toFixed(0)).join(" / ")

export const run = async (options: typeof defaults): Promise<boolean> => {
  const { functions, group, loadMs, settle } = options
  const steps = options.steps.split(",")
  const cluster = await Cluster.start(options)
  const names = Array.from({ length: functions }, (_, index) => `f${index}`)
  const load = `await new Promise((resolve) => setTimeout(resolve, ${loadMs}))`
  await Fleet.inTurn(names, (name) => Fleet.mustDeploy(name, `${load}\n${Fleet.hello(name)}`, { group }))
  for (const app of ["live", "notes"] as const) {
    const target = ["--server", Fleet.urlOf(0), "--key-file", `${Fleet.scratch}/key`]
    execFileSync(process.execPath, [Fleet.cli, ...LongConnections.write(Fleet.scratch, app), ...target], {
      stdio: "pipe"
    })
  }

  const webhook = await Webhook.start()
  const settings = JSON.stringify({ webhook: webhook.url(), format: "text" })
  const enabled = await Fleet.admin(0, "/system/alerts", settings, "PUT")
  if (enabled.status !== 200) throw new Error(`cannot enable alerts: ${Fleet.describe(enabled)}`)

  const callAll = (): Promise<ReadonlyArray<Result>> => Fleet.inTurn(names, (name) => cluster.call(name))
  const busy = Math.ceil(functions / 3)
  const calls: Array<Promise<Result>> = []
  const traffic = setInterval(() => calls.push(cluster.call(`f${calls.length % busy}`)), callIntervalMs / busy)

  const outcomes = await Fleet.inTurn(steps, async (step): Promise<Outcome> => {
    await callAll()
    const quiet = calls.length
    const disconnect = LongConnections.keepOpen(options.connections === 1 ? cluster.nodes.map(Fleet.urlOf) : [])
    const writes: Array<Promise<Result>> = []
    const writing = setInterval(() => writes.push(cluster.call("notes", { body: "{}" })), volumeIntervalMs)
    await sleep(leadMs)
    const [first, began] = [calls.length, performance.now()]
    if (step === "restart") await cluster.restart()
    if (step === "upgrade") await cluster.upgrade()
    // Spreading is gradual, so a new node gets twice as long.
    if (step === "add") await cluster.add().then(() => sleep(1000 * settle))
    const title = `${step} (${((performance.now() - began) / 1000).toFixed(0)} s)`
    const [before, during] = await Promise.all(
      [calls.slice(quiet, first), calls.slice(first)].map((_) => Promise.all(_))
    )
    console.log(`latency in ms, p50 / p99 / max: ${latencyOf(before ?? [])} before, ${latencyOf(during ?? [])} during`)
    clearInterval(writing)
    const written = await Promise.all(writes)
    const { sockets, streams } = disconnect()
    console.log(`the volume's app: ${latencyOf(written)}; ${streams} streams and ${sockets} WebSockets were opened`)
    await sleep(1000 * settle)
    const counts = await cluster.countInstances()
    const results = [...await callAll(), ...await Promise.all(calls.slice(first)), ...written]
    return { step, ...report(title, results, counts) }
  })
  await sleep(alertDelayMs)
  clearInterval(traffic)
  webhook.close()
  console.log([`${webhook.lines.length} alerts were sent`, ...webhook.lines].join("\n  "))
  const failed = sum(outcomes.map((outcome) => outcome.failed))
  const kills = sum(cluster.nodes.map(Fleet.kernelKills))
  const summaries = outcomes.map(({ skew, step, waited }) =>
    `${step}: ${waited} waited, nodes within ${(100 * skew).toFixed(0)}% of the mean`
  )
  console.log(`of ${functions} functions, ${summaries.join("; ")}; ${failed} calls failed; kernel kills ${kills}`)
  return failed === 0 && kills === 0 && webhook.lines.length === 0 &&
    outcomes.every(({ skew, waited }) => waited === 0 && skew <= maxSkew)
}
