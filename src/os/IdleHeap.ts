/** Lets V8 give back what the start of a thread needed, when the thread rests afterwards.
 *
 * V8 shrinks a heap when its thread hardly allocates. Since Node 24 it takes a thread that allocates nothing at all through C++ for
 * a busy one, so that heaps keep their largest size. A compiled script is such an allocation, and counts for some 100 seconds.
 * Boundary: a thread that works keeps its heap, because code that V8 has optimized for calls is lost with what it collects. */
import * as Vm from "node:vm"

/** V8 looks for the first time 30 seconds after the start. */
const lookMs = 25_000
/** Milliseconds of work until then that a thread at rest may have had. */
const mostWork = 1000

/** Once, for the thread that calls it. */
export const shrink = (afterMs = lookMs): void => {
  const { active } = performance.eventLoopUtilization()
  setTimeout(() => {
    if (performance.eventLoopUtilization().active - active < mostWork) new Vm.Script("")
  }, afterMs).unref()
}
