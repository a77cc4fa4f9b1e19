/** Runs the benchmarks: `npm run bench [-- --only NAME,...] [--json]`. Some also accept `--runs N` and `--part
 * NAME`.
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
    options: { readonly runs?: number; readonly part?: string }
  ) => Promise<ReadonlyArray<Row>>
}

const infrastructure = new Set([
  "main",
  "Builds",
  "Command",
  "Packed",
  "Row",
  "Load",
  "MemberProcess",
  "ControlMain",
  "HostMain",
  "Stalls",
  "TakenAway"
])

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    json: { type: "boolean" },
    runs: { type: "string" },
    part: { type: "string" }
  }
})
const { part, runs } = values
const options = {
  ...(runs === undefined ? {} : { runs: Number(runs) }),
  ...(part === undefined ? {} : { part })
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
