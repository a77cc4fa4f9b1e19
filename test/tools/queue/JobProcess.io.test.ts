import { expect, it } from "@effect/vitest"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Privileges from "../Privileges.ts"
import * as JobProcess from "./JobProcess.ts"
import * as Suites from "./Suites.ts"
import type { Task } from "./Task.ts"

const hasNamespaces = Privileges.can("create namespaces", ["unshare", "--net", "--pid", "--fork", "true"])

const run = async (...tasks: [Task, ...Array<Task>]) => {
  const log = Path.join(Fs.mkdtempSync(Path.join(Os.tmpdir(), "job-")), "job.log")
  const result = await JobProcess.run({ name: "job", tasks, seconds: 0 }, { log, env: {}, hasNamespaces })
  return { ...result, passed: Object.keys(result.passed), output: Fs.readFileSync(log, "utf8") }
}

const shell = (script: string, options: Partial<Task> = {}): Task => ({
  id: "script",
  suite: "suite",
  levels: [],
  kind: "processes",
  access: "offline",
  needs: [],
  command: () => ["bash", "-c", script],
  ...options
})

it("counts a command's tests, keeps its log and removes its files", async () => {
  const { counts, output, passed } = await run(shell(`echo "$TMPDIR" >&2; echo 3 passed, 0 failed`))
  expect([counts.passed, counts.failed, passed]).toEqual([3, 0, ["script"]])
  const folder = output.split("\n")[1] ?? ""
  expect([Path.dirname(folder), Fs.existsSync(folder)]).toEqual([Os.tmpdir(), false])
})

it.each([
  ["is killed", shell("echo 3 passed, 0 failed; kill -KILL $$")],
  ["loses its supervisor", shell("echo 3 passed, 0 failed; kill -KILL $PPID", { access: "host" })],
  ["hangs", shell("echo 3 passed, 0 failed; sleep 1000", { timeoutMs: 500 })],
  ["is missing", shell("", { command: () => ["no-such-program"] })],
  ["runs no test", shell("echo 0 passed, 0 failed")],
  ["leaks a process", shell("setsid sleep 1000 &")]
])("fails a job that %s", async (_, task) => {
  expect(await run(task)).toMatchObject({ counts: { failed: 1 }, passed: [] })
})

it("fails a job with a file that vitest did not run", async () => {
  const task = Suites.tasks.find(({ id }) => id === "test/tools/queue/Queue.test.ts") ?? expect.fail()
  const { counts, output, passed } = await run(task, { ...task, id: "gone", file: "test/Gone.test.ts" })
  expect([counts.passed > 0, counts.failed, passed]).toEqual([true, 1, []])
  expect(output).toContain("test/Gone.test.ts has no result")
})

it("fails every file of a job that dies after reporting them", async () => {
  const entry = { file: "a", counts: { passed: 1, failed: 0, skipped: 0 }, cost: { wall: 1, cpu: 1 } }
  const task = shell(`echo '${JSON.stringify(entry)}' >"$SHOAL_TEST_REPORT"; kill -KILL $$`, { file: "a" })
  expect(await run(task)).toMatchObject({ counts: { passed: 1, failed: 1 }, passed: [] })
})

if (hasNamespaces) {
  it("charges a job for an orphan that was killed", async () => {
    const spin = "while (process.cpuUsage().user < 5e5) for (let i = 0; i < 1e6; i++); process.kill(process.pid, 9)"
    const { cost } = await run(shell(`('${process.execPath}' -e '${spin}' &) | cat`))
    expect(cost.cpu).toBeGreaterThan(0.45)
  })

  it("gives a job its own network", async () => {
    const { output } = await run(shell("readlink /proc/self/ns/net"))
    expect(output).toContain("net:[")
    expect(output).not.toContain(Fs.readlinkSync("/proc/self/ns/net"))
  })
}
