/** Reads how much memory this process and its children may still use, and steers the kernel's out-of-memory killer.
 *
 * `process.availableMemory` is not enough on Linux: it counts a cgroup's page cache as used, and ignores the limits of
 * parent cgroups. */
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import * as KernelFiles from "./KernelFiles.ts"

export interface Reading {
  readonly totalMb: number
  /** Includes caches that the kernel can drop and, unless a cgroup sets the limit, free swap. */
  readonly availableMb: number
}

const MiB = 1024 * 1024

const sum = (text: string, field: RegExp): number =>
  text.matchAll(field).reduce((total, [, value]) => total + Number(value), 0)

/** For each cgroup version: its entry in /proc/self/cgroup, and the fields of `memory.stat` that cannot be reclaimed. */
const hierarchies = [
  {
    entry: /^\d+:[^:]*\bmemory\b[^:]*:(.*)$/m,
    mount: "/sys/fs/cgroup/memory",
    limits: ["memory.limit_in_bytes"],
    used: /^total_(?:rss|shmem) (\d+)/gm,
    kernel: "memory.kmem.usage_in_bytes"
  },
  {
    entry: /^0::(.*)$/m,
    mount: "/sys/fs/cgroup",
    limits: ["memory.max", "memory.high"],
    used: /^(?:anon|shmem|kernel_stack|pagetables|sock|slab_unreclaimable) (\d+)/gm
  }
]

/** Version 1 reports the kernel's memory as one figure, which includes caches that it can drop. Page tables, stacks and
 * mounts grow with the processes, and take about a ninth of a sandbox's memory, so only this share counts as used. */
const maxKernelShare = 1 / 6

/** Returns a function that measures the machine and every enclosing cgroup, and reports the tightest. */
export const makeReader = (read = KernelFiles.read): () => Reading => {
  const membership = read("/proc/self/cgroup")
  const groups = hierarchies.flatMap(({ entry, kernel, limits, mount, used }) =>
    KernelFiles.listCgroups(membership, { entry, mount })
      .flatMap((directory) => limits.map((limit) => ({ directory, kernel, limit: Path.join(directory, limit), used })))
      .filter(({ limit }) => read(limit) !== "")
  )
  return () => {
    const machine = read("/proc/meminfo")
    const physical = 1024 * sum(machine, /^(?:MemTotal|SwapTotal): +(\d+)/gm) || Os.totalmem()
    // Other systems do not say how much memory they could reclaim, and they swap instead of killing.
    let available = machine.includes("MemAvailable")
      ? 1024 * sum(machine, /^(?:MemAvailable|SwapFree): +(\d+)/gm)
      : physical
    let total = physical
    for (const { directory, kernel, limit, used } of groups) {
      const bytes = Number.parseInt(read(limit))
      if (!(bytes < physical)) continue
      total = Math.min(total, bytes)
      const usedBytes = sum(read(Path.join(directory, "memory.stat")), used)
      const kernelBytes = kernel === undefined ? 0 : Number(read(Path.join(directory, kernel)))
      available = Math.min(available, bytes - usedBytes - Math.min(kernelBytes, usedBytes * maxKernelShare))
    }
    return { totalMb: Math.floor(total / MiB), availableMb: Math.max(0, Math.floor(available / MiB)) }
  }
}

/** Counts the processes that the kernel has killed for lack of memory since it booted. */
export const countKills = (): number => sum(KernelFiles.read("/proc/vmstat"), /^oom_kill (\d+)/gm)

/** Makes the kernel kill a process and its future children before the node. `score` ranges from 0 to 1,000. */
export const preferToKill = (pid: number, score: number): void => {
  try {
    if (process.platform === "linux") Fs.writeFileSync(`/proc/${pid}/oom_score_adj`, String(score))
  } catch {
    // The process has exited, or has inherited a higher score.
  }
}
