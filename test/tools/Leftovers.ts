/** Finds and kills the processes that a test run leaked.
 *
 * A process belongs to the run if its TMPDIR, command line or working directory refers to the run's directory, or
 * if it descends from such a process. No other process is touched. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as Directory from "../../src/os/Directory.ts"

export interface Process {
  readonly pid: number
  readonly parent: number
  readonly command: string
}

interface Seen extends Process {
  readonly isMarked: boolean
}

const read = (path: string): string => {
  try {
    return Fs.readFileSync(path, "latin1")
  } catch {
    return "" // the process has exited or belongs to another user
  }
}

const folderOf = (pid: string): string => {
  try {
    return Fs.readlinkSync(`/proc/${pid}/cwd`)
  } catch {
    return ""
  }
}

const seenInProc = (folder: string): Array<Seen> =>
  Fs.readdirSync("/proc").filter((name) => /^\d+$/.test(name)).flatMap((pid) => {
    const [state, parent] = read(`/proc/${pid}/stat`).split(") ").at(-1)?.split(" ") ?? []
    if (parent === undefined || state === "Z") return []
    const command = read(`/proc/${pid}/cmdline`).replaceAll("\0", " ").trim()
    const isMarked = command.includes(folder) || read(`/proc/${pid}/environ`).includes(`TMPDIR=${folder}`) ||
      folderOf(pid).startsWith(folder)
    return [{ pid: Number(pid), parent: Number(parent), command, isMarked }]
  })

/** The fallback for systems without `/proc`. `ps -E` prints the environment after the command. */
const seenByPs = (folder: string): Array<Seen> =>
  execFileSync("ps", ["-AEww", "-o", "pid=,ppid=,command="], { encoding: "utf8", maxBuffer: 1 << 28 }).split("\n")
    .flatMap((line) => {
      const [, pid, parent, command = ""] = /^\s*(\d+)\s+(\d+)\s+(.*)$/.exec(line) ?? []
      return pid === undefined
        ? []
        : [{ pid: Number(pid), parent: Number(parent), command, isMarked: command.includes(folder) }]
    })

/** Lists the run's live processes, excluding the current one. */
export const processes = (folder: string): ReadonlyArray<Process> => {
  const others = (Fs.existsSync("/proc/self/stat") ? seenInProc(folder) : seenByPs(folder))
    .filter(({ pid }) => pid !== process.pid)
  const found = new Set(others.filter(({ isMarked }) => isMarked))
  for (const parent of found) for (const child of others) if (child.parent === parent.pid) found.add(child)
  return [...found].map(({ command, parent, pid }) => ({ pid, parent, command }))
}

/** How long a killed node's children may take to exit on a heavily loaded machine. */
const exitTimeoutMs = 20_000

/** Waits for unexpected processes to exit, and returns any that remain. */
export const wait = async (
  folder: string,
  isExpected: (one: Process) => boolean
): Promise<ReadonlyArray<Process>> => {
  for (const end = performance.now() + exitTimeoutMs;;) {
    const left = processes(folder).filter((one) => !isExpected(one))
    if (left.length === 0 || performance.now() > end) return left
    await sleep(100)
  }
}

export const end = (ended: ReadonlyArray<Process>, signal: NodeJS.Signals = "SIGKILL"): void => {
  for (const { pid } of ended) {
    try {
      process.kill(pid, signal)
    } catch {
      // The process has already exited.
    }
  }
}

/** Kills the run's processes and deletes its directory. */
export const sweep = async (folder: string): Promise<void> => {
  for (let left = processes(folder); left.length > 0; left = processes(folder)) {
    end(left)
    await sleep(50)
  }
  await Directory.remove(folder)
}
