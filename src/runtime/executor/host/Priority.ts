/** Runs functions at a lower CPU priority than the node. These levels count only within a session; see `Autogroup`. */
import * as Fs from "node:fs"
import * as Os from "node:os"

/** Returns the `nice` level of a process, or 0 if it has exited. */
export const get = (pid: number): number => {
  try {
    return Os.getPriority(pid)
  } catch {
    return 0
  }
}

/** Raises the `nice` level of a process. On Linux, it changes only one thread, which is the current one by default. */
export const lower = (nice: number, pid = 0): void => {
  try {
    if (Os.getPriority(pid) < nice) Os.setPriority(pid, nice)
  } catch {
    // If changing the priority is not permitted, keep the inherited one.
  }
}

/** Like `lower`, for a process that may already have started other threads. */
export const lowerThreads = (nice: number, pid: number): void => {
  lower(nice, pid)
  try {
    for (const thread of Fs.readdirSync(`/proc/${pid}/task`)) lower(nice, Number(thread))
  } catch {
    // The process has exited, or this system has one level for all of its threads.
  }
}

/** Returns the kernel's ID for the calling thread, on Linux. */
export const currentThread = (): number | undefined => {
  try {
    return Number(Fs.readlinkSync("/proc/thread-self").split("/").at(-1))
  } catch {
    return undefined
  }
}
