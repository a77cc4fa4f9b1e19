/** Proves that the simulations detect known bugs. Some seed must fail with each mutant, and pass without it. */
import * as Os from "node:os"
import process from "node:process"
import { parseArgs } from "node:util"
import * as Summary from "../../tools/Summary.ts"
import * as Mutant from "./Mutant.ts"
import * as Mutants from "./Mutants.ts"
import * as Trials from "./Trials.ts"

const usage = `Usage: npm run sim -- mutants [NAME...] [--record] [--from S] [--seeds N]

Tries each mutant's recorded seed, and searches for another if that one misses. A name selects a mutant, or those of a
simulation: contract, maps, election, lease, jobs, network, kv, sql, workflow, lifecycle or real. The default is all but real, which runs
a fixed scenario on real processes and needs root.

  --record   save the seeds that were found in seeds.json, which shortens the next run
  --from S   the first seed to search (default: 1)
  --seeds N  the number of seeds to search (default: 300)`

const { positionals: names, values } = parseArgs({
  allowPositionals: true,
  options: {
    record: { type: "boolean" },
    from: { type: "string", default: "1" },
    seeds: { type: "string", default: "300" },
    help: { type: "boolean" }
  }
})
if (values.help) {
  console.log(usage)
  process.exit(0)
}

const isNamed = (mutant: Mutant.Mutant, name: string): boolean => name === mutant.name || name === mutant.simulation
const firstSeed = Number(values.from)
const lastSeed = firstSeed + Number(values.seeds) - 1
if (
  ![values.from, values.seeds].every((text) => /^[1-9]\d*$/.test(text)) ||
  !names.every((name) => Mutants.all.some((_) => isNamed(_, name)))
) {
  console.error(`${usage}\n\nThe mutants are ${Mutants.all.map(({ name }) => name).join(", ")}.`)
  process.exit(2)
}
const selected = Mutants.all.filter((mutant) =>
  names.length === 0 ? mutant.simulation !== "real" : names.some((name) => isNamed(mutant, name))
)

const lanes = Math.min(Os.availableParallelism(), 4)

const flagsOf = (features: Mutant.Mutant["features"]): string =>
  Object.entries(features ?? {}).map(([name, isOn]) => isOn ? ` --${name}` : "").join("")

const runOf = ({ features, only, simulation, size }: Mutant.Mutant, seed: number): Trials.Run => ({
  simulation,
  only,
  seed,
  size,
  features
})

/** Returns the first of the seeds that detects the mutant. */
const detect = async (mutant: Mutant.Mutant, seeds: ReadonlyArray<number>): Promise<number | undefined> => {
  const outcomes = await Trials.simulate({ mutant, runs: seeds.map((seed) => runOf(mutant, seed)) })
  return outcomes.find(({ violations }) => Mutant.isDetected(mutant, violations))?.seed
}

/** A seed counts only if it is the first that its process runs, as it will be in a replay. */
const search = async (mutant: Mutant.Mutant, from: number): Promise<number | undefined> => {
  const found = await detect(mutant, Array.from({ length: lastSeed - from + 1 }, (_, index) => from + index))
  return found === undefined || found === from ? found : search(mutant, found)
}

const failed = new Set<Mutant.Mutant>()
const detected = new Map<Mutant.Mutant, Trials.Run>()

const fail = (mutant: Mutant.Mutant, problem: string): void => {
  failed.add(mutant)
  console.log(`FAILED ${mutant.name}: ${problem}`)
}

const checkSimulated = async (mutant: Mutant.Mutant): Promise<void> => {
  const began = performance.now()
  const seed = Mutants.readSeeds()[mutant.name]
  // Any change of timing can make the recorded seed miss, so it is only a first guess.
  const guessed = seed === undefined ? undefined : await detect(mutant, [seed])
  const found = guessed ?? await search(mutant, firstSeed)
  if (found === undefined) return fail(mutant, `no seed from ${firstSeed} to ${lastSeed} violates [${mutant.violates}]`)

  if (found !== seed && values.record) Mutants.recordSeed(mutant, found)
  detected.set(mutant, runOf(mutant, found))

  const seconds = ((performance.now() - began) / 1000).toFixed(0)
  const news = found === seed ? "" : `; the recorded seed was ${seed ?? "missing"}`
  console.log(`${mutant.name}: seed ${found} violates [${mutant.violates}] (${seconds} s)${news}`)
}

/** Runs the seeds on the unchanged source. Mutants that share a seed share its run. */
const checkControls = async (mutants: ReadonlyArray<readonly [Mutant.Mutant, Trials.Run]>): Promise<void> => {
  const keyOf = ({ features, only, seed, simulation, size }: Trials.Run): string =>
    `${simulation} --only ${only}${size ? ` --size ${size}` : ""}${flagsOf(features)}, seed ${seed}`
  const runs = [...new Map(mutants.map(([, run]) => [keyOf(run), run])).values()]
  const shares = Map.groupBy(runs, (_, index) => index % lanes).values()
  for (const outcome of (await Promise.all(shares.map((share) => Trials.simulate({ runs: share })))).flat()) {
    if (outcome.violations.length === 0) continue
    for (const [mutant] of mutants.filter(([, run]) => keyOf(run) === keyOf(outcome))) {
      fail(mutant, `${keyOf(outcome)} also fails without the mutant: ${outcome.violations.join("\n")}`)
    }
  }
}

const checkReal = async (mutant: Mutant.Mutant): Promise<void> => {
  const violations = await Trials.runReal(mutant)
  if (!Mutant.isDetected(mutant, violations)) return fail(mutant, `[${mutant.violates}] held. ${violations.join("\n")}`)
  console.log(`${mutant.name}: real processes violate [${mutant.violates}]`)
  const control = await Trials.runReal()
  if (control.length > 0) fail(mutant, `the scenario also fails without the mutant: ${control.join("\n")}`)
}

const queue = selected.filter(({ simulation }) => simulation !== "real").values()
await Promise.all(Array.from({ length: lanes }, async () => {
  for (const mutant of queue) await checkSimulated(mutant).catch((error: unknown) => fail(mutant, String(error)))
}))
await checkControls([...detected])
for (const mutant of selected) if (mutant.simulation === "real") await checkReal(mutant)

console.log(Summary.render({ passed: selected.length - failed.size, failed: failed.size, skipped: 0 }))
process.exitCode = failed.size === 0 ? 0 : 1
