/** Reads Linux's limits on tasks, which are processes and threads. Other systems report none. */
import * as Fs from "node:fs"
import * as KernelFiles from "./KernelFiles.ts"

export interface Reading {
  readonly source: "cgroup" | "user"
  readonly limit: number
  readonly used: number
}

const hierarchies = [
  { entry: /^\d+:[^:]*\bpids\b[^:]*:(.*)$/m, mount: "/sys/fs/cgroup/pids" },
  { entry: /^0::(.*)$/m, mount: "/sys/fs/cgroup" }
]

/** Counts a user's tasks. A process's `task` directory has two links, and one more for each thread. */
export const countOwnedBy = (uid: number): number => {
  let count = 0
  try {
    for (const pid of Fs.readdirSync("/proc").filter((name) => /^\d+$/.test(name))) count += threadsOf(pid, uid)
  } catch {
    // The process is out of descriptors, which the next start reports.
  }
  return count
}

const threadsOf = (pid: string, uid: number): number => {
  try {
    const stats = Fs.statSync(`/proc/${pid}/task`)
    return stats.uid === uid ? Math.max(1, stats.nlink - 2) : 0
  } catch {
    return 0 // The process has exited, or is hidden from this user.
  }
}

/** Measures `pids.max` of every enclosing cgroup, and `RLIMIT_NPROC`. */
export const measure = (read = KernelFiles.read, count = countOwnedBy): ReadonlyArray<Reading> => {
  const membership = read("/proc/self/cgroup")
  const groups = hierarchies.flatMap((hierarchy) => KernelFiles.listCgroups(membership, hierarchy))
    .flatMap((directory): ReadonlyArray<Reading> => {
      const limit = Number.parseInt(read(`${directory}/pids.max`))
      return Number.isNaN(limit) ? [] : [{ source: "cgroup", limit, used: Number(read(`${directory}/pids.current`)) }]
    })
  const limit = Number(/^Max processes +(\d+)/m.exec(read("/proc/self/limits"))?.[1])
  const uid = Number(/^Uid:\s+(\d+)/m.exec(read("/proc/self/status"))?.[1])
  // The kernel exempts the machine's root, but not the root of a rootless container.
  if (Number.isNaN(limit) || (uid === 0 && /^\s*0\s+0\s/.test(read("/proc/self/uid_map")))) return groups
  // Counting visits every process, so the machine's total stands in for the user's while it is far from the limit.
  const total = Number(/\/(\d+)/.exec(read("/proc/loadavg"))?.[1])
  return [...groups, { source: "user", limit, used: total < limit / 2 ? total : count(uid) }]
}
