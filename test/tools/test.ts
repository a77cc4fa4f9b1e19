/** `npm test [-- PATH ... VITEST_FLAGS]`: runs the quick suites, or every test under the given paths. */
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { quick } from "./Projects.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const args = process.argv.slice(2)
const hasPath = args.some((argument) => argument.startsWith("test/") || Fs.existsSync(argument))

if (!hasPath) {
  console.log(
    "Running the quick tests. Use `npm test -- PATH` for every test under a path, and `.ci/run` for the gate."
  )
}
const projects = hasPath ? [] : quick.map((name) => `--project=${name}`)
const vitest = ["node_modules/vitest/vitest.mjs", "run", "--config", "test/vitest.config.ts", ...projects, ...args]
process.exitCode = spawnSync(process.execPath, vitest, { cwd: root, stdio: "inherit" }).status ?? 1
