/** Counts the functions that lose their warm instance in planned changes to a cluster. A third of the functions are
 * called every two seconds, and the rest only between changes. */
import * as Fs from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import manifest from "../../../package.json" with { type: "json" }
import * as UpgradePackage from "../../e2e/UpgradePackage.ts"
import { sum, tally } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"

/** Each function takes `loadMs` to load. Instances are counted `settle` seconds after each step. */
export const defaults = {
  steps: "restart,add,upgrade",
  nodes: 3,
  functions: 45,
  loadMs: 500,
  settle: 30,
  driver: "in-place",
  isolation: "required",
  root: 1
}

/** The largest acceptable difference between a node's instances and the mean, as a share of the mean. */
const maxSkew = 0.5
const callIntervalMs = 2000
/** How long the traffic runs before each step. */
const leadMs = 10_000
const betweenRestartsMs = 5000
const upgradeMs = 900_000

const releases = `${Fleet.scratch}/releases`
const [major, minor] = manifest.version.split(".")
const nextVersion = `${major}.${Number(minor) + 1}.0`
const tarball = `shoal-${nextVersion}.tgz`

interface Result extends Fleet.Reply {
  readonly name: string
}

interface Outcome {
  readonly step: string
  readonly failed: number
  /** The number of functions that waited for a start. */
  readonly waited: number
  readonly skew: number
}

/** The nodes, behind a load balancer that knows which of them are being started or stopped. */
class Cluster {
  readonly #options: typeof defaults
  readonly #serving = new Set<number>()
  #size = 0
  #turn = 0

  constructor(options: typeof defaults) {
    this.#options = options
  }

  get nodes(): ReadonlyArray<number> {
    return [...Array(this.#size).keys()]
  }

  /** Tries another node if a connection is refused. */
  async call(name: string, retries = 3): Promise<Result> {
    const node = [...this.#serving][this.#turn++ % this.#serving.size] ?? 0
    const reply = await Fleet.request(node, `/function/${name}`)
    return reply.body.includes("ECONNREFUSED") && retries > 0 ? this.call(name, retries - 1) : { ...reply, name }
  }

  add(): Promise<void> {
    return this.#start(this.#size++)
  }

  async restart(): Promise<void> {
    for (const node of this.nodes.toReversed()) {
      this.#serving.delete(node)
      await Fleet.stop(node)
      await this.#start(node)
      await sleep(betweenRestartsMs)
    }
  }

  /** Resolves once every node runs the next release. With `processes`, an old process answers on the same port until it
   * exits, and its metrics would be mistaken for those of its replacement. */
  async upgrade(): Promise<void> {
    const replaced = this.#options.driver === "processes" ? this.nodes.flatMap(Fleet.pidsOf) : []
    Fs.renameSync(`${Fleet.scratch}/${tarball}`, `${releases}/${tarball}`)
    const deadline = performance.now() + upgradeMs
    for (let state = ""; !state.includes(`"phase":"over"`) || replaced.some(Fleet.isRunning); await sleep(1000)) {
      if (performance.now() > deadline) throw new Error(`the upgrade did not end: ${state.slice(0, 400)}`)
      state = (await Fleet.admin(0, "/system/release")).body
    }
    const { body } = await Fleet.admin(0, "/system/members")
    const upgraded = body.split(`"release":"${nextVersion}"`).length - 1
    if (upgraded < this.#size) throw new Error(`${upgraded} of ${this.#size} nodes run ${nextVersion}: ${body}`)
  }

  async #start(node: number): Promise<void> {
    const { driver, isolation, root } = this.#options
    const flags = ["--releases", releases, "--release-hold", "10s", "--release-calls", "0", "--infrastructure", driver]
    // After an upgrade with `processes`, the seed gossips on its second port.
    if (driver === "processes" && node > 0) flags.push("--join", `127.0.0.1:${Fleet.gossipPortOf(0) + 1}`)
    await Fleet.start(node, isolation, { flags, isRoot: root === 1 })
    this.#serving.add(node)
  }
}

const countInstances = async (node: number): Promise<number> => {
  const { body, status } = await Fleet.admin(node, "/metrics")
  const count = /^shoal_gateway_instances(?:\{.*\})? (\d+)$/m.exec(body)?.[1]
  if (count === undefined) throw new Error(`n${node} did not report its instances: ${status} ${body.slice(0, 200)}`)
  return Number(count)
}

const report = (step: string, results: ReadonlyArray<Result>, counts: ReadonlyArray<number>): Omit<Outcome, "step"> => {
  const failures = results.filter(({ body, name, status }) => status !== 200 || body !== name)
  const waited = new Set(results.filter(({ headers }) => "x-shoal-start-wait" in headers).map(({ name }) => name)).size
  const mean = sum(counts) / counts.length
  console.log(
    `${step}: ${failures.length} of ${results.length} calls failed; ${waited} functions waited for a start;`,
    `instances ${counts.join(" ")}`
  )
  if (failures.length > 0) console.log(tally(failures.map(Fleet.describe)))
  return { failed: failures.length, waited, skew: Math.max(...counts.map((count) => Math.abs(count / mean - 1))) }
}

export const run = async (options: typeof defaults): Promise<boolean> => {
  const { functions, loadMs, settle } = options
  const steps = options.steps.split(",")
  Fs.mkdirSync(releases)
  if (steps.includes("upgrade")) await UpgradePackage.pack(Fleet.scratch, nextVersion)
  const cluster = new Cluster(options)
  for (let count = 0; count < options.nodes; count++) await cluster.add()
  const names = Array.from({ length: functions }, (_, index) => `f${index}`)
  const load = `await new Promise((resolve) => setTimeout(resolve, ${loadMs}))`
  await Fleet.inTurn(names, (name) => Fleet.mustDeploy(name, `${load}\n${Fleet.hello(name)}`))

  const callAll = (): Promise<ReadonlyArray<Result>> => Fleet.inTurn(names, (name) => cluster.call(name))
  const busy = Math.ceil(functions / 3)
  const calls: Array<Promise<Result>> = []
  const traffic = setInterval(() => calls.push(cluster.call(`f${calls.length % busy}`)), callIntervalMs / busy)

  const outcomes = await Fleet.inTurn(steps, async (step): Promise<Outcome> => {
    await callAll()
    await sleep(leadMs)
    const [first, began] = [calls.length, performance.now()]
    if (step === "restart") await cluster.restart()
    if (step === "upgrade") await cluster.upgrade()
    // Spreading is gradual, so a new node gets twice as long.
    if (step === "add") await cluster.add().then(() => sleep(1000 * settle))
    const title = `${step} (${((performance.now() - began) / 1000).toFixed(0)} s)`
    await sleep(1000 * settle)
    const counts = await Fleet.inTurn(cluster.nodes, countInstances)
    const results = [...await callAll(), ...await Promise.all(calls.slice(first))]
    return { step, ...report(title, results, counts) }
  })
  clearInterval(traffic)
  const failed = sum(outcomes.map((outcome) => outcome.failed))
  const kills = sum(cluster.nodes.map(Fleet.kernelKills))
  const summaries = outcomes.map(({ skew, step, waited }) =>
    `${step}: ${waited} waited, nodes within ${(100 * skew).toFixed(0)}% of the mean`
  )
  console.log(`of ${functions} functions, ${summaries.join("; ")}; ${failed} calls failed; kernel kills ${kills}`)
  return failed === 0 && kills === 0 && outcomes.every(({ skew, waited }) => waited === 0 && skew <= maxSkew)
}
