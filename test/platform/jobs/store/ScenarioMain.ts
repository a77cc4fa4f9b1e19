/** Runs many job store scenarios in the simulator: `npm run sim -- jobs [FIRST_SEED] [COUNT]`. */
import process from "node:process"
import * as Scenario from "./Scenario.ts"

const [first = 1, count = 500] = process.argv.slice(2).map(Number)
let failed = 0
for (let seed = first; seed < first + count; seed++) {
  for (const faults of [false, true]) {
    const problems = Scenario.run({ seed, faults })
    if (problems.length === 0) continue
    failed++
    console.log(`seed ${seed}, ${faults ? "with" : "without"} faults: ${problems.slice(0, 3).join("; ")}`)
  }
}
console.log(`${2 * count - failed} passed, ${failed} failed`)
process.exitCode = failed === 0 ? 0 : 1
