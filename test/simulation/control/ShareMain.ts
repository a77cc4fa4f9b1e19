/** Runs one batch of seeds and prints the result as JSON: `node ShareMain.ts FROM SEEDS`. */
import * as Sweep from "./Sweep.ts"

const [from, seeds] = process.argv.slice(2).map(Number)
process.stdout.write(JSON.stringify(Sweep.run({ from: from ?? 1, seeds: seeds ?? 1 })))
