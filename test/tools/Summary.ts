/** The final line of a test run: `N passed, N failed`, followed by `, N skipped` if any were skipped. */

export interface Counts {
  readonly passed: number
  readonly failed: number
  readonly skipped: number
}

export const none: Counts = { passed: 0, failed: 0, skipped: 0 }
export const failure: Counts = { ...none, failed: 1 }

export const render = ({ failed, passed, skipped }: Counts): string =>
  `${passed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ""}`

/** Parses the last line of output as a summary. */
const read = (output: string): Counts | undefined => {
  const [, passed, failed, skipped = 0] = /(?:^|\n)(\d+) passed, (\d+) failed(?:, (\d+) skipped)?\s*$/.exec(output) ??
    []
  return passed === undefined ? undefined : { passed: Number(passed), failed: Number(failed), skipped: Number(skipped) }
}

/** Derives counts from a command's output and exit code. A command with no summary counts as one test. A nonzero
 * exit code or an empty run always counts as a failure. */
export const judge = (output: string, code: number | null): Counts => {
  const said = read(output)
  const counts = said ?? { passed: code === 0 ? 1 : 0, failed: 0, skipped: 0 }
  const isBad = code !== 0 || counts.passed === 0
  return isBad && counts.failed === 0 ? { ...counts, failed: 1 } : counts
}

export const add = (a: Counts, b: Counts): Counts => ({
  passed: a.passed + b.passed,
  failed: a.failed + b.failed,
  skipped: a.skipped + b.skipped
})
