/** Pauses the processes that use a volume, for a bounded time.
 *
 * A sandbox with its own cgroup is frozen, which its processes cannot observe. Other processes get signals. A parent
 * stops before its children and resumes after them, because a shell with job control gives up on a stopped child.
 *
 * A shell in its own session learns of each process before it is stopped, and resumes them all if the node exits or
 * hangs. A crash therefore never leaves an app paused. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import * as KernelFiles from "../../os/process/KernelFiles.ts"
import * as ProcessStat from "../../os/process/ProcessStat.ts"
import * as Signal from "../../os/process/Signal.ts"
import * as VolumeUsers from "../../runtime/executor/process/VolumeUsers.ts"

const hasProc = process.platform === "linux"

/** Its arguments are the time limit in seconds, and the cgroups to thaw. It resumes the processes in reverse order. */
const watchdog = `resume() { for group; do echo 0 > "$group/cgroup.freeze"; done; kill -s CONT -- $all; }
seconds=$1; shift; trap '' HUP INT TERM; trap 'resume "$@"; exit' USR1
(sleep "$seconds"; kill -s USR1 $$) & echo
while read -r more; do all="$more $all"; done; resume "$@"; kill -s KILL 0`

interface Member {
  readonly pid: number
  readonly parent: number
}

/** Lists the members of the users' groups and their descendants, or only the groups if there is no `/proc`. */
const findProcesses = (users: ReadonlyArray<VolumeUsers.User>): ReadonlyArray<Member> => {
  const leaders = users.map(({ leader }) => leader)
  if (!hasProc || leaders.length === 0) return leaders.map((leader) => ({ pid: -leader, parent: 0 }))
  const all = Fs.readdirSync("/proc").map(Number).filter(Number.isInteger)
    .map((pid) => ({ pid, ...ProcessStat.read(pid) }))
  const children = Map.groupBy(all, ({ parent }) => parent)
  const found = new Set(all.filter(({ group }) => leaders.includes(group)))
  for (const { pid } of found) for (const child of children.get(pid) ?? []) found.add(child)
  return [...found]
}

/** Returns false if the cgroup is gone, or if the kernel, which has the freezer from 5.2 on, does not allow it. */
const setFrozen = (cgroup: string, isFrozen: boolean): boolean => {
  try {
    Fs.writeFileSync(`${cgroup}/cgroup.freeze`, isFrozen ? "1" : "0", { flag: "r+" })
    return true
  } catch {
    return false
  }
}

const hasFrozen = (cgroup: string): boolean => !KernelFiles.read(`${cgroup}/cgroup.events`).includes("frozen 0")

/** A thread stops only once its system call has ended, so no write is in progress afterward. */
const hasStopped = (pid: number): boolean => {
  try {
    return Fs.readdirSync(`/proc/${pid}/task`)
      .every((thread) => /^[TtZX]?$/.test(ProcessStat.read(`${pid}/task/${thread}`).state))
  } catch {
    return true // The process has exited.
  }
}

/** Lists the inodes that the volume's users have mapped for writing. */
export const mapped = (root: string): ReadonlyArray<number> =>
  findProcesses(VolumeUsers.list(root)).flatMap(({ pid }) =>
    Array.from(KernelFiles.read(`/proc/${pid}/maps`).matchAll(/^\S+ .w.s \S+ \S+ (\d+)/gm), ([, ino]) => Number(ino))
  )

export interface Pause {
  /** The time until the processes resume by themselves, or 0 if they did not all stop. */
  readonly leftMs: number
  readonly mapped: ReadonlyArray<number>
  /** Whether signals stopped several processes. A parent then gets `SIGCHLD`, which some programs mishandle. */
  readonly isNoticeable: boolean
  /** Resumes the processes, and returns whether they were paused until now. It may be called again. */
  readonly resume: () => boolean
}

/** Resolves once the watchdog is ready. */
const startWatchdog = async (maxMs: number, cgroups: ReadonlyArray<string>) => {
  const guard = spawn("/bin/sh", ["-c", watchdog, "sh", String(Math.ceil(maxMs / 1000) + 1), ...cgroups], {
    stdio: ["pipe", "pipe", "ignore"],
    env: { PATH: process.env["PATH"] },
    detached: true
  })
  const ended = once(guard, "exit").then(() => Promise.reject(new Error("the pause's watchdog has ended")))
  guard.stdin.on("error", () => {}) // `ended` reports it.
  await Promise.race([once(guard.stdout, "data"), ended])
  return guard
}

export const pause = async (root: string, maxMs: number): Promise<Pause> => {
  const cgroups = VolumeUsers.list(root).flatMap(({ cgroup }) => cgroup ?? [])
  const guard = await startWatchdog(maxMs, cgroups)
  const deadline = performance.now() + maxMs
  const frozen = cgroups.filter((cgroup) => setFrozen(cgroup, true))
  const signalled = new Set<number>()
  let isResumed = false
  const isInTime = (): boolean => !isResumed && performance.now() < deadline
  const resume = (): boolean => {
    const wasPaused = isInTime() || signalled.size + frozen.length === 0
    if (isResumed) return wasPaused
    isResumed = true
    clearTimeout(timer)
    for (const cgroup of frozen) setFrozen(cgroup, false)
    for (const pid of [...signalled].reverse()) Signal.send(pid, "SIGCONT")
    if (guard.exitCode === null && guard.signalCode === null) Signal.sendToGroup(guard.pid, "SIGKILL")
    return wasPaused
  }
  const timer = setTimeout(resume, maxMs)
  const waitUntil = async (isDone: () => boolean): Promise<void> => {
    do await sleep(hasProc ? 1 : 20)
    while (!isDone() && isInTime())
  }
  const findRunning = (): ReadonlyArray<Member> =>
    findProcesses(VolumeUsers.list(root).filter(({ cgroup }) => cgroup === undefined || !frozen.includes(cgroup)))
      .filter(({ pid }) => !signalled.has(pid))
  try {
    for (let running = findRunning(); running.length > 0 && isInTime();) {
      const pids = new Set(running.map(({ pid }) => pid))
      const eldest = running.filter(({ parent }) => !pids.has(parent)).map(({ pid }) => pid)
      guard.stdin.write(`${eldest.join(" ")}\n`)
      for (const pid of eldest) if (signalled.add(pid)) Signal.send(pid, "SIGSTOP")
      await waitUntil(() => eldest.every(hasStopped))
      running = running.filter(({ pid }) => !signalled.has(pid))
      // A process may fork until it has stopped.
      if (running.length === 0) running = findRunning()
    }
    if (frozen.length > 0) await waitUntil(() => frozen.every(hasFrozen))
    const inodes = mapped(root)
    const leftMs = isInTime() ? Math.max(0, deadline - performance.now()) : 0
    return { leftMs, mapped: inodes, isNoticeable: signalled.size > 1, resume }
  } catch (cause) {
    resume()
    throw cause
  }
}
