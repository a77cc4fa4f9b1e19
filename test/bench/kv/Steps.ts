/** Measures workflows of 1 and 21 empty steps on each engine. The difference gives the cost of a further step. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import { createRequire } from "node:module"
import * as Path from "node:path"
import * as Bundler from "../../../src/bundler/Bundler.ts"
import type { Routing } from "../../../src/bundler/Routing.ts"
import * as Fleet from "../fleet/Fleet.ts"
import { report } from "../Goal.ts"
import * as Engines from "./Engines.ts"
import * as Meter from "./Meter.ts"
import * as Store from "./Store.ts"

/** `shoal` and `plain` are Shoal's Effect API and its plain one. `warm` is the number of seconds for which each engine
 * runs first. With `single=1`, Shoal's Effect function has `--single-instance`, which the plain one always needs.
 * `steps=1` leaves out the longer workflow. */
export const defaults = {
  engines: "shoal,plain,effect,dbos,restate",
  only: "1,16,large",
  rounds: 5,
  seconds: 2,
  single: 0,
  steps: 21,
  warm: 30
}
type Options = typeof defaults

const goals = [
  { work: "a workflow", callers: 1, peer: "effect", goal: 0.9 },
  { work: "a workflow", callers: 16, peer: "effect", goal: 0.5 },
  { work: "a workflow", callers: 16, peer: "dbos", goal: 1 },
  { work: "a further step", callers: 1, peer: "effect", goal: 0.6 },
  { work: "a further step", callers: 16, peer: "dbos", goal: 0.5 }
]

/** Bundles the function with the package that the nodes run. */
export const bundle = async (name: string, routing?: Routing): Promise<string> => {
  const project = Path.join(Fleet.scratch, `project-${name}`)
  Fs.cpSync(Path.join(import.meta.dirname, "durable"), project, { recursive: true })
  Fs.mkdirSync(Path.join(project, "node_modules"))
  for (const each of ["effect", "shoal"]) {
    const manifest = createRequire(Fleet.cli).resolve(`${each}/package.json`)
    Fs.symlinkSync(Path.dirname(manifest), Path.join(project, "node_modules", each))
  }

  const options = { runtime: "worker", ...routing && { routing } } as const
  const { code } = await Effect.runPromise(Bundler.bundle(Path.join(project, `${name}.js`), options))
  return Buffer.from(code).toString()
}

let hasCluster = false

/** Deploys `durable/NAME.js`. Both APIs run on the same cluster. */
const onShoal = async (name: string, singleInstance: boolean, routing?: Routing): Promise<Engines.Engine> => {
  const options = { kv: { FLOWS: name }, ...singleInstance && { singleInstance } }
  const [service, code] = [`${name}-flows`, await bundle(name, routing)]
  await (hasCluster ? Fleet.mustDeploy(service, code, { options }) : Engines.startShoal(service, code, options))
  hasCluster = true

  const path = `/function/${service}`
  await Engines.post(1, path, { id: "first", steps: 1, bytes: 0 })
  const primary = await Store.awaitHolders(Engines.nodes)
  const listed = await Store.inspect<ReadonlyArray<{ name: string; warm: ReadonlyArray<string> }>>(
    0,
    "/system/functions"
  )
  const node = Number(listed.find((each) => each.name === service)?.warm[0]?.slice(1))
  console.log(`${name}'s instance is on n${node}, and the store's primary on n${primary}`)
  return { name, clocks: Meter.clocksOf(Engines.nodes), send: (body) => Engines.post(node, path, body) }
}

const starters: Readonly<Record<string, (options: Options) => Promise<Engines.Engine>>> = {
  shoal: ({ single }) => onShoal("shoal", single === 1),
  plain: () => onShoal("plain", true, { workflows: { STEPS: { class: "Steps", store: "FLOWS" } } }),
  effect: () => Engines.onPostgres("effect", 10),
  dbos: () => Engines.onPostgres("dbos", 11),
  restate: () => Engines.restate(12)
}

