/** Runs the benchmarks: `npm run bench [-- --only NAME,...] [--json]`. Some also accept `--runs N`, `--part NAME`
 * and `--beside RELEASE`.
 *
 * Each measures a control in the same run, because absolute times are unreliable on a shared machine. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { parseArgs } from "node:util"
import { type Row, row } from "./Row.ts"
import { shareTaken } from "./TakenAway.ts"

interface Benchmark {
  readonly run: (
    progress: (line: string) => void,
    options: { readonly runs?: number; readonly part?: string; readonly beside?: string }
  ) => Promise<ReadonlyArray<Row>>
}

const infrastructure = new Set([
  "main",
  "Builds",
  "UseInstalled",
  "Row",
  "Load",
  "MemberProcess",
  "ControlMain",
  "Stalls",
  "TakenAway"
])

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    json: { type: "boolean" },
    runs: { type: "string" },
    part: { type: "string" },
    beside: { type: "string" }
  }
})
const { beside, part, runs } = values
const options = {
  ...(runs === undefined ? {} : { runs: Number(runs) }),
  ...(part === undefined ? {} : { part }),
  ...(beside === undefined ? {} : { beside })
}
const wanted = values.only?.toLowerCase().split(",")
const names = Fs.readdirSync(import.meta.dirname)
  .filter((file) => file.endsWith(".ts"))
  .map((file) => Path.basename(file, ".ts"))
  .filter((name) => !infrastructure.has(name) && (wanted === undefined || wanted.includes(name.toLowerCase())))
if (names.length === 0) {
  process.stderr.write(`bench: unknown benchmark "${values.only}"\n`)
  process.exit(2)
}
const rows: Array<Row> = []
for (const name of names) {
  process.stderr.write(`${name}\n`)
  const benchmark = await import(`./${name}.ts`) as Benchmark
  const taken = await shareTaken()
  rows.push(...await benchmark.run((line) => process.stderr.write(`  ${line}\n`), options))
  rows.push(row(`${name.toLowerCase()}.processors-taken-away`, "%", [await taken()]))
}
process.stdout.write(`${JSON.stringify(rows, null, 2)}\n`)
