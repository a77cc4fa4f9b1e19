/** Runs the named modules of this directory, and prints their rows as JSON. Some accept `--runs N`, `--part NAME` and
 * `--beside RELEASE`.
 *
 * Each measures a control in the same run, because absolute times are unreliable on a shared machine. */
import { parseArgs } from "node:util"
import { type Row, row } from "./Row.ts"
import { shareTaken } from "./TakenAway.ts"

interface Benchmark {
  readonly run: (
    progress: (line: string) => void,
    options: { readonly runs?: number; readonly part?: string; readonly beside?: string }
  ) => Promise<ReadonlyArray<Row>>
}

const { positionals: names, values } = parseArgs({
  allowPositionals: true,
  options: { runs: { type: "string" }, part: { type: "string" }, beside: { type: "string" } }
})
const { beside, part, runs } = values
const options = {
  ...(runs === undefined ? {} : { runs: Number(runs) }),
  ...(part === undefined ? {} : { part }),
  ...(beside === undefined ? {} : { beside })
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
