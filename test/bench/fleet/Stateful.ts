/** Calls grouped functions that use the store, through a round-robin load balancer. The baseline is the same
 * handlers in one Node.js server per machine, with three synced copies of Valkey. */
import * as Fs from "node:fs"
import * as Programs from "../../tools/Programs.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as ProcessTree from "../functions/ProcessTree.ts"
import * as Goal from "../Goal.ts"
import * as Ballast from "../kv/Ballast.ts"
import * as Baselines from "../kv/Baselines.ts"
import { clocksOf } from "../kv/Meter.ts"
import * as Store from "../kv/Store.ts"
import { median } from "../Row.ts"
import { type Contestant, load, total } from "./Contestant.ts"
import { sum } from "./Figures.ts"
import * as Fleet from "./Fleet.ts"
import * as Steady from "./Steady.ts"

/** `keys` adds other keys to Shoal's store. `rate` first measures that many calls a second, before the full load and
 * after `settle` seconds at that rate, in which V8 optimizes the paths that they take. */
export const defaults = {
  nodes: 3,
  functions: 200,
  kinds: "plain,read,write",
  tuned: 0,
  keys: 0,
  rate: 0,
  settle: 90,
  connections: 48,
  warmup: 10,
  seconds: 4,
  rounds: 3
}

type Options = typeof defaults

const users = 1000
const holders = [0, 1, 2]
/** The CPU time per call, relative to the baseline's: by default, and with `tuned=1`. */
const goals: Readonly<Record<string, ReadonlyArray<number>>> = { plain: [4.5, 1.8], read: [5, 2.5], write: [5.5, 3.5] }

const codeOf = (name: string): string =>
  `export default { async fetch(request, { DATA }) {
    const query = new URL(request.url).searchParams, kind = query.get("kind"), user = query.get("user")
    if (kind === "fill") await Promise.all(Array.from({ length: ${users} }, (_, id) =>
      DATA.put("session/" + id, JSON.stringify({ id, text: "x".repeat(180) }))))
    const session = kind === "plain" ? undefined : await DATA.get("session/" + user, "json")
    if (session !== undefined && session.id !== +user) throw new Error("wrong session")
    const visits = kind === "write" ? await DATA.increment("visits/" + user, 1) : undefined
    return Response.json({ name: "${name}", visits })
  } }`

const startShoal = async (codes: ReadonlyMap<string, string>, options: Options): Promise<Contestant> => {
  const nodes = [...Array(options.nodes).keys()]
  const start = (node: number) => Fleet.start(node, "required", { isRoot: false })
  if (options.keys > 0) {
    await Fleet.inTurn(holders, start)
    await Fleet.admin(0, "/system/kv/value?namespace=first&key=first", "1", "PUT")
    await Store.awaitHolders(holders)
    await Store.kill(holders)
    Ballast.add(holders, options.keys)
    await Promise.all(nodes.map(start))
    await Store.awaitHolders(holders)
    await Store.awaitVerified(0)
  } else await Fleet.inTurn(nodes, start)

  const settings = { group: "shop", options: { kv: { DATA: "shop" }, ...options.tuned === 1 && Fleet.tuning } }
  await Fleet.inTurn(codes, ([name, code]) => Fleet.mustDeploy(name, code, settings))
  return { name: "Shoal", nodes, pids: nodes.flatMap(Fleet.pidsOf), emptyMb: 0 }
}

const call = ({ nodes }: Contestant, index: number, kind: string): Promise<Fleet.Reply> =>
  Fleet.request(nodes[index % nodes.length] ?? 0, `/function/f${index}?kind=${kind}&user=1`)

const fill = async (contestant: Contestant, functions: number): Promise<void> => {
  await call(contestant, 0, "fill")
  for (let index = 0; index < functions; index++) {
    const { body, status } = await call(contestant, index, "write")
    const expected = JSON.stringify({ name: `f${index}`, visits: index + 1 })
    if (body !== expected) throw new Error(`${contestant.name}: ${status} ${body}`)
  }
}

