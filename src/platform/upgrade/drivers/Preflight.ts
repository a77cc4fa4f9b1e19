/** Checks that a release can start by running it with `--version`. */
import { execFile } from "node:child_process"
import process from "node:process"

const timeoutMs = 30_000

/** Returns the error message, or undefined if the check passes. */
export const check = (entry: string): Promise<string | undefined> =>
  new Promise((resolve) => {
    execFile(process.execPath, [entry, "--version"], { timeout: timeoutMs }, (error, _, stderr) => {
      if (error === null) return resolve(undefined)
      const lines = stderr.split("\n").map((line) => line.trim()).filter((line) => line !== "")
      resolve(lines.find((line) => /^(shoal|\w*Error)\b.*:/.test(line)) ?? lines[0] ?? error.message)
    })
  })
