/** Configures the test projects, whose files `tools/Projects.ts` selects.
 *
 * Files in a worker share their modules, so tests must undo any global changes. Each long test file gets its own
 * process, because hundreds of simulated clusters would exhaust the memory of one. */
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { defineConfig, type TestProjectInlineConfiguration } from "vitest/config"
import * as Projects from "./tools/Projects.ts"
import * as FileReporter from "./tools/queue/FileReporter.ts"

const root = Path.resolve(import.meta.dirname, "..")

/** Catches hung tests only. Wall time is too unreliable on a busy machine to enforce speed. */
const hangs = 1_200_000

const report = process.env[FileReporter.variable]

const oldestEffect = process.env["SHOAL_TEST_EFFECT"] !== undefined
  ? ["--import", Path.join(root, "test/tools/OldestEffect.ts")]
  : []

const project = (
  name: Projects.Name,
  groupOrder: number,
  test: TestProjectInlineConfiguration["test"] = {}
): TestProjectInlineConfiguration => ({
  // Otherwise, vitest evaluates this file again for each project, and each evaluation starts a CPU meter.
  extends: false,
  root,
  test: {
    name,
    include: [...Projects.filesOf(name)],
    isolate: false,
    maxWorkers: Os.availableParallelism(),
    // The simulations allocate heavily, and a larger young generation makes them about 20% faster.
    execArgv: ["--max-semi-space-size=64", ...oldestEffect],
    // Node.js runs the TypeScript itself, as it does in a clone.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    testTimeout: hangs,
    hookTimeout: hangs,
    expect: { poll: { timeout: 60_000 } },
    sequence: { groupOrder },
    ...test
  }
})

const noIo = "test/tools/NoIo.ts"
const lowPriority = "test/tools/LowPriority.ts"
const serial = { fileParallelism: false }

export default defineConfig({
  root,
  test: {
    // A job's log keeps everything. Elsewhere, only a test that fails shows its output.
    silent: report === undefined && "passed-only",
    reporters: [
      ...report === undefined ? [process.stdout.isTTY ? "default" : "dot"] : ["default", FileReporter.make(report)],
      Path.join(import.meta.dirname, "tools/SummaryReporter.ts")
    ],
    globalSetup: Path.join(import.meta.dirname, "tools/TestRun.ts"),
    projects: [
      project("smoke", 0),
      project("unit", 0, { setupFiles: [noIo] }),
      project("slow", 0, { setupFiles: [noIo, lowPriority] }),
      project("long", 1, { setupFiles: [lowPriority], isolate: true }),
      project("io", 2, { setupFiles: ["test/tools/InstalledPrograms.ts"] }),
      project("browser", 3, serial),
      project("shared", 4, serial),
      project("clusters", 5, serial),
      project("guide", 6),
      project("packages", 7, { ...serial, globalSetup: "test/system/packages/Corpus.ts" }),
      project("hosting", 8, serial),
      project("apps", 9, serial),
      project("extended", 10, { ...serial, maxConcurrency: 2 }),
      project("trials", 11, serial)
    ]
  }
})
