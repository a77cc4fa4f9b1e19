/** The test projects. `unit` runs with `npm test`, and `long` takes minutes. `clusters` starts real nodes, one file
 * at a time, and `browser` also opens their dashboard in Chromium. `platforms` uses systemd and containers.
 * `packages` needs the dependencies from `test/packages/run.sh`, and `apps` builds real web frameworks.
 * `suites.ts` runs all of those, while `trials` tests full upgrades with `npm run test:release`.
 *
 * A file's path selects its project: `test/e2e` is `clusters`, `test/browser` is `browser`, `test/platforms` is
 * `platforms`, `*.long.test.ts` and a few slow files are `long`, and the rest are `unit`.
 *
 * Files in a worker share their modules, so tests must undo any global changes. Each long test file gets its own
 * process, because hundreds of simulated clusters would exhaust the memory of one. */
import * as Path from "node:path"
import process from "node:process"
import { configDefaults, defineConfig, type TestProjectInlineConfiguration } from "vitest/config"

const root = Path.resolve(import.meta.dirname, "..")

/** Catches hung tests only. Wall time is too unreliable on a busy machine to enforce speed. */
const hangs = 600_000

const clusters = ["test/e2e/**/*.test.ts"]
const browser = ["test/browser/**/*.test.ts"]
const platforms = ["test/platforms/**/*.test.ts"]
const packages = ["test/packages/**/*.test.ts"]
const apps = ["test/apps/*.test.ts"]
const trials = ["test/platforms/releases/*.trial.ts"]
const long = [
  "test/**/*.long.test.ts",
  "test/cluster/leader/Voters.test.ts",
  "test/cluster/state/HandoverState.test.ts",
  "test/examples/Examples.test.ts",
  "test/executor/Faults.test.ts",
  "test/fuzz/Fuzz.test.ts",
  "test/sim/Control.test.ts",
  "test/upgrade/Releases.test.ts"
]

/** Slow tests that mostly wait for real timeouts. CI omits them, and `npm run test:all` includes them. */
const extended = [
  "test/browser/Memory.test.ts",
  "test/e2e/{Handover,Leaving,Network,Spin,Struck}.test.ts",
  "test/platforms/{Container,Systemd}.test.ts"
]
const omitted = process.env["SHOAL_EXTENDED_TESTS"] === "off" ? extended : []

const project = (
  name: string,
  groupOrder: number,
  test: TestProjectInlineConfiguration["test"]
): TestProjectInlineConfiguration => ({
  root,
  test: {
    name,
    isolate: false,
    testTimeout: hangs,
    hookTimeout: hangs,
    sequence: { groupOrder },
    exclude: [...configDefaults.exclude, ...omitted],
    ...test
  }
})

export default defineConfig({
  root,
  test: {
    reporters: ["default", Path.join(import.meta.dirname, "tools/SummaryReporter.ts")],
    globalSetup: Path.join(import.meta.dirname, "tools/TestRun.ts"),
    maxWorkers: 2,
    projects: [
      project("unit", 0, {
        include: ["test/**/*.test.ts"],
        exclude: [...clusters, ...browser, ...platforms, ...long, ...packages, ...apps]
      }),
      project("long", 1, { include: long, isolate: true }),
      project("clusters", 2, { include: clusters, fileParallelism: false }),
      project("browser", 3, { include: browser }),
      project("platforms", 4, { include: platforms, fileParallelism: false }),
      project("packages", 5, { include: packages }),
      project("apps", 6, { include: apps }),
      project("trials", 7, { include: trials, fileParallelism: false })
    ]
  }
})
