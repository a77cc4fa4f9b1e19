/** Measures the CPU time of a PID namespace whose first process reaps orphans.
 *
 * The kernel adds a process's time to that of the parent that reaps it, so the sum over the live processes includes the
 * killed ones. But it discards the time of processes that die with a nested namespace, such as a sandbox. The meter
 * therefore samples the sum, and counts only its increases. */
import * as Fs from "node:fs"
import * as KernelFiles from "../../../src/os/process/KernelFiles.ts"

export interface CpuMeter extends Disposable {
  readonly seconds: () => number
}

const sampleIntervalMs = 500
const ticksPerSecond = 100

/** The user and system time of a process and of the children that it has reaped. */
const ticksOf = (stat: string): number =>
  stat.slice(stat.lastIndexOf(")") + 2).split(" ").slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0)

const sumTicks = (proc: string): number => {
  try {
    const pids = Fs.readdirSync(proc).filter((name) => /^\d+$/.test(name))
    return pids.reduce((sum, pid) => sum + ticksOf(KernelFiles.read(`${proc}/${pid}/stat`)), 0)
  } catch {
    return 0 // The namespace has ended.
  }
}

/** `proc` is the path of the namespace's `/proc`. */
export const start = (proc: string): CpuMeter => {
  let previous = 0
  let total = 0

  const seconds = (): number => {
    const first = sumTicks(proc)
    // A process that is reaped during a pass can be missing from that pass alone.
    const current = first < previous ? sumTicks(proc) : first
    total += Math.max(0, current - previous)
    previous = current
    return total / ticksPerSecond
  }

  const timer = setInterval(seconds, sampleIntervalMs).unref()
  return { seconds, [Symbol.dispose]: () => clearInterval(timer) }
}
