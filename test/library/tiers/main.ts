/** Checks the contract of replicated state over many seeds.
 *
 * Usage: main.ts [--seeds 2000] [--from 1] [--only STEP,...] [--mutant NAME] [--release old|upgrade|rollback]
 * [--first] [--verbose]. `--release old` runs 0.4.0 alone, and `--first` stops at the first violation. */
import * as Effect from "effect/Effect"
import process from "node:process"
import { parseArgs } from "node:util"
import type { Name } from "./Contract.ts"
import * as Mutants from "./Mutants.ts"
import * as Previous from "./Previous.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "2000" },
    from: { type: "string", default: "1" },
    only: { type: "string" },
    mutant: { type: "string" },
    release: { type: "string" },
    first: { type: "boolean" },
    verbose: { type: "boolean" }
  }
})
const mutant = Mutants.all[values.mutant ?? ""]
if (values.mutant !== undefined && mutant === undefined) {
  throw new Error(`choose from ${Object.keys(Mutants.all).join(", ")}`)
}
if (mutant !== undefined) Mutants.apply(mutant)

// Most writes fail with `NotMaster`, and their stack traces are costly.
if (!values.verbose) Error.stackTraceLimit = 0

const Contract = await import("./Contract.ts")
const { current } = await import("./Trial.ts")
const old = values.release === undefined ? current : await Previous.load()
const releases = {
  old: { library: old },
  upgrade: { library: old, upgrade: current },
  rollback: { upgrade: old, only: [] }
}
const options = {
  only: (values.only ?? mutant?.step)?.split(",") as Array<Name> | undefined,
  verbose: values.verbose,
  ...releases[values.release as keyof typeof releases]
}
let [count, violations] = [0, 0]
while (count < Number(values.seeds) && !(values.first && violations > 0)) {
  const violation = await Effect.runPromise(Contract.run({ ...options, seed: Number(values.from) + count++ }))
  if (violation !== undefined) violations++
  if (violation !== undefined) console.log(violation)
  if (count % 100 === 0) console.log(`${count} seeds`)
}
console.log(`${violations} violations in ${count} seeds, ${(process.cpuUsage().user / 1e6).toFixed(1)} s of CPU`)
if (violations > 0) console.log("replay: add --seeds 1 --from SEED --verbose")
process.exit(violations > 0 ? 1 : 0)
