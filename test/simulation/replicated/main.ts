/** Checks replicated state over many seeds: its contract, or with `--maps`, the histories of a map's clients.
 *
 * Usage: npm run sim -- replicated [--maps] [--seeds 2000] [--from 1] [--only STEP,...] [--first] [--verbose]
 * [--size MEMBERS] [--release old|upgrade|rollback|mixed]. `--release` brings in the previous release. With `--maps`,
 * `upgrade` also rolls back, and `mixed` runs the faults with members of both releases.
 * `--first` stops at the first violation. */
import * as Effect from "effect/Effect"
import process from "node:process"
import { parseArgs } from "node:util"
import * as Contract from "./Contract.ts"
import * as Schedules from "./history/Schedules.ts"
import * as Previous from "./Previous.ts"
import { current } from "./Trial.ts"

const { values } = parseArgs({
  options: {
    maps: { type: "boolean" },
    seeds: { type: "string", default: "2000" },
    from: { type: "string", default: "1" },
    size: { type: "string" },
    only: { type: "string" },
    release: { type: "string" },
    first: { type: "boolean" },
    verbose: { type: "boolean" }
  }
})

// Many calls fail, and their stack traces are costly.
if (!values.verbose) Error.stackTraceLimit = 0

const old = values.release === undefined ? current : await Previous.load()
const release = values.release as "old" | "upgrade" | "rollback"
const options = { only: values.only?.split(",") as Array<never> | undefined, verbose: values.verbose }

const ofContract = (seed: number) => {
  const releases = {
    old: { library: old },
    upgrade: { library: old, upgrade: current },
    rollback: { upgrade: old, only: [] }
  }
  return Effect.map(Contract.run({ ...options, ...releases[release], seed }), (found) => found ? [found] : [])
}
const ofMaps = (seed: number) =>
  Schedules.run({
    ...options,
    seed,
    library: old,
    size: Number(values.size) || undefined,
    beside: values.release === "mixed" ? current : undefined,
    releases: release === "upgrade" ? [current, old] : undefined
  })

let [count, violations] = [0, 0]
while (count < Number(values.seeds) && !(values.first && violations > 0)) {
  const found = await Effect.runPromise((values.maps ? ofMaps : ofContract)(Number(values.from) + count++))
  if (found.length > 0) violations++
  for (const line of found) console.log(line)
  if (count % 100 === 0) console.log(`${count} seeds`)
}
console.log(`${violations} violations in ${count} seeds, ${(process.cpuUsage().user / 1e6).toFixed(1)} s of CPU`)
if (violations > 0) console.log("replay: add --seeds 1 --from SEED --verbose")
process.exit(violations > 0 ? 1 : 0)
