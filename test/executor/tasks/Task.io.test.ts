/** Tests that a task delivers its output, respects its limits, and leaves nothing behind. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as ProcessGroup from "../../../src/executor/process/ProcessGroup.ts"
import * as Task from "../../../src/executor/tasks/Task.ts"
import * as Launch from "../../../src/functions/Launch.ts"
import { waitUntil } from "../../tools/Waiting.ts"

const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-task-"))
afterAll(() => Fs.rmSync(folder, { recursive: true, force: true }))

const start = (command: string, pauseMs = 0) => {
  const cache = Fs.mkdtempSync(Path.join(folder, "cache-"))
  const bundlePath = Path.join(cache, "app", Launch.fileName)
  Fs.mkdirSync(Path.dirname(bundlePath))
  Fs.writeFileSync(bundlePath, `{ "script": "true" }`)
  const seen = { text: "", isStarted: false }
  const task = Task.run({
    name: "shop",
    version: "1",
    bundlePath,
    command,
    env: {},
    limits: { memoryMb: 16 },
    onStarted: () => void (seen.isStarted = true),
    onOutput: async ({ data }) => {
      seen.text += Buffer.from(data).toString()
      await sleep(pauseMs)
    }
  }, { graceMs: 200, nice: 0, onLog: () => {} })
  const firstLine = () =>
    waitUntil("the command prints", async () => seen.isStarted && seen.text.endsWith("\n") && seen.text.trim())
  return { task, seen, cache, firstLine }
}

describe.concurrent("Task", () => {
  it("delivers all output to a reader that is still busy after the exit", async () => {
    const { seen, task } = start("echo first; sleep 0.1; head -c 60000 /dev/zero", 1500)
    assert.strictEqual((await task.exited).code, 0)
    assert.lengthOf(seen.text, 60_006)
  })

  it("kills a command that ignores SIGTERM, and removes its files", async () => {
    const { cache, firstLine, task } = start("trap '' TERM; sleep 60 & echo $$; wait")
    const group = Number(await firstLine())
    await task.stop("")
    assert.strictEqual((await task.exited).kind, "stopped")
    assert.isFalse(ProcessGroup.isRunning(group))
    assert.deepStrictEqual(Fs.readdirSync(cache), ["app"])
  })

  it("kills the command if its supervisor dies", async () => {
    const { firstLine, task } = start("echo $$ $PPID; sleep 60")
    const [group, supervisor] = (await firstLine()).split(" ")
    process.kill(Number(supervisor), "SIGKILL")
    assert.include((await task.exited).message, "lost its supervisor")
    await waitUntil("the command is gone", async () => !ProcessGroup.isRunning(Number(group)))
  })

  it("enforces the memory limit", async () => {
    const { task } = start(`node -e "globalThis.kept = Buffer.alloc(3e8, 1); setTimeout(() => {}, 60000)"`)
    assert.deepInclude(await task.exited, { code: 137, message: "exceeded its memory limit of 16 MiB" })
  })
})
