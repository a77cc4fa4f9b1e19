/** Compares generated workflows with the same code without replays. Each also runs with a fault at each of its writes, and
 * with a crash in each of its activities.
 *
 * Usage: npm run sim -- workflow [--seeds 1000] [--from 1] [--no-faults] [--api effect-fast|effect|plain] */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Plain from "./Plain.ts"
import * as Trial from "./Trial.ts"

const { values } = parseArgs({
  allowNegative: true,
  options: {
    seeds: { type: "string", default: "1000" },
    from: { type: "string", default: "1" },
    api: { type: "string", default: "effect-fast" },
    faults: { type: "boolean", default: true }
  }
})

// Many activities fail, and their stack traces are costly.
Error.stackTraceLimit = 0

const api = [...Trial.apis, Plain.api].find(({ name }) => name === values.api)
if (api === undefined) throw new Error(`unknown API: ${values.api}`)

let failed = 0
let runs = 0
for (let count = 0; count < Number(values.seeds); count++) {
  const seed = Number(values.from) + count
  const difference = await Trial.run({ api, seed, faults: values.faults, onRun: () => runs++ })
  if (difference !== undefined) console.log(difference, `(${++failed})`)
}

const cpu = (process.cpuUsage().user / 1e6).toFixed(1)
console.log(`${failed} differences in ${values.seeds} programs and ${runs} runs, ${cpu} s of CPU`)
process.exit(failed > 0 ? 1 : 0)
