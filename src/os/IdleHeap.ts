/** Prompts V8 to release startup memory if a thread goes idle.
 *
 * V8 shrinks a heap when the allocation rate is low. Since Node 24, however, V8 considers a thread busy if it has made
 * no C++ allocations at all. Compiling an empty script makes one such allocation, which V8 remembers for about 100
 * seconds. Busy threads are skipped, because shrinking the heap would discard their optimized code. */
import * as Vm from "node:vm"

/** The idle check runs shortly before V8 first considers shrinking the heap, which happens 30 seconds after startup. */
const checkDelayMs = 25_000
/** A thread counts as idle if its event loop was active for less than this. */
const maxActiveMs = 1000

/** Schedules a single idle check for the calling thread. */
export const shrink = (afterMs = checkDelayMs): void => {
  const { active } = performance.eventLoopUtilization()
  setTimeout(() => {
    if (performance.eventLoopUtilization().active - active < maxActiveMs) new Vm.Script("")
  }, afterMs).unref()
}
