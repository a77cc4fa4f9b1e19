/** Checks that a test run leaks no processes, using nested vitest runs that start a real node. */
import { assert, describe, it } from "@effect/vitest"
import { type ChildProcess, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { isRunning } from "../cli/fixtures/Spawned.ts"
import { hangTimeoutMs, waitUntil } from "./Waiting.ts"

const root = Path.resolve(import.meta.dirname, "../..")
const urlOf = (path: string): string => JSON.stringify(Path.join(root, path))

interface Started {
  /** The vitest process. */
  readonly runner: ChildProcess
  /** The processes that the test started: a long-lived one, a node and its executor. */
  readonly pids: ReadonlyArray<number>
  readonly temporary: string
  readonly ended: Promise<{ readonly code: number | null; readonly output: string }>
}

/** Starts vitest with one test, which runs a function on a node and then executes `then`. */
const start = async (folder: string, then: string): Promise<Started> => {
  const report = Path.join(folder, "report.json")
  Fs.writeFileSync(
    Path.join(folder, "node.test.ts"),
    `import { it } from "vitest"
import { spawn } from "node:child_process"
import { renameSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { LocalCluster, shoal } from ${urlOf("test/system/e2e/LocalCluster.ts")}
it("starts a node", async () => {
  const cluster = await LocalCluster.start(1)
  const node = cluster.node("n1")
  const file = cluster.folder + "/where.ts"
  writeFileSync(file, "export default () => new Response(String(process.pid))")
  await shoal(["deploy", file, "--server", node.http])
  const { body } = await node.call("/function/where")
  const orphan = spawn("sleep", ["1000"], { detached: true, stdio: "ignore" })
  const pids = [orphan.pid, node.process.pid, Number(body)]
  writeFileSync(${JSON.stringify(report)} + ".part", JSON.stringify({ pids, temporary: tmpdir() }))
  renameSync(${JSON.stringify(report)} + ".part", ${JSON.stringify(report)})
  ${then}
})
`
  )
  Fs.writeFileSync(
    Path.join(folder, "vitest.config.ts"),
    `export default { root: ${JSON.stringify(folder)}, test: {
  include: ["node.test.ts"], testTimeout: ${hangTimeoutMs}, reporters: [${urlOf("test/tools/SummaryReporter.ts")}],
  globalSetup: ${urlOf("test/tools/TestRun.ts")}
} }
`
  )
  const vitest = Path.join(root, "node_modules/vitest/vitest.mjs")
  const runner = spawn(process.execPath, [vitest, "run", "--config", Path.join(folder, "vitest.config.ts")], {
    cwd: root,
    stdio: ["ignore", "pipe", "pipe"]
  })
  let output = ""
  runner.stdout.on("data", (part) => (output += part))
  runner.stderr.on("data", (part) => (output += part))
  const ended = new Promise<{ readonly code: number | null; readonly output: string }>((resolve) =>
    runner.once("exit", (code) => resolve({ code, output }))
  )
  await waitUntil("the node runs", () => {
    if (runner.exitCode !== null) throw new Error(output)
    return Fs.existsSync(report)
  })
  return { runner, ended, ...JSON.parse(Fs.readFileSync(report, "utf8")) }
}

/** Provides a directory from which vitest can resolve packages. */
const inFolder = async (use: (folder: string) => Promise<void>): Promise<void> => {
  const cache = Path.join(root, "node_modules/.cache")
  Fs.mkdirSync(cache, { recursive: true })
  const folder = Fs.mkdtempSync(Path.join(cache, "run-"))
  try {
    await use(folder)
  } finally {
    Fs.rmSync(folder, { recursive: true, force: true })
  }
}

const nothingLeft = ({ pids, temporary }: Started): Promise<true> => {
  assert.lengthOf(pids.filter((pid) => pid > 0), 3)
  assert.notStrictEqual(temporary, Os.tmpdir())
  return waitUntil("nothing is left", () => !pids.some(isRunning) && !Fs.existsSync(temporary))
}

describe("a test run", () => {
  it("kills and reports leaked processes, and fails the run", () =>
    inFolder(async (folder) => {
      const started = await start(folder, `throw new Error("as planned")`)
      const { code, output } = await started.ended
      assert.strictEqual(code, 1)
      assert.include(output, `process ${started.pids[0]}, sleep 1000`)
      assert.match(output, /\n0 passed, 1 failed\n$/)
      await nothingLeft(started)
    }))

  for (const signal of ["SIGINT", "SIGTERM", "SIGKILL"] as const) {
    it(`cleans up when the runner receives ${signal} during a test`, () =>
      inFolder(async (folder) => {
        const started = await start(folder, `await new Promise(() => {})`)
        started.runner.kill(signal)
        await started.ended
        await nothingLeft(started)
      }))
  }
})
