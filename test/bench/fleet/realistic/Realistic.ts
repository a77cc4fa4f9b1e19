/** Takes functions with real dependencies through secret rotations and planned changes to the cluster, under traffic. */
import { setTimeout as sleep } from "node:timers/promises"
import * as Programs from "../../../tools/Programs.ts"
import { Cluster } from "../Cluster.ts"
import { sum, tally } from "../Figures.ts"
import * as Fleet from "../Fleet.ts"
import { Backends } from "./Backends.ts"
import * as Evictions from "./Evictions.ts"
import * as Mischief from "./Mischief.ts"
import * as Project from "./Project.ts"
import { type Call, checkOrders, Traffic } from "./Traffic.ts"

/** The traffic runs for `warmup` seconds before the first step, and for `settle` seconds after each. The steps
 * repeat for at least `minutes`, and `speed` multiplies the rate of calls. */
export const defaults = {
  steps: "gradual,rotate,restart,add,upgrade",
  nodes: 3,
  functions: 50,
  group: "",
  warmup: 60,
  settle: 30,
  minutes: 0,
  speed: 1,
  driver: "in-place",
  isolation: "required",
  root: 0
}

/** After a default rotation, old instances may take calls for this long. */
const rotationMs = 2000

interface Parts {
  readonly backends: Backends
  readonly cluster: Cluster
  readonly traffic: Traffic
  readonly group: string
  /** Deploys a new version of the next function. */
  readonly redeploy: () => Promise<void>
  readonly problems: Array<string>
}

const setKey = ({ backends, traffic }: Parts, flags: ReadonlyArray<string> = []): Promise<void> => {
  const key = backends.issueKey()
  traffic.acceptKey(key)
  return Project.shoal(["secret", "set", Project.secret, ...flags], key)
}

const perform = async (parts: Parts, step: string): Promise<void> => {
  const { cluster, traffic } = parts
  if (step === "gradual") await setKey(parts, ["--gradual"])
  if (step === "rotate") await setKey(parts).then(() => sleep(rotationMs))
  if (step === "restart") await cluster.restart()
  if (step === "add") await cluster.add()
  if (step === "upgrade") await cluster.upgrade()
  if (step === "misbehave") parts.problems.push(...await Mischief.run(parts.group, parts.redeploy))
  traffic.revokeOldKeys()
}

/** Runs a step and reports it. Returns its calls. */
const measure = async (parts: Parts, step: string, settleMs: number): Promise<ReadonlyArray<Call>> => {
  const { backends, cluster, traffic } = parts
  const countKills = (): number => sum(cluster.nodes.map(Fleet.kernelKills))
  const killsBefore = countKills()
  const began = performance.now()
  let title = step
  const evictions = await Evictions.during(cluster, async () => {
    await perform(parts, step)
    if (step !== "warmup") title += ` (${((performance.now() - began) / 1000).toFixed(0)} s)`
    await sleep(settleMs)
  })
  const warm = await Fleet.countWarm()
  const instances = await cluster.countInstances()
  // Rarely called functions would otherwise wait for their start in a later step.
  await traffic.callAll()
  const calls = checkOrders(await traffic.take(), await backends.orders())
  const failures = calls.flatMap(({ name, problem }) => problem === undefined ? [] : [`${name}: ${problem}`])
  const waited = new Set(calls.filter(({ hasWaited }) => hasWaited).map(({ name }) => name))
  console.log(
    `${title}: ${failures.length} of ${calls.length} calls failed; ${waited.size} functions waited for a start;`,
    `${warm} warm; instances ${instances.join(" ")}; evictions ${evictions}; kernel kills ${countKills() - killsBefore}`
  )
  if (failures.length > 0) console.log(`  failed: ${tally(failures)}`)
  if (waited.size > 0) console.log(`  waited: ${[...waited].join(" ")}`)
  return calls
}

export const run = async (options: typeof defaults): Promise<boolean> => {
  Programs.need("pg_ctlcluster")
  const steps = options.steps.split(",")
  const members = Project.plan(options.functions).map((_) => ({ ..._, intervalMs: _.intervalMs / options.speed }))
  const backends = new Backends()
  try {
    await backends.start()
    Project.create()
    const cluster = await Cluster.start(options)
    let redeploys = 0
    const redeploy = async (): Promise<void> => {
      const member = members[redeploys++ % members.length]
      if (member !== undefined) await Project.deploy(member, { ...backends.env, BUILD: `${redeploys}` }, options.group)
    }
    const parts: Parts = {
      ...options,
      backends,
      cluster,
      traffic: new Traffic(cluster, members),
      redeploy,
      problems: []
    }
    await setKey(parts)
    await Project.shoal(["secret", "set", "DATABASE_URL"], backends.databaseUrl)
    await Fleet.inTurn(members, (member) => Project.deploy(member, backends.env, options.group))
    console.log(`deployed ${tally(members.map(({ kind }) => kind))}`)
    parts.traffic.start()
    const warmup = await measure(parts, "warmup", 1000 * options.warmup)
    // Spreading is gradual, so a new node gets twice as long.
    const runStep = (step: string) => measure(parts, step, (step === "add" ? 2000 : 1000) * options.settle)
    const measured: Array<ReadonlyArray<Call>> = []
    const end = performance.now() + 60_000 * options.minutes
    do measured.push(...await Fleet.inTurn(steps, runStep))
    while (performance.now() < end)
    // A POST may run again after its step was reported.
    const calls = checkOrders([...warmup, ...measured.flat()], await backends.orders())
    const failed = calls.filter(({ problem }) => problem !== undefined).length
    const posts = calls.filter(({ order }) => order !== undefined).length
    console.log(`of ${members.length} functions, ${failed} of ${calls.length} calls failed (${posts} were POSTs)`)
    if (!steps.includes("misbehave")) return failed === 0
    // A POST cannot be repeated if it may have started in a process that died or stalled.
    const crashed = calls.filter(Mischief.isBesideCrash).length
    for (const call of calls.filter(({ problem }) => problem !== undefined).slice(0, 20)) {
      console.log(`  ${Mischief.describe(call)}`)
    }
    console.log(`${crashed} of those were POSTs beside a crash; ${redeploys} redeploys; ${tally(parts.problems)}`)
    return failed === crashed && parts.problems.length === 0
  } finally {
    await backends.stop()
  }
}
