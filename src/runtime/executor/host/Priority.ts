/** Runs functions at a lower CPU priority than the node. */
import * as Os from "node:os"

/** Sets the `nice` level of a process. On Linux, omitting `pid` changes only the current thread. */
export const lower = (nice: number, pid = 0): void => {
  try {
    Os.setPriority(pid, nice)
  } catch {
    // If changing the priority is not permitted, keep the inherited one.
  }
}
