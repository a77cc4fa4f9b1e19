/** Checks library members under the conditions of a real network.
 *
 * Usage: npm run sim -- network [--seeds 200] [--from 1] [--only CONDITION,...] [--verbose]
 *
 * `--old VERSION` runs every member on the previous release, and `--mixed VERSION` every other member. */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Conditions from "./Conditions.ts"
import * as Releases from "./Releases.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "200" },
    from: { type: "string", default: "1" },
    only: { type: "string" },
    old: { type: "string" },
    mixed: { type: "string" },
    verbose: { type: "boolean" }
  }
})
const { mixed, old, only, verbose } = values

const selected = Conditions.names.filter((name) => only?.split(",").includes(name) ?? true)
const seeds = Array.from({ length: Number(values.seeds) }, (_, index) => Number(values.from) + index)
if (selected.length === 0 || seeds.length === 0) {
  console.error(`nothing to run; pass a positive --seeds, and --only with any of ${Conditions.names.join(", ")}`)
  process.exit(2)
}

// Many calls fail, and their stack traces are costly.
if (!verbose) Error.stackTraceLimit = 0

const version = old ?? mixed
const previous = version === undefined ? Releases.current : await Releases.load(version)
const releaseOf = (name: string): Releases.Release =>
  old !== undefined || name.charCodeAt(0) % 2 === 1 ? previous : Releases.current

let total = 0
for (const name of selected) {
  let failed = 0
  for (const seed of seeds) {
    const violations = await Conditions.run(name, { seed, releaseOf, verbose })
    if (violations.length === 0) continue
    failed++
    console.log(violations.slice(0, verbose ? Infinity : 1).join("\n"))
  }
  console.log(`${name}: ${failed} of ${seeds.length} seeds failed`)
  total += failed
}
console.log(`${total} violations, ${(process.cpuUsage().user / 1e6).toFixed(1)} s of CPU`)
if (total > 0) console.log("replay: add --only CONDITION --seeds 1 --from SEED --verbose")
process.exit(total > 0 ? 1 : 0)
