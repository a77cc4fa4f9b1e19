/** Prompts V8 to release startup memory if a thread goes idle.
 *
 * V8 shrinks a heap when the allocation rate is low. However, it considers a thread busy if it has made
 * no C++ allocations at all. Compiling an empty script makes one such allocation, which V8 remembers for about 100
 * seconds. Busy threads are skipped, because shrinking the heap would discard their optimized code. */
import * as V8 from "node:v8"
import * as Vm from "node:vm"
import * as GarbageCollector from "./GarbageCollector.ts"

/** The idle check runs shortly before V8 first considers shrinking the heap, which happens 30 seconds after startup. */
const checkDelayMs = 25_000
/** A thread counts as idle if its event loop was active for less than this. */
const maxActiveMs = 1000
const watchIntervalMs = 15_000
const minGrowthBytes = 16 * 1024 * 1024

/** Schedules a single idle check for the calling thread. */
export const shrink = (afterMs = checkDelayMs): void => {
  const { active } = performance.eventLoopUtilization()
  setTimeout(() => {
    if (performance.eventLoopUtilization().active - active < maxActiveMs) new Vm.Script("")
  }, afterMs).unref()
}

/** Compacts the calling thread's heap whenever it has grown and the thread is idle again. V8 would keep the young
 * generation that a burst of work needed. Returns a function that stops the checks. */
export const watch = (): () => void => {
  let { active } = performance.eventLoopUtilization()
  let lowest = V8.getHeapStatistics().used_heap_size
  const timer = setInterval(() => {
    const isIdle = performance.eventLoopUtilization().active - active < maxActiveMs
    if (isIdle && V8.getHeapStatistics().total_heap_size > lowest + minGrowthBytes) {
      GarbageCollector.collect({ type: "major", flavor: "last-resort" })
      lowest = Infinity
    }
    lowest = Math.min(lowest, V8.getHeapStatistics().total_heap_size)
    active = performance.eventLoopUtilization().active
  }, watchIntervalMs).unref()
  return () => clearInterval(timer)
}
