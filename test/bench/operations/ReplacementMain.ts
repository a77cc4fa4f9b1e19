/** Replaces every machine of a real cluster, and checks every copy of every version:
 * `npm run bench -- replacement [--runs 10] [--versions 150] [--bytes 2000000] [--mode rolling|together|crash]...` */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Replacement from "../../system/e2e/Replacement.ts"

const { values } = parseArgs({
  options: {
    runs: { type: "string", default: "10" },
    versions: { type: "string", default: "150" },
    bytes: { type: "string", default: "2000000" },
    mode: { type: "string", multiple: true, default: ["rolling", "together"] }
  }
})
const [runs, versions, bytes] = [Number(values.runs), Number(values.versions), Number(values.bytes)]
const modes = Replacement.modes.filter((mode) => values.mode.includes(mode))
if (modes.length < values.mode.length || ![runs, versions, bytes].every((n) => Number.isInteger(n) && n > 0)) {
  process.stderr.write(
    `--runs, --versions and --bytes take a positive integer, --mode one of ${Replacement.modes.join(", ")}\n`
  )
  process.exit(2)
}

const print = (line: string): void => void process.stdout.write(`${line}\n`)

print(`deploying ${versions} versions of ${bytes} bytes`)
await using seed = await Replacement.seed({ versions, bytes })
for (const mode of modes) {
  for (let run = 1; run <= runs; run++) {
    const startedAt = performance.now()
    const faults = await Replacement.run(seed, mode)
    const outcome = faults.length === 0 ? `0 of ${versions} versions lost, 3 copies of each` : `${faults.length} faults`
    print(`${mode} ${run}/${runs}: ${outcome} (${((performance.now() - startedAt) / 1000).toFixed(1)} s)`)
    for (const fault of faults.slice(0, 10)) print(`  ${fault}`)
    if (faults.length > 0) process.exitCode = 1
  }
}
