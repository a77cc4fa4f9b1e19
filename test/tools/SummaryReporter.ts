/** A vitest reporter that prints the `Summary` line. Load failures and errors outside tests count as failures. */
import * as Fs from "node:fs"
import process from "node:process"
import type { Reporter, SerializedError, TestModule } from "vitest/node"
import * as Summary from "./Summary.ts"

export const count = (
  modules: ReadonlyArray<TestModule>,
  unhandled: ReadonlyArray<SerializedError>
): Summary.Counts => {
  const counts = { passed: 0, failed: unhandled.length, skipped: 0 }
  for (const module of modules) {
    let failed = 0
    for (const test of module.children.allTests()) {
      const { state } = test.result()
      if (state === "passed") counts.passed++
      else if (state === "failed") failed++
      else counts.skipped++
    }
    counts.failed += failed === 0 && !module.ok() ? 1 : failed
  }
  return counts
}

export default class SummaryReporter implements Reporter {
  #counts: Summary.Counts | undefined

  onInit(): void {
    // Print on exit, because vitest writes more output after the run, and the check for leaked processes can still fail
    // it.
    process.once("exit", (code) => {
      if (this.#counts === undefined) return
      const line = Summary.render(this.#counts)
      Fs.writeSync(process.stdout.fd, `${Summary.render(Summary.judge(line, code))}\n`)
    })
  }

  onTestRunEnd(modules: ReadonlyArray<TestModule>, unhandled: ReadonlyArray<SerializedError>): void {
    this.#counts = count(modules, unhandled)
  }
}