/** Returns the number of failed calls. */
const compare = async (shoal: Contestant, baseline: Contestant, kind: string, options: Options): Promise<number> => {
  const queries = Array.from({ length: 5000 }, () => `kind=${kind}&user=${Math.floor(users * Math.random())}`)
  const both = (seconds: number) => Fleet.inTurn([shoal, baseline], (_) => load(_, { ...options, seconds }, queries))
  const clocks = clocksOf(shoal.nodes)

  const warmups = await both(options.warmup)
  const before = clocks()
  const samples = (await Fleet.inTurn(Array(options.rounds).keys(), () => both(options.seconds))).flat()
  const after = clocks()

  const valuesOf = (wanted: Contestant, key: "micros" | "perSecond") =>
    samples.filter(({ contestant }) => contestant === wanted).map((sample) => sample[key])
  for (const contestant of [baseline, shoal]) {
    const [micros, rate] = (["micros", "perSecond"] as const).map((key) => median(valuesOf(contestant, key)).toFixed(0))
    console.log(`${kind}, ${contestant.name}: ${micros} µs of CPU per call at ${rate} calls/s`)
  }
  const calls = options.seconds * sum(valuesOf(shoal, "perSecond"))
  const parts = Object.entries(after).map(([part, at]) => `${part} ${((at - (before[part] ?? 0)) / calls).toFixed(0)}`)
  console.log(`  ${parts.join(", ")}`)

  const ratio = median(valuesOf(shoal, "micros")) / median(valuesOf(baseline, "micros"))
  const goal = goals[kind]?.[options.tuned] ?? 0
  Goal.report(`${kind} costs ${ratio.toFixed(2)} times the baseline, and may cost ${goal}`, ratio <= goal)
  return sum([...warmups, ...samples].map(({ failed }) => failed))
}

/** Returns the number of failed calls. */
const compareSteady = async (
  shoal: Contestant,
  baseline: Contestant,
  kind: string,
  options: Options
): Promise<number> => {
  console.log(`${kind}, at ${options.rate} calls/s:`)
  const results = await Steady.compare(shoal, baseline, {
    ...options,
    seconds: options.rounds * options.seconds,
    query: () => `kind=${kind}&user=${Math.floor(users * Math.random())}`,
    isRight: (name, body) => body.startsWith(`{"name":"${name}"`)
  })
  return sum(results.map(({ failed }) => failed))
}

/** Local instances start in the background, which must not count toward a call. */
const awaitLocal = async ({ nodes }: Contestant, functions: number): Promise<void> => {
  const isLocal = async (node: number, index: number): Promise<boolean> =>
    (await Fleet.request(node, `/function/f${index}?kind=plain`)).headers["x-shoal-node"] === `n${node}`
  await waitUntil("every node runs every function", async () => {
    const results = await Promise.all(
      nodes.map((node) => Fleet.inTurn(Array(functions).keys(), (index) => isLocal(node, index)))
    )
    return results.flat().every(Boolean)
  })
}

const countUpsets = ({ nodes }: Contestant): number =>
  sum(
    nodes.map((node) =>
      Fs.readFileSync(`${Fleet.scratch}/n${node}.log`, "utf8").match(/member suspected|became master/g)?.length ?? 0
    )
  )

export const run = async (options: Options): Promise<boolean> => {
  Programs.need("wrk")
  const codes = new Map(Array.from({ length: options.functions }, (_, index) => [`f${index}`, codeOf(`f${index}`)]))
  const shoal = await startShoal(codes, options)
  const nodes = shoal.nodes.map((node) => 100 + node)
  const baseline = { name: "Node.js and Valkey", nodes, pids: await Baselines.hono(nodes, codes), emptyMb: 0 }
  for (const contestant of [shoal, baseline]) await fill(contestant, options.functions)
  if (options.tuned === 1) await awaitLocal(shoal, options.functions)

  const earlier = countUpsets(shoal)
  let failed = 0
  for (const measure of options.rate > 0 ? [compareSteady, compare] : [compare]) {
    for (const kind of options.kinds.split(",")) failed += await measure(shoal, baseline, kind, options)
  }
  const upsets = countUpsets(shoal) - earlier

  for (const { name, pids } of [shoal, baseline]) {
    console.log(`${name}: ${total(pids, ProcessTree.memory).toFixed(0)} MB`)
  }
  console.log(`${failed} calls failed; ${upsets} suspicions or changes of master`)
  return failed + upsets === 0
}
