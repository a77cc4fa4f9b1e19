/** Starts functions that get about a tenth of a core each. */
import { execFile } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { promisify } from "node:util"
import { describe, expect, it, onTestFinished } from "vitest"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"
import * as Calls from "./Calls.ts"

const start = async (isolation: string, maxCpuWaitMs: number): Promise<unknown> => {
  const folder = Calls.folder()
  onTestFinished(() => folder.remove())
  const core = /^Cpus_allowed_list:\s*(\d+)/m.exec(KernelFiles.read("/proc/self/status"))?.[1] ?? "0"
  const main = Path.join(import.meta.dirname, "StarvedMain.ts")
  const args = ["-c", core, process.execPath, main, folder.path, isolation, String(maxCpuWaitMs)]
  return JSON.parse((await promisify(execFile)("taskset", args)).stdout)
}

describe.runIf(Fs.existsSync("/proc/self/schedstat"))("a start that waits for a core", () => {
  it.each(["off", "required"])("times out only if it hangs, with isolation %s", async (isolation) => {
    expect(await start(isolation, 120_000)).toEqual({
      handler: "started",
      health: "started",
      hung: "init-timeout",
      app: "started",
      script: "started",
      command: "started"
    })
  })

  it("fails for lack of capacity once it has waited too long", async () => {
    expect(await start("off", 100)).toMatchObject({ handler: "capacity", app: "capacity", command: "capacity" })
  })
})
