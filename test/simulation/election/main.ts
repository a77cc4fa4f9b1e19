/** Checks the guarantees of `Leader` and `Roles` over many seeds, and prints the times that it measured.
 *
 * Usage: npm run sim -- election [--seeds 1000] [--from 1] [--only STEP,...] [--mixed VERSION] [--verbose]
 *
 * `--survivors 1/3,1/10,5/100` instead measures an election by the youngest members, over 5 seeds by default. */
import * as Effect from "effect/Effect"
import process from "node:process"
import { parseArgs } from "node:util"
import * as Releases from "../network/Releases.ts"
import * as Contract from "./Contract.ts"
import * as Survivors from "./Survivors.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string" },
    from: { type: "string", default: "1" },
    only: { type: "string" },
    mixed: { type: "string" },
    survivors: { type: "string" },
    verbose: { type: "boolean" }
  }
})
const { survivors, verbose } = values

// Many calls fail, and their stack traces are costly.
if (!verbose) Error.stackTraceLimit = 0

const count = Number(values.seeds ?? (survivors === undefined ? 1000 : 5))
const seeds = Array.from({ length: count }, (_, index) => Number(values.from) + index)

const print = (label: string, times: ReadonlyArray<number>): void => {
  const sorted = times.toSorted((a, b) => a - b)
  const at = (index: number) => sorted.at(index)?.toFixed(2)
  console.log(`${label}: median ${at(Math.floor(sorted.length / 2))} s, longest ${at(-1)} s, ${sorted.length} times`)
}

const goalSeconds = 15

const measure = async (cases: string): Promise<number> => {
  let missed = 0
  for (const [left = 1, size = 3] of cases.split(",").map((text) => text.split("/").map(Number))) {
    for (const strategy of ["roles", "nodes", "gossip"] as const) {
      for (const fault of ["killed", "cut off"] as const) {
        const times = await Effect.runPromise(
          Effect.forEach(seeds, (seed) => Survivors.measure({ seed, strategy, size, left, fault, verbose }))
        )
        print(`${left} of ${size}, ${strategy}, ${fault}`, times)
        missed += times.filter((seconds) => seconds > goalSeconds).length
      }
    }
  }
  console.log(`${missed} elections took over ${goalSeconds} s`)
  return missed
}

const check = async (): Promise<number> => {
  const times = new Map<string, Array<number>>()
  const onTime = (event: string, seconds: number) => void times.set(event, [...times.get(event) ?? [], seconds])
  const only = values.only?.split(",") as Array<Contract.Name> | undefined
  const beside = values.mixed === undefined ? undefined : await Releases.load(values.mixed)
  let violations = 0
  for (const seed of seeds) {
    const found = await Effect.runPromise(Contract.run({ seed, only, beside, verbose, onTime }))
    if (found === undefined) continue
    violations++
    console.log(found)
  }
  for (const event of [...times.keys()].sort()) print(event, times.get(event) ?? [])
  console.log(`${violations} violations in ${count} seeds, ${(process.cpuUsage().user / 1e6).toFixed(1)} s of CPU`)
  if (violations > 0) console.log("replay: add --seeds 1 --from SEED --verbose")
  return violations
}

process.exit((await (survivors === undefined ? check() : measure(survivors))) > 0 ? 1 : 0)
