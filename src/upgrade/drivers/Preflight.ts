/** What a program says that cannot even tell its version.
 *
 * Boundary: it is started for that alone, and does nothing else. */
import { execFile } from "node:child_process"
import process from "node:process"

const patienceMs = 30_000

/** Undefined where it does tell its version. */
export const of = (entry: string): Promise<string | undefined> =>
  new Promise((resolve) => {
    execFile(process.execPath, [entry, "--version"], { timeout: patienceMs }, (error, _, stderr) => {
      if (error === null) return resolve(undefined)
      const lines = stderr.split("\n").map((line) => line.trim()).filter((line) => line !== "")
      resolve(lines.find((line) => /^(shoal|\w*Error)\b.*:/.test(line)) ?? lines[0] ?? error.message)
    })
  })
