/** The test projects. A file's path selects its project:
 *
 * - `smoke` deploys and calls a function on real nodes. `npm test` runs it along with `unit`.
 * - `clusters` (`test/e2e`) starts real nodes, and `browser` also opens their dashboard in Chromium.
 * - `alone` has the tests of real nodes that need the CPU to themselves.
 * - `platforms` uses systemd and containers, and `trials` tests full upgrades on them with `npm run test:release`.
 * - `packages` needs the dependencies from `test/packages/run.sh`, and `apps` builds real web frameworks.
 * - Elsewhere, `io` (`*.io.test.ts`) starts processes or opens sockets, `long` (`*.long.test.ts`) runs long
 *   simulations, and `unit` has the rest.
 *
 * Files in a worker share their modules, so tests must undo any global changes. Each long test file gets its own
 * process, because hundreds of simulated clusters would exhaust the memory of one. */
import * as Path from "node:path"
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config"

const root = Path.resolve(import.meta.dirname, "..")

/** Catches hung tests only. Wall time is too unreliable on a busy machine to enforce speed. */
const hangs = 600_000

const smoke = ["test/e2e/Deploy.test.ts"]
const alone = ["test/e2e/Spin.test.ts"]
const clusters = ["test/e2e/**/*.test.ts"]
const browser = ["test/browser/**/*.test.ts"]
const platforms = ["test/platforms/**/*.test.ts"]
const packages = ["test/packages/**/*.test.ts"]
const apps = ["test/apps/*.test.ts"]
const trials = ["test/platforms/releases/*.trial.ts"]
const io = ["test/**/*.io.test.ts"]
const long = ["test/**/*.long.test.ts"]

const project = (
  name: string,
  groupOrder: number,
  test: TestProjectInlineConfiguration["test"]
): TestProjectInlineConfiguration => ({
  root,
  test: {
    name,
    isolate: false,
    // The simulations allocate heavily, and a larger young generation makes them about 20% faster.
    execArgv: ["--max-semi-space-size=64"],
    // Node.js runs the TypeScript itself, as it does in a clone.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    testTimeout: hangs,
    hookTimeout: hangs,
    expect: { poll: { timeout: 60_000 } },
    sequence: { groupOrder },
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
        exclude: [...clusters, ...browser, ...platforms, ...io, ...long, ...packages, ...apps],
        setupFiles: ["test/tools/NoIo.ts"]
      }),
      project("smoke", 0, { include: smoke }),
      project("io", 1, { include: io }),
      project("long", 1, { include: long, isolate: true }),
      project("clusters", 2, { include: clusters, exclude: [...smoke, ...alone], fileParallelism: false }),
      project("alone", 2, { include: alone, fileParallelism: false }),
      project("browser", 3, { include: browser }),
      project("platforms", 4, { include: platforms, fileParallelism: false }),
      project("packages", 5, { include: packages }),
      project("apps", 6, { include: apps }),
      project("trials", 7, { include: trials, fileParallelism: false })
    ]
  }
})
