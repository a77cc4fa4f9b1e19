/** Checks histories of the key-value store over many seeds.
 *
 * Usage: npm run sim -- kv [--seeds 1000] [--from 1] [--size NODES] [--only STEP,...] [--transactions]
 *   [--watches] [--verbose] */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Histories from "./Histories.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "1000" },
    from: { type: "string", default: "1" },
    size: { type: "string" },
    only: { type: "string" },
    transactions: { type: "boolean" },
    watches: { type: "boolean" },
    verbose: { type: "boolean" }
  }
})

// Many calls fail, and their stack traces are costly.
if (!values.verbose) Error.stackTraceLimit = 0

const options = { ...values, size: Number(values.size) || undefined, only: values.only?.split(",") }
let failed = 0
for (let count = 1; count <= Number(values.seeds); count++) {
  const violations = await Histories.run({ ...options, seed: Number(values.from) + count - 1 })
  if (violations.length > 0) failed++
  for (const line of violations) console.log(line)
  if (count % 100 === 0) console.log(`${count} seeds`)
}
console.log(`${failed} violations in ${values.seeds} seeds, ${(process.cpuUsage().user / 1e6).toFixed(1)} s of CPU`)
if (failed > 0) console.log("replay: add --seeds 1 --from SEED --verbose")
process.exitCode = failed > 0 ? 1 : 0
