/** Lowers the CPU priority of a session, on Linux.
 *
 * Outside a CPU cgroup, the kernel can divide the cores between sessions ("autogroups") first, and a thread's `nice`
 * level then counts only within its session. Every sandbox, app and command leads a session, because Node.js has no other
 * way to give it a process group and to detach it from the terminal. So each would get as much CPU time as the node.
 *
 * Without root, the kernel accepts one change every 100 ms on the whole machine. Changes therefore wait in a queue,
 * which never delays a start. The session of the calling process is never changed. */
import * as Fs from "node:fs"
import * as KernelFiles from "../../../os/process/KernelFiles.ts"

/** Receives a message for the function's log. */
export type Warn = (text: string) => void

interface Autogroup {
  /** The kernel does not reuse names, unlike process IDs. */
  readonly name: string
  readonly nice: number
}

interface Change {
  readonly pid: number
  readonly nice: number
  readonly warn: Warn
}

/** The kernel's interval, and a margin for its coarse clock. */
const intervalMs = 105
/** How many attempts in a row may lose to other processes on the machine. */
const maxRefusals = 600
const maxWaiting = 4096
/** How a write fails if the process has exited. */
const exitErrors: ReadonlySet<unknown> = new Set(["EACCES", "ENOENT", "ESRCH"])

/** The changes that wait for their turn, by autogroup name. */
const waiting = new Map<string, Change>()
let timer: NodeJS.Timeout | undefined
let refusals = 0

/** Returns undefined if the process has exited or has no autogroup. */
const read = (pid: number | "self"): Autogroup | undefined => {
  const [, name, nice] = /^(\S+) nice (-?\d+)/.exec(KernelFiles.read(`/proc/${pid}/autogroup`)) ?? []
  return name === undefined ? undefined : { name, nice: Number(nice) }
}

const explain = (cause: string): string =>
  `the function's CPU priority could not be lowered (${cause}), so it can slow down the node. Run the node in a CPU ` +
  "cgroup, or set the sysctl kernel.sched_autogroup_enabled to 0"

/** Returns false if the change must wait for the kernel's next interval. */
const apply = (name: string, { nice, pid, warn }: Change): boolean => {
  if (read(pid)?.name !== name) return true
  try {
    Fs.writeFileSync(`/proc/${pid}/autogroup`, String(nice))
  } catch (error) {
    const code: unknown = Reflect.get(Object(error), "code")
    if (code === "EAGAIN" && ++refusals < maxRefusals) return false
    // The files of a process that has exited belong to root until they disappear. An empty command line alone proves
    // nothing: it is also empty for a moment after `exec`.
    const hasExited = exitErrors.has(code) && KernelFiles.read(`/proc/${pid}/cmdline`) === ""
    if (!hasExited) warn(explain(String(code)))
  }
  refusals = 0
  return true
}

const drain = (): void => {
  timer = undefined
  for (const [name, change] of waiting) {
    if (!apply(name, change)) return void (timer = setTimeout(drain, intervalMs).unref())
    waiting.delete(name)
  }
}

/** Raises the `nice` level of the session that `pid` belongs to, at once or when the kernel allows it. */
export const lower = (pid: number, nice: number, warn: Warn): void => {
  const group = read(pid)
  if (group === undefined || group.nice >= nice || group.name === read("self")?.name) return
  if (waiting.size >= maxWaiting) return warn(explain("too many processes are waiting for the change"))
  // The first process to be named is normally the leader, which outlives the others.
  waiting.set(group.name, { pid: waiting.get(group.name)?.pid ?? pid, nice, warn })
  if (timer === undefined) drain()
}
