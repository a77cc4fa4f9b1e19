/** Measures a write, a transfer between two of 10,000 keys, and a transfer between the same two, on each store. */
import * as Fs from "node:fs"
import * as Fleet from "../fleet/Fleet.ts"
import { report } from "../Goal.ts"
import * as Engines from "./Engines.ts"
import * as Store from "./Store.ts"

/** `warm` is the number of seconds for which each store runs first. */
export const defaults = { engines: "shoal,postgres,deno", callers: "1,32", rounds: 5, seconds: 2, warm: 20 }
type Options = typeof defaults

const operations = ["put", "transfer", "hot"]
const goals = { transfer: 0.7, hot: 0.5 }
/** The operations in one request. */
const repeat = 10

const starters: Readonly<Record<string, () => Promise<Engines.Engine>>> = {
  shoal: async () => {
    const code = Fs.readFileSync(new URL("durable/bank.js", import.meta.url), "utf8")
    const clocks = await Engines.startShoal("bank", code, { kv: { BANK: "bank" } })
    await Engines.post(1, "/function/bank", { operation: "put", repeat })
    await Store.awaitHolders(Engines.nodes)
    const send: Engines.Engine["send"] = (body, caller) => Engines.post((caller + 1) % 3, "/function/bank", body)
    return { name: "shoal", clocks, send }
  },
  postgres: () => Engines.onPostgres("postgres", 20),
  deno: () => Engines.deno(21)
}

const measure = async (engine: Engines.Engine, operation: string, load: { callers: number; seconds: number }) => {
  let attempts = 0
  let count = 0
  const cost = await Engines.measure(engine, load, async (caller) => {
    const counted = Number(await engine.send({ operation, repeat }, caller))
    attempts += counted
    count += repeat
  })
  return { cost: new Map([...cost].map(([part, micros]) => [part, micros / repeat])), attempts: attempts / count }
}

const compare = async (
  engines: ReadonlyArray<Engines.Engine>,
  operation: string,
  callers: number,
  options: Options
) => {
  const turns = Engines.range(options.rounds).flatMap(() => engines)
  const samples = await Fleet.inTurn(turns, async (engine) => ({
    name: engine.name,
    ...await measure(engine, operation, { callers, seconds: options.seconds })
  }))

  const byEngine = Map.groupBy(samples, ({ name }) => name)
  const costsOf = (name: string) => byEngine.get(name)?.map(({ cost }) => cost) ?? []
  for (const [name, own] of byEngine) {
    const attempts = Math.max(...own.map((sample) => sample.attempts)).toFixed(2)
    Engines.print(`${callers} callers, ${operation}, ${name}, up to ${attempts} attempts`, costsOf(name))
  }

  const ratio = Engines.ratio(costsOf("shoal"), costsOf("postgres"))
  const goal: number | undefined = callers === 32 ? Reflect.get(goals, operation) : undefined
  if (goal === undefined || Number.isNaN(ratio)) return
  report(`${operation} costs ${ratio.toFixed(2)} times PostgreSQL's, of ${goal}`, ratio <= goal)
}

export const run = async (options: Options): Promise<void> => {
  const chosen = Object.entries(starters).filter(([name]) => options.engines.split(",").includes(name))
  const engines = await Fleet.inTurn(chosen, ([, start]) => start())
  for (const engine of engines) {
    for (const operation of operations) {
      await measure(engine, operation, { callers: 32, seconds: options.warm / operations.length })
    }
  }

  for (const callers of options.callers.split(",").map(Number)) {
    for (const operation of operations) {
      if (callers > 1 || operation !== "hot") await compare(engines, operation, callers, options)
    }
  }
}
