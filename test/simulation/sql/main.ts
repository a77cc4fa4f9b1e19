/** Checks SQL databases over many seeds, and prints where faults struck.
 *
 * Usage: npm run sim -- sql [--seeds 200] [--from 1] [--every-step] */
import process from "node:process"
import { parseArgs } from "node:util"
import * as History from "./History.ts"

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "200" },
    from: { type: "string", default: "1" },
    "every-step": { type: "boolean" }
  }
})

const totals = { runs: 0, failed: 0, acknowledged: 0, inDoubt: 0 }
const struck = new Map<string, number>()
for (let count = 0; count < Number(values.seeds); count++) {
  const seed = Number(values.from) + count
  for await (const report of values["every-step"] ? History.runEveryStep(seed) : [await History.run({ seed })]) {
    totals.runs++
    totals.acknowledged += report.acknowledged
    totals.inDoubt += report.inDoubt
    for (const name of report.struck) struck.set(name, (struck.get(name) ?? 0) + 1)
    if (report.violations.length > 0) console.log(report.violations[0], `(${++totals.failed})`)
  }
}

for (const [step, rows] of Map.groupBy(
  [...struck].sort(([a], [b]) => a.localeCompare(b)),
  ([name]) => name.split(" at ")[1]
)) {
  console.log(`${step}: ${rows.map(([name, count]) => `${name.split(" ")[0]} ${count}`).join(", ")}`)
}
const { system, user } = process.cpuUsage()
console.log(
  `${totals.failed} of ${totals.runs} histories failed; ${totals.acknowledged} requests were answered, and ` +
    `${totals.inDoubt} stayed in doubt; ${((user + system) / 1e6).toFixed(1)} s of CPU`
)
if (totals.failed > 0) console.log("replay: add --seeds 1 --from SEED")
process.exit(totals.failed > 0 ? 1 : 0)
