/** Measures how long threads have waited for a core, whether behind other threads or for a cgroup's quota. It needs
 * Linux's scheduler statistics, and finds no waiting elsewhere. */
import * as Fs from "node:fs"
import * as KernelFiles from "./KernelFiles.ts"

export interface Usage {
  readonly ranMs: number
  readonly waitedMs: number
}

/** Returns the usage since its previous call. A thread that it has not seen before counts from its start. */
export type Meter = () => Usage

/** Threads, as paths below `/proc`. */
export type Threads = ReadonlyArray<string>

export const none: Usage = { ranMs: 0, waitedMs: 0 }

const maxThreads = 128

export const ownThread = (): Threads => ["thread-self"]

const listOwn = (pid: string): Threads => {
  try {
    return Fs.readdirSync(`/proc/${pid}/task`).map((thread) => `${pid}/task/${thread}`)
  } catch {
    return [] // This system has no `/proc`, or the process has exited.
  }
}

/** Lists the threads of a process and of its descendants, up to a limit. */
export const threadsOf = (pid: number | "self" | undefined): Threads => {
  const threads = pid === undefined ? [] : [...listOwn(String(pid))]
  for (const thread of threads) {
    if (threads.length >= maxThreads) break
    const children = KernelFiles.read(`/proc/${thread}/children`).match(/\d+/g) ?? []
    threads.push(...children.slice(0, maxThreads).flatMap(listOwn))
  }
  return threads.slice(0, maxThreads)
}

const read = (thread: string): Usage => {
  const [ranNs, waitedNs] = KernelFiles.read(`/proc/${thread}/schedstat`, "utf8").split(" ")
  return { ranMs: Number(ranNs) / 1e6 || 0, waitedMs: Number(waitedNs) / 1e6 || 0 }
}

/** Threads wait at the same time, so the meter reports the one that has waited longest, and not their sum. */
export const makeMeter = (list: () => Threads): Meter => {
  let totals: ReadonlyMap<string, Usage> = new Map()
  return () => {
    const previous = totals
    totals = new Map(list().map((thread) => [thread, read(thread)]))
    let longest = none
    for (const [thread, total] of totals) {
      const before = previous.get(thread) ?? none
      const waitedMs = total.waitedMs - before.waitedMs
      if (longest === none || waitedMs > longest.waitedMs) longest = { ranMs: total.ranMs - before.ranMs, waitedMs }
    }
    return longest
  }
}

/** The part of its runnable time that a thread spent waiting, from 0 to 1. */
export const shareOf = ({ ranMs, waitedMs }: Usage): number => waitedMs > 0 ? waitedMs / (ranMs + waitedMs) : 0
