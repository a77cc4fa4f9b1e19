/** Runs `Changes` on a large cluster: `npm run sim -- warm [--nodes 30] [--functions 1000] [--from 1]
 * [--seeds 2]`. */
import process from "node:process"
import { parseArgs } from "node:util"
import * as Changes from "./Changes.ts"

const option = (value: number) => ({ type: "string", default: String(value) }) as const
const { values } = parseArgs({
  options: { nodes: option(30), functions: option(1000), from: option(1), seeds: option(2) }
})
const size = { nodes: Number(values.nodes), functions: Number(values.functions), steps: Changes.stepCount }

let failed = 0
for (let seed = Number(values.from); seed < Number(values.from) + Number(values.seeds); seed++) {
  try {
    console.log(`seed ${seed}\n  ${(await Changes.run({ ...size, seed })).join("\n  ")}`)
  } catch (error) {
    failed++
    const flags = `--nodes ${size.nodes} --functions ${size.functions} --from ${seed} --seeds 1`
    console.log(error, `\nreplay: npm run sim -- warm ${flags}`)
  }
}
console.log(`${Number(values.seeds) - failed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
