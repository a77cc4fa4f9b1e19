/** Tests that a task delivers its output, respects its limits, and leaves nothing behind. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as Launch from "../../../../src/contract/Launch.ts"
import * as TaskLink from "../../../../src/contract/protocol/TaskLink.ts"
import * as ExecutorPool from "../../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as ProcessGroup from "../../../../src/runtime/executor/process/ProcessGroup.ts"
import { waitUntil } from "../../../tools/Waiting.ts"

const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-task-"))
const lines: Array<string> = []
const makePool = () => ExecutorPool.make({ spares: 0, graceMs: 200, nice: 0, onLog: ({ text }) => lines.push(text) })
const shared = makePool()
afterAll(async () => {
  await shared.close()
  Fs.rmSync(folder, { recursive: true, force: true })
})

const start = async (
  command: string,
  { label = undefined as string | undefined, pool = shared, read = async () => {}, hasInput = false } = {}
) => {
  const cache = Fs.mkdtempSync(Path.join(folder, "cache-"))
  const bundlePath = Path.join(cache, "app", Launch.fileName)
  Fs.mkdirSync(Path.dirname(bundlePath))
  Fs.writeFileSync(bundlePath, `{ "script": "true" }`)
  const seen = { text: "", isStarted: false }
  const task = await pool.run({
    name: "shop",
    version: "1",
    bundlePath,
    command,
    label,
    input: hasInput ? "input" : undefined,
    isTerminal: hasInput,
    env: {},
    limits: { memoryMb: 16 },
    onStarted: () => void (seen.isStarted = true),
    onOutput: async ({ data }) => {
      seen.text += Buffer.from(data).toString()
      await read()
    }
  })
  const firstLine = () =>
    waitUntil("the command prints", async () => seen.isStarted && seen.text.endsWith("\n") && seen.text.trim())
  return { task, seen, cache, firstLine }
}

describe.concurrent("Task", () => {
  it("delivers all output to a reader that is still busy after the exit", async () => {
    const { seen, task } = await start("echo first; sleep 0.1; head -c 60000 /dev/zero", { read: () => sleep(1500) })
    assert.strictEqual((await task.exited).code, 0)
    assert.lengthOf(seen.text, 60_006)
  })

  it("kills a command that ignores SIGTERM, and removes its files", async () => {
    const { cache, firstLine, task } = await start("trap '' TERM; sleep 60 & echo $$; wait")
    const group = Number(await firstLine())
    await task.stop("")
    assert.strictEqual((await task.exited).kind, "stopped")
    assert.isFalse(ProcessGroup.isRunning(group))
    assert.deepStrictEqual(Fs.readdirSync(cache), ["app"])
  })

  it("kills the command if its supervisor dies", async () => {
    const pool = makePool()
    const { firstLine, task } = await start("echo $$ $PPID; sleep 60", { pool })
    const [group, supervisor] = (await firstLine()).split(" ")
    process.kill(Number(supervisor), "SIGKILL")
    assert.include((await task.exited).message, "lost its supervisor")
    await waitUntil("the command is gone", async () => !ProcessGroup.isRunning(Number(group)))
    assert.strictEqual((await (await start("true", { pool })).task.exited).code, 0)
    await pool.close()
  })

  it("blocks only the command whose output is not being read, and can still stop it", async () => {
    const blocked = await start("echo $PPID; head -c 100000000 /dev/zero", { read: () => new Promise(() => {}) })
    await waitUntil("it prints", async () => blocked.seen.text !== "")
    const other = await start("echo $PPID; head -c 3000000 /dev/zero")
    assert.strictEqual((await other.task.exited).code, 0)
    const supervisor = Number.parseInt(blocked.seen.text)
    assert.strictEqual(other.seen.text, `${supervisor}\n${"\0".repeat(3_000_000)}`)
    assert.isBelow(blocked.seen.text.length, 500_000)
    await blocked.task.stop("")
    assert.strictEqual((await blocked.task.exited).kind, "stopped")
  })

  it.each([["sleep 0.5; cat /dev/stdin", "a\nb\n", 4], ["read line", "", 2], ["sleep 0.5", "", 0]])(
    "reports how much input `%s` has read",
    async (command, output, inputRead) => {
      const { firstLine, seen, task } = await start(`echo ready; ${command}`, { hasInput: true })
      await firstLine()
      await task.write(Buffer.from("a\nb\n"))
      await task.write(new Uint8Array(0))
      assert.deepInclude(await task.exited, { code: 0, inputRead })
      assert.strictEqual(seen.text, `ready\n${output}`)
    }
  )

  it("runs a line that is written for Bash", async () => {
    const { seen, task } = await start("source /dev/null && if [[ $MODE != dev ]]; then echo 'a\\tb'; else echo no; fi")
    assert.strictEqual((await task.exited).code, 0)
    assert.strictEqual(seen.text, "a\tb\n")
  })

  it("runs a line that assigns UID, as sh does", async () => {
    const { seen, task } = await start("UID=1234; echo $UID")
    assert.deepStrictEqual([(await task.exited).code, seen.text], [0, "1234\n"])
  })

  it("ends a daemon with the command", async () => {
    const { seen, task } = await start("setsid -f sh -c 'echo $$; exec sleep 60 >&- 2>&-' | cat")
    await task.exited
    const daemon = Number(seen.text)
    assert.isAbove(daemon, 1)
    await waitUntil("the daemon is gone", async () => !ProcessGroup.isRunning(daemon))
  })

  it("enforces the memory limit inside a terminal", async () => {
    const line = `node -e "globalThis.kept = Buffer.alloc(3e8, 1); setTimeout(() => {}, 60000)"`
    const { task } = await start(`script -qec '${line}' /dev/null`, { hasInput: true })
    assert.deepInclude(await task.exited, { code: 137, message: "exceeded its memory limit of 16 MiB" })
  })

  it("resizes a terminal", async () => {
    const { firstLine, seen, task } = await start("script -qec 'echo ready; read line; stty size' /dev/null", {
      hasInput: true
    })
    await firstLine()
    for (const text of [TaskLink.resize(41, 132), "\n"]) await task.write(Buffer.from(text))
    await task.exited
    assert.include(seen.text, "41 132")
  })

  it("counts the pages that forked workers share once", async () => {
    const program =
      "import os, time\nkept = b'x' * 40_000_000\nfor _ in range(4):\n  if os.fork() == 0: break\nelse: print(os.getpid(), flush=True)\ntime.sleep(60)"
    const { firstLine, task } = await start(`exec python3 -c "${program}"`)
    const leader = Number(await firstLine())
    assert.lengthOf(ProcessGroup.membersOf(leader, 0), 5)
    assert.isBelow(await ProcessGroup.memoryBytes(leader, Infinity), 80_000_000)
    await task.stop("")
  })

  it.each([0, 4])("counts shared memory once, with %i workers", async (workers) => {
    const program = `import mmap, os, time
shared = mmap.mmap(-1, 40_000_000)
leader = os.getpid()
for _ in range(${workers}):
  if os.fork() == 0: break
for at in range(0, len(shared), 4096): shared[at] = 1
os.write(1, b'%d\\n' % leader) # One write, so that the lines of the workers cannot interleave.
time.sleep(60)`
    const { seen, task } = await start(`exec python3 -c "${program}"`)
    await waitUntil("all have filled it", async () => seen.text.split("\n").length > workers + 1)
    const leader = Number.parseInt(seen.text)
    ProcessGroup.membersOf(leader, 0)
    assert.closeTo(await ProcessGroup.memoryBytes(leader, Infinity), 60_000_000, 20_000_000)
    await task.stop("")
  })

  it.each([
    ["is only written", "pass"],
    ["is also mapped", "m = mmap.mmap(fd, 60_000_000); m[::4096]"],
    ["is open twice and mostly a hole", "os.dup(fd); os.ftruncate(fd, 10**9)"]
  ])("counts a memory file once if it %s", async (_, statement) => {
    const program = `import ctypes, mmap, os, time
fd = ctypes.CDLL(None).memfd_create(b'data', 0)
for _ in range(60): os.write(fd, bytes(1_000_000))
${statement}
print(os.getpid(), flush=True)
time.sleep(60)`
    const { firstLine, task } = await start(`exec python3 -c "${program}"`)
    assert.closeTo(await ProcessGroup.memoryBytes(Number(await firstLine()), Infinity), 75_000_000, 15_000_000)
    await task.stop("")
  })

  it("logs a last line that has no line break", async () => {
    await (await start("printf unfinished", { label: "release" })).task.exited
    assert.include(lines, "[release] unfinished")
  })

  it("enforces the memory limit", async () => {
    const { task } = await start(`node -e "globalThis.kept = Buffer.alloc(3e8, 1); setTimeout(() => {}, 60000)"`)
    assert.deepInclude(await task.exited, { code: 137, message: "exceeded its memory limit of 16 MiB" })
  })
})
