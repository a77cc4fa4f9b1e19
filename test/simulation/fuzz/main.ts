/** Fuzzes every decoder: `npm run sim -- fuzz [--count N --seed S --only NAME --json]`.
 *
 * Defaults to 1,000,000 inputs per decoder, 200,000 for the protocol, 10,000,000 single HTTP requests, 1,000,000
 * requests on full connections and 1,000,000 responses.
 *
 * On failure, prints the seed and case and exits with code 1. */
import process from "node:process"
import { parseArgs } from "node:util"
import { fuzz } from "./Fuzz.ts"
import * as Readers from "./Readers.ts"
import * as Responses from "./Responses.ts"
import { targets } from "./Targets.ts"

const { values } = parseArgs({
  options: {
    count: { type: "string", default: "1000000" },
    seed: { type: "string", default: "1" },
    only: { type: "string" },
    json: { type: "boolean", default: false }
  }
})
/** The differential HTTP fuzzers. */
const readers = [
  { name: "requests", run: Readers.requests, times: 10 },
  { name: "connections", run: Readers.connections, times: 1 },
  { name: "responses", run: Responses.responses, times: 1 }
]
const count = Number(values.count)
const seed = Number(values.seed)
const all = [
  ...targets.map((target) => ({ name: target.name, run: () => fuzz(target, { count, seed }) })),
  ...readers.map(({ name, run, times }) => ({ name, run: () => run({ count: count * times, seed }) }))
]
const chosen = all.filter(({ name }) => values.only === undefined || name.includes(values.only))
if (!Number.isSafeInteger(count) || count < 1 || !Number.isSafeInteger(seed) || chosen.length === 0) {
  process.stderr.write(`usage: --count N --seed S --only ${all.map(({ name }) => name).join("|")} --json\n`)
  process.exit(2)
}

const reports = []
for (const { run } of chosen) {
  const report = await run()
  reports.push(report)
  if (!values.json) {
    const refusals = Object.entries(report.outcomes).map(([reason, times]) => `${reason} ${times}`).join(", ")
    const seconds = (report.millis / 1000).toFixed(1)
    const mebibytes = Math.round(report.bytes / 1024 / 1024)
    process.stdout.write(
      `${report.name}: ${report.cases} cases in ${seconds} s, at most ${mebibytes} MiB; ${refusals}\n`
    )
  }
  if (report.failure !== undefined) process.stderr.write(`${report.name}: ${report.failure}\n`)
}
if (values.json) process.stdout.write(`${JSON.stringify(reports, undefined, 2)}\n`)
process.exit(reports.some(({ failure }) => failure !== undefined) ? 1 : 0)
