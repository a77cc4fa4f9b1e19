/** Fails if the shipped source uses a name that the oldest supported Effect lacks: `node test/tools/oldest.ts`.
 *
 * Its typings are less precise than the current ones, so mismatched types are left to the main check. */
import { spawnSync } from "node:child_process"
import * as Path from "node:path"
import process from "node:process"

const root = Path.resolve(import.meta.dirname, "../..")

const tolerated: ReadonlyArray<RegExp> = [
  // Mismatched types, as opposed to missing names
  /error TS(?:2322|2345|2375|2379|2540|2684|2749|2769|7053):/,
  // The method is optional, and an Effect without it does not call ours.
  /Property 'partialSuccess' does not exist/
]

const tsc = Path.join(root, "node_modules/typescript/bin/tsc")
const args = [tsc, "-p", "test/tools/tsconfig.oldest.json", "--checkers", "1", "--pretty", "false"]
const { status, stderr, stdout } = spawnSync(process.execPath, args, { cwd: root, encoding: "utf8" })
const errors = stdout.split("\n").filter((line) => line.includes("error TS"))
if (status !== 0 && errors.length === 0) throw new Error(`tsc exited with ${status}: ${stderr}`)
const missing = errors.filter((line) => !tolerated.some((pattern) => pattern.test(line)))
if (missing.length > 0) {
  console.log(["The oldest supported Effect lacks these names:", ...missing].join("\n"))
  process.exitCode = 1
}
