/** `npm test [-- PATH ... VITEST_FLAGS]`: runs the quick suites, or every test under the given paths. */
import { spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import config, { quick } from "../vitest.config.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const args = process.argv.slice(2)
const hasPath = args.some((argument) => argument.startsWith("test/") || Fs.existsSync(argument))

if (!hasPath) {
  const projects = (config.test?.projects ?? []).map((project) => (project as { test: { name: string } }).test.name)
  console.log(
    `Running the suites ${quick.join(" and ")}.\n` +
      `Left out: ${projects.filter((name) => !quick.includes(name)).join(", ")}, install, lifecycle and compat.\n` +
      "Use `npm test -- PATH` for every test under a path, `npm run test:all` for CI's full level, " +
      "and `npm run test:extended` for the rest."
  )
}
const projects = hasPath ? [] : quick.map((name) => `--project=${name}`)
const vitest = ["node_modules/vitest/vitest.mjs", "run", "--config", "test/vitest.config.ts", ...projects, ...args]
process.exitCode = spawnSync(process.execPath, vitest, { cwd: root, stdio: "inherit" }).status ?? 1
