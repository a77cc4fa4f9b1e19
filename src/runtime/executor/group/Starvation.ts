/** Measures how long a group's event loop waits for a core, which is never a member's fault. */
import * as KernelFiles from "../../../os/process/KernelFiles.ts"

const read = (): number => Number(KernelFiles.read("/proc/self/schedstat").split(" ")[1] ?? 0) / 1e6

/** Returns a function that gives the main thread's waiting time since its last call, in ms. It is 0 except on Linux. */
export const measure = (): () => number => {
  let last = read()
  return () => {
    const before = last
    last = read()
    return last - before
  }
}
