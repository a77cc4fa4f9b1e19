/** Checks that a release can start by running it with `--version`. It also compiles the node's modules then, which
 * shortens its first start. */
import { execFile } from "node:child_process"
import process from "node:process"

const timeoutMs = 120_000

/** Returns the error message, or undefined if the check passes. */
export const check = (entry: string): Promise<string | undefined> =>
  new Promise((resolve) => {
    const env = { ...process.env, SHOAL_PRECOMPILE: "1" }
    execFile(process.execPath, [entry, "--version"], { env, timeout: timeoutMs }, (error, _, stderr) => {
      if (error === null) return resolve(undefined)
      const lines = stderr.split("\n").map((line) => line.trim()).filter((line) => line !== "")
      resolve(lines.find((line) => /^(shoal|\w*Error)\b.*:/.test(line)) ?? lines[0] ?? error.message)
    })
  })
