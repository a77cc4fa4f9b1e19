/** Pauses the processes that use a volume, for a bounded time.
 *
 * A shell in its own session learns of each process before it is stopped, and resumes them all if the node exits or
 * hangs. A crash therefore never leaves an app paused. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as KernelFiles from "../../os/KernelFiles.ts"
import * as ProcessStat from "../../os/ProcessStat.ts"
import * as Signal from "../../os/Signal.ts"
import * as VolumeUsers from "../../runtime/executor/process/VolumeUsers.ts"

const hasProc = process.platform === "linux"

const watchdog = `trap '' HUP INT TERM; trap 'kill -s CONT -- $all; exit' USR1
(sleep "$1"; kill -s USR1 $$) & echo
while read -r more; do all="$all $more"; done; kill -s CONT -- $all; kill -s KILL 0`

/** Lists the members of the volume's groups and their descendants, or only the groups if there is no `/proc`. */
const findProcesses = (root: string): ReadonlyArray<number> => {
  const leaders = VolumeUsers.list(root)
  if (!hasProc || leaders.length === 0) return leaders.map((leader) => -leader)
  const all = Fs.readdirSync("/proc").map(Number).filter(Number.isInteger)
    .map((pid) => ({ pid, ...ProcessStat.read(pid) }))
  const children = Map.groupBy(all, ({ parent }) => parent)
  const found = new Set(all.filter(({ group }) => leaders.includes(group)).map(({ pid }) => pid))
  for (const pid of found) for (const child of children.get(pid) ?? []) found.add(child.pid)
  return [...found]
}

/** A thread stops only once its system call has ended, so no write is in progress afterward. */
const hasStopped = (pid: number): boolean => {
  try {
    return Fs.readdirSync(`/proc/${pid}/task`)
      .every((thread) => /^[TtZX]?$/.test(ProcessStat.read(`${pid}/task/${thread}`).state))
  } catch {
    return true // The process has exited.
  }
}

const mappedBy = (pids: ReadonlyArray<number>): ReadonlyArray<number> =>
  pids.flatMap((pid) =>
    Array.from(KernelFiles.read(`/proc/${pid}/maps`).matchAll(/^\S+ .w.s \S+ \S+ (\d+)/gm), ([, ino]) => Number(ino))
  )

/** Lists the inodes that the volume's users have mapped for writing. */
export const mapped = (root: string): ReadonlyArray<number> => mappedBy(findProcesses(root))

export interface Pause {
  /** The time until the processes resume by themselves, or 0 if they did not all stop. */
  readonly leftMs: number
  readonly mapped: ReadonlyArray<number>
  /** Resumes the processes, and returns whether they were paused until now. It may be called again. */
  readonly resume: () => boolean
}

export const pause = async (root: string, maxMs: number): Promise<Pause> => {
  const guard = spawn("/bin/sh", ["-c", watchdog, "sh", String(Math.ceil(maxMs / 1000) + 1)], {
    stdio: ["pipe", "pipe", "ignore"],
    env: { PATH: process.env["PATH"] },
    detached: true
  })
  const ended = once(guard, "exit").then(() => Promise.reject(new Error("the pause's watchdog has ended")))
  guard.stdin.on("error", () => {}) // `ended` reports it.
  await Promise.race([once(guard.stdout, "data"), ended])
  let added = findProcesses(root)
  const [seen, stopped, deadline] = [new Set<number>(), new Array<number>(), performance.now() + maxMs]
  const resume = (): boolean => {
    clearTimeout(timer)
    const wasPaused = stopped.length === 0 ? seen.size === 0 : performance.now() < deadline
    for (const pid of stopped.splice(0).reverse()) Signal.send(pid, "SIGCONT")
    if (guard.exitCode === null && guard.signalCode === null) Signal.sendToGroup(guard.pid, "SIGKILL")
    return wasPaused
  }
  const timer = setTimeout(resume, maxMs)
  try {
    // A process may fork until it has stopped.
    while (added.length > 0 && performance.now() < deadline) {
      for (const pid of added) seen.add(pid)
      guard.stdin.write(`${added.join(" ")}\n`)
      for (const pid of added) if (Signal.send(pid, "SIGSTOP")) stopped.push(pid)
      do await sleep(hasProc ? 1 : 20)
      while (!added.every(hasStopped) && performance.now() < deadline)
      added = findProcesses(root).filter((pid) => !seen.has(pid))
    }
    return { leftMs: Math.max(0, deadline - performance.now()), mapped: mappedBy([...seen]), resume }
  } catch (cause) {
    resume()
    throw cause
  }
}