interface Load {
  readonly callers: number
  readonly seconds: number
  readonly bytes: number
}

let executions = 0

const measure = (engine: Engines.Engine, load: Load, steps: number): Promise<Engines.Cost> =>
  Engines.measure(engine, load, async (caller) => {
    const result = await engine.send({ id: `w${executions++}`, steps, bytes: load.bytes }, caller)
    if (result !== steps) throw new Error(`${engine.name} returned ${JSON.stringify(result)} instead of ${steps}`)
  })

/** Returns the cost of a workflow with `from` steps, and of each further one up to `to`. */
const measureSteps = async (engine: Engines.Engine, load: Load, from: number, to: number) => {
  const short = await measure(engine, load, from)
  const long = await measure(engine, load, to)
  const step = new Map([...long].map(([part, micros]) => [part, (micros - (short.get(part) ?? 0)) / (to - from)]))
  return { "a workflow": short, "a further step": step }
}

const compare = async (
  engines: ReadonlyArray<Engines.Engine>,
  callers: number,
  { rounds, seconds, steps }: Options
) => {
  const load = { callers, seconds, bytes: 100 }
  const costs = new Map<string, Array<Engines.Cost>>()
  for (const engine of Engines.range(rounds).flatMap(() => engines)) {
    const works = steps === 1
      ? { "a workflow": await measure(engine, load, 1) }
      : await measureSteps(engine, load, 1, steps)
    for (const [work, cost] of Object.entries(works)) costs.getOrInsert(`${work}, ${engine.name}`, []).push(cost)
  }

  for (const [title, each] of costs) Engines.print(`${callers} callers, ${title}`, each)
  for (const work of ["a workflow", "a further step"]) {
    const ratio = Engines.ratio(costs.get(`${work}, plain`), costs.get(`${work}, shoal`))
    if (!Number.isNaN(ratio)) console.log(`${work} costs ${ratio.toFixed(2)} times as much with the plain API`)
  }
  for (const { goal, peer, work } of goals.filter((each) => each.callers === callers)) {
    const ratio = Engines.ratio(costs.get(`${work}, shoal`), costs.get(`${work}, ${peer}`))
    if (!Number.isNaN(ratio)) report(`${work} costs ${ratio.toFixed(2)} times ${peer}'s, of ${goal}`, ratio <= goal)
  }
}

const compareLarge = async (engine: Engines.Engine, { rounds, seconds }: Options): Promise<void> => {
  const load = { callers: 1, seconds, bytes: 10_000 }
  const pairs = await Fleet.inTurn(Engines.range(rounds), async () => ({
    first: (await measureSteps(engine, load, 1, 21))["a further step"],
    late: (await measureSteps(engine, load, 100, 200))["a further step"]
  }))

  const first = pairs.map((pair) => pair.first)
  const late = pairs.map((pair) => pair.late)
  Engines.print("a step of 10 kB, up to the 21st", first)
  Engines.print("a step of 10 kB, from the 101st", late)
  const ratio = Engines.ratio(late, first)
  report(`a late step costs ${ratio.toFixed(2)} times an early one, of 1.2`, ratio <= 1.2)
}

export const run = async (options: Options): Promise<void> => {
  const chosen = Object.entries(starters).filter(([name]) => options.engines.split(",").includes(name))
  const engines = await Fleet.inTurn(chosen, ([, start]) => start(options))
  for (const engine of engines) {
    await measure(engine, { callers: 16, seconds: options.warm / 2, bytes: 100 }, 2)
    await measure(engine, { callers: 1, seconds: options.warm / 2, bytes: 100 }, 2)
  }

  for (const part of options.only.split(",")) {
    if (part !== "large") await compare(engines, Number(part), options)
    else if (engines[0]?.name === "shoal") await compareLarge(engines[0], options)
  }
}
