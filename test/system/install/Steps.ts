/** Counts the tests of a script that runs without Vitest. */
import process from "node:process"
import * as Summary from "../../tools/Summary.ts"

const counts = { passed: 0, failed: 0, skipped: 0 }

/** Runs one test and returns undefined if it fails. */
export const test = async <A>(name: string, run: () => Promise<A>): Promise<A | undefined> => {
  const began = performance.now()
  try {
    const result = await run()
    counts.passed++
    console.log(`passed: ${name} (${((performance.now() - began) / 1000).toFixed(1)} s)`)
    return result
  } catch (error) {
    counts.failed++
    console.log(`FAILED: ${name}\n${error instanceof Error ? error.stack : String(error)}`)
    return undefined
  }
}

/** Prints `N passed, N failed`, and sets the exit code. */
export const finish = (): void => {
  console.log(Summary.render(counts))
  process.exitCode = counts.failed === 0 ? 0 : 1
}
