/** Runs functions at a lower CPU priority than the node. */
import * as Fs from "node:fs"
import * as Os from "node:os"

/** Sets the `nice` level of a process. On Linux, omitting `pid` changes only the current thread. */
export const lower = (nice: number, pid = 0): void => {
  try {
    Os.setPriority(pid, nice)
  } catch {
    // If changing the priority is not permitted, keep the inherited one.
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
