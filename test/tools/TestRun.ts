/** Gives a test run its own TMPDIR and a guard process that cleans up afterward. Used as vitest's `globalSetup` and
 * by the queue. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as Leftovers from "./Leftovers.ts"

const root = Path.resolve(import.meta.dirname, "../..")

export interface TestRun {
  /** A directory that is removed when this process exits. */
  readonly folder: string
  /** A process that is started with these variables belongs to the run. */
  readonly env: Record<string, string>
  /** Kills and returns the processes that do not exit on their own, apart from the children of `supervisor`. */
  readonly leftovers: (supervisor?: number) => Promise<ReadonlyArray<Leftovers.Process>>
  /** Cleans up without waiting for this process to exit. */
  readonly end: () => Promise<void>
}

export const begin = (): TestRun => {
  const folder = Fs.mkdtempSync(Path.join(Fs.realpathSync(Os.tmpdir()), "shoal-"))
  const guard = spawn(process.execPath, [Path.join(import.meta.dirname, "GuardMain.ts"), folder], {
    detached: true,
    stdio: ["pipe", "ignore", "inherit"]
  })
  guard.unref()
  const swept = once(guard, "exit")
  // keep the compile cache between runs
  const compileCache = process.env["NODE_COMPILE_CACHE"] ?? Path.join(root, "node_modules/.cache/compiled")
  // vitest's workers are children of this process and exit later
  const isExpected = ({ parent, pid }: Leftovers.Process) => parent === process.pid || pid === guard.pid
  return {
    folder,
    env: { TMPDIR: folder, NODE_COMPILE_CACHE: compileCache },
    leftovers: async (supervisor) => {
      const left = await Leftovers.wait(folder, (one) => isExpected(one) || one.parent === supervisor)
      Leftovers.end(left)
      return left
    },
    end: async () => {
      guard.ref()
      guard.stdin.destroy()
      await swept
    }
  }
}

export const render = ({ command, pid }: Leftovers.Process): string => `left behind: process ${pid}, ${command}`

/** The vitest hook, which fails the run if a test leaked a process. */
export default (): () => Promise<void> => {
  const run = begin()
  Object.assign(process.env, run.env)
  return async () => {
    const left = await run.leftovers()
    if (left.length > 0) throw new Error(left.map(render).join("\n"))
  }
}
