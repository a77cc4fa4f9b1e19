/** Checks that leases allow one leader and no repeated ticket, over many seeds, and prints the times that it measured.
 *
 * Usage: npm run sim -- lease [--seeds 1000] [--from 1] [--size MEMBERS] [--only SCENE,...] [--verbose] */
import process from "node:process"
import { parseArgs } from "node:util"
import * as PreviousRelease from "../../tools/PreviousRelease.ts"
import * as Releases from "../network/Releases.ts"
import * as History from "./History.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "1000" },
    from: { type: "string", default: "1" },
    size: { type: "string" },
    only: { type: "string" },
    verbose: { type: "boolean" }
  }
})

// Many calls fail, and their stack traces are costly.
if (!values.verbose) Error.stackTraceLimit = 0

const times = new Map<string, Array<number>>()
const options = {
  size: Number(values.size) || undefined,
  only: values.only?.split(","),
  verbose: values.verbose,
  previous: await Releases.load(PreviousRelease.version),
  onTime: (event: string, seconds: number) => void times.set(event, [...times.get(event) ?? [], seconds])
}
let failed = 0
for (let count = 0; count < Number(values.seeds); count++) {
  const violation = await History.run({ ...options, seed: Number(values.from) + count })
  if (violation !== undefined) console.log(violation, `(${++failed})`)
}

for (const [event, all] of [...times].sort(([a], [b]) => a.localeCompare(b))) {
  const sorted = all.toSorted((a, b) => a - b)
  console.log(`${event}: median ${sorted[sorted.length >> 1]} s, longest ${sorted.at(-1)} s, ${sorted.length} times`)
}
console.log(`${failed} violations in ${values.seeds} seeds, ${(process.cpuUsage().user / 1e6).toFixed(1)} s of CPU`)
if (failed > 0) console.log("replay: add --seeds 1 --from SEED --verbose")
process.exit(failed > 0 ? 1 : 0)
