/** The test projects. A file's path selects its project:
 *
 * - `extended` (`*.extended.test.ts`) has the slow matrices and soaks, which only `npm run test:extended` runs.
 * - `smoke` deploys and calls apps on real nodes. `npm test` runs it along with `unit`.
 * - `clusters` (`test/system/e2e`) starts real nodes, and `shared` (`*.shared.test.ts`) starts one cluster for all its files.
 * - `browser` opens the dashboard in Chromium.
 * - `guide` follows the going-live guide, and `hosting` has the other tests with systemd, containers and proxies.
 * - `trials` tests full upgrades on those platforms with `npm run test:extended -- release`.
 * - `packages` deploys popular npm packages, and `apps` builds real web frameworks.
 * - Elsewhere, `io` (`*.io.test.ts`) starts processes or opens sockets, `long` (`*.long.test.ts`) runs long
 *   simulations, `slow` has the files that `tools/Slow.ts` lists, and `unit` has the rest.
 *
 * Files in a worker share their modules, so tests must undo any global changes. Each long test file gets its own
 * process, because hundreds of simulated clusters would exhaust the memory of one. */
import * as Path from "node:path"
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config"
import * as Slow from "./tools/Slow.ts"

const root = Path.resolve(import.meta.dirname, "..")

/** Catches hung tests only. Wall time is too unreliable on a busy machine to enforce speed. */
const hangs = 1_200_000

const smoke = ["test/system/e2e/Deploy.test.ts"]
const extended = ["test/**/*.extended.test.ts"]
const shared = ["test/system/e2e/*.shared.test.ts"]
const guide = ["test/system/hosting/GoingLive.test.ts"]
const clusters = ["test/system/e2e/**/*.test.ts"]
const browser = ["test/system/browser/**/*.test.ts"]
const hosting = ["test/system/hosting/**/*.test.ts"]
const packages = ["test/system/packages/**/*.test.ts"]
const apps = ["test/system/apps/*.test.ts"]
const trials = ["test/system/hosting/releases/*.trial.ts"]
const io = ["test/**/*.io.test.ts"]
const long = ["test/**/*.long.test.ts"]

/** The projects that `npm test` runs. */
export const quick = ["unit", "smoke"]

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
    ...test,
    setupFiles: ["test/tools/FileCost.ts", test?.setupFiles ?? []].flat(),
    exclude: [...test?.exclude ?? [], ...name === "extended" ? [] : extended]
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
        exclude: [...clusters, ...browser, ...hosting, ...io, ...long, ...packages, ...apps, ...Slow.files],
        setupFiles: ["test/tools/NoIo.ts"]
      }),
      project("slow", 0, { include: [...Slow.files], setupFiles: ["test/tools/NoIo.ts"] }),
      project("smoke", 1, { include: smoke }),
      project("long", 2, { include: long, isolate: true }),
      project("io", 3, { include: io, setupFiles: ["test/tools/InstalledPrograms.ts"] }),
      project("browser", 4, { include: browser, fileParallelism: false }),
      project("shared", 5, { include: shared, fileParallelism: false }),
      project("clusters", 6, { include: clusters, exclude: [...smoke, ...shared], fileParallelism: false }),
      project("guide", 7, { include: guide }),
      project("packages", 8, {
        include: packages,
        fileParallelism: false,
        globalSetup: "test/system/packages/Corpus.ts"
      }),
      project("hosting", 9, { include: hosting, exclude: guide, fileParallelism: false }),
      project("apps", 10, { include: apps, fileParallelism: false }),
      project("extended", 11, { include: extended, fileParallelism: false, maxConcurrency: 2 }),
      project("trials", 12, { include: trials, fileParallelism: false })
    ]
  }
})
