/** Checks the priorities that the kernel schedules by: those of each function's threads, and those of its sessions. */
import { assert, describe, it, onTestFinished } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import * as Signal from "../../../src/os/process/Signal.ts"
import * as Autogroup from "../../../src/runtime/executor/host/Autogroup.ts"
import * as ProcessTree from "../../bench/functions/ProcessTree.ts"
import * as Privileges from "../../tools/Privileges.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import * as Apps from "./Apps.ts"
import * as Calls from "./Calls.ts"

const sessionNiceOf = (pid: number | undefined): number =>
  Number(KernelFiles.read(`/proc/${pid}/autogroup`).split(" ").at(-1))

const describeProcess = (pid: number) => ({
  name: KernelFiles.read(`/proc/${pid}/cmdline`).replace(/\0.*/s, ""),
  session: sessionNiceOf(pid),
  threads: [...new Set(Fs.readdirSync(`/proc/${pid}/task`).map((thread) => Os.getPriority(Number(thread))))]
})

const startFunctions = async (isolation: string, wrap: typeof Privileges.drop): Promise<number> => {
  const folder = Calls.folder()
  const main = Path.join(import.meta.dirname, "PriorityMain.ts")
  const [command, ...args] = wrap([process.execPath, main, folder.path, isolation])
  const child = spawn(command, args, { detached: true, stdio: ["ignore", "pipe", "inherit"] })
  const { pid = assert.fail("the process did not start") } = child
  onTestFinished(async () => {
    const pids = ProcessTree.pids(pid)
    for (const each of pids) Signal.send(each, "SIGKILL")
    await waitUntil("the functions end", () => pids.every(Apps.hasExited))
    folder.remove()
  })
  assert.strictEqual(String(await once(child.stdout, "readable").then(() => child.stdout.read())), "ready\n")
  return pid
}

const users: Readonly<Record<string, typeof Privileges.drop>> = {
  "the current user": (command) => command,
  "an ordinary user": Privileges.drop
}

describe.runIf(Fs.existsSync("/proc/self/autogroup"))("CPU priority", () => {
  for (const [user, wrap] of Object.entries(users)) {
    for (const isolation of ["required", "off"]) {
      it(`is lower for handlers, apps, commands and their children, as ${user} with isolation ${isolation}`, async () => {
        const node = await startFunctions(isolation, wrap)
        await waitUntil("all priorities are lowered", () => {
          const all = ProcessTree.pids(node).slice(1).map(describeProcess)
          assert.lengthOf(all.filter(({ name }) => name === "/bin/sleep"), 4)
          assert.sameMembers(
            all.filter(({ session }) => session !== 10).map(({ name }) => name),
            isolation === "off" ? ["shoal supervisor", "shoal executor host"] : ["shoal supervisor"]
          )
          // Without isolation, a host's main thread supervises its handlers.
          const own = isolation === "off" ? /^shoal (supervisor|executor host)$/ : /^shoal supervisor$|bwrap$/
          for (const { name, threads } of all) if (!own.test(name)) assert.deepStrictEqual(threads, [10], name)
          return true
        }, 30_000)
        assert.deepInclude(describeProcess(node), { session: 0, threads: [Os.getPriority()] })
      })
    }
  }

  it("stays the same for the caller's own session", () => {
    const child = spawn("sleep", ["600"])
    onTestFinished(() => void child.kill())
    const before = sessionNiceOf(process.pid)
    Autogroup.lower(child.pid ?? 0, 19, (text) => assert.fail(text))
    assert.strictEqual(sessionNiceOf(process.pid), before)
  })

  it("is reported if the kernel refuses it", async () => {
    const child = spawn("sleep", ["600"], { detached: true })
    onTestFinished(() => void child.kill())
    const warning = await new Promise<string>((warn) => Autogroup.lower(child.pid ?? 0, 100, warn))
    assert.include(warning, "EINVAL")
  })
})
