/** Tells whether this process could use another core, given its CPU affinity and the quotas of its cgroups. It keeps no
 * timer, and samples only while it is asked. */
import * as Path from "node:path"
import * as KernelFiles from "./KernelFiles.ts"

/** The verdict is `measuring` until there are enough recent samples. */
export type Verdict = "idle" | "busy" | "measuring"

/** The kernel counts in ticks of this many milliseconds. */
const tickMs = 10
export const windowMs = 150
/** A longer window may cover a pause in the load. */
const maxWindowMs = 400
/** Another instance needs this much of a core to add more than it costs. */
const minIdleCores = 0.5

type Read = (path: string) => string

/** Returns the CPU time that one limit has left unused so far, in milliseconds. Only its changes have a meaning. */
type Counter = (now: number) => number

/** Parses a list such as `0-3,8`. */
const listAllowed = (status: string): ReadonlySet<number> =>
  new Set((/^Cpus_allowed_list:\s*(\S+)/m.exec(status)?.[1]?.split(",") ?? []).flatMap((range) => {
    const [first = 0, last = first] = range.split("-").map(Number)
    return Array.from({ length: last - first + 1 }, (_, index) => first + index)
  }))

const countMachine = (read: Read): ReadonlyArray<Counter> => {
  const allowed = listAllowed(read("/proc/self/status"))
  const count = (): number =>
    read("/proc/stat").matchAll(/^cpu(\d+) \d+ \d+ \d+ (\d+) (\d+)/gm)
      .filter(([, cpu]) => allowed.has(Number(cpu)))
      .reduce((ms, [, , idle, waitingForDisk]) => ms + tickMs * (Number(idle) + Number(waitingForDisk)), 0)
  // Other systems have no counters, and some sandboxes leave them at zero.
  return count() > 0 ? [count] : []
}

const countQuotas = (read: Read): ReadonlyArray<Counter> => {
  const membership = read("/proc/self/cgroup")
  const list = (entry: RegExp, mount: string) => KernelFiles.listCgroups(membership, { entry, mount })
  const unused = (limit: string, usedMs: () => number): ReadonlyArray<Counter> => {
    const [quota = NaN, period = NaN] = limit.trim().split(/\s+/).map(Number)
    return quota / period > 0 ? [(now) => now * quota / period - usedMs()] : []
  }

  const version2 = list(/^0::(.*)$/m, "/sys/fs/cgroup").flatMap((directory) => {
    const usedMs = () => Number(/^usage_usec (\d+)/m.exec(read(Path.join(directory, "cpu.stat")))?.[1] ?? 0) / 1000
    return unused(read(Path.join(directory, "cpu.max")), usedMs)
  })
  const version1 = list(/^\d+:(?:[^:]*,)?cpu(?:,[^:]*)?:(.*)$/m, "/").flatMap((name) => {
    const limit = ["quota", "period"].map((file) => read(Path.join("/sys/fs/cgroup/cpu", name, `cpu.cfs_${file}_us`)))
    return unused(limit.join(" "), () => Number(read(Path.join("/sys/fs/cgroup/cpuacct", name, "cpuacct.usage"))) / 1e6)
  })
  return [...version2, ...version1]
}

export class IdleCores {
  readonly #read: Read
  #last: { readonly at: number; readonly counters: ReadonlyArray<Counter>; readonly unusedMs: ReadonlyArray<number> }
  #wasIdle = false
  #verdict: Verdict = "measuring"

  constructor(read: Read = KernelFiles.read) {
    this.#read = read
    this.#last = { at: -Infinity, counters: [], unusedMs: [] }
  }

  /** `now` is monotonic, in milliseconds. */
  judge(now: number): Verdict {
    const last = this.#last
    const elapsedMs = now - last.at
    if (elapsedMs < windowMs) return this.#verdict

    // The limits may have changed during a pause.
    const isRecent = elapsedMs <= maxWindowMs
    const counters = isRecent ? last.counters : [...countMachine(this.#read), ...countQuotas(this.#read)]
    const unusedMs = counters.map((count) => count(now))
    this.#last = { at: now, counters, unusedMs }

    const isIdle = isRecent && unusedMs.every((ms, at) => ms - (last.unusedMs[at] ?? 0) >= minIdleCores * elapsedMs)
    // An instance stays for much longer than a lull, so one idle window is not enough.
    if (counters.length === 0 || (isIdle && this.#wasIdle)) this.#verdict = "idle"
    else this.#verdict = isRecent && !isIdle ? "busy" : "measuring"
    this.#wasIdle = isIdle
    return this.#verdict
  }
}
