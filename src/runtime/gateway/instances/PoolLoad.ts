/** Estimates what a pool's calls cost, and how busy its instances are. */
import * as ScalingPolicy from "./ScalingPolicy.ts"
import type { Slot } from "./Slot.ts"

const busyMs = 500

interface Pool {
  readonly slots: ReadonlyArray<Slot>
  readonly policy: ScalingPolicy.ScalingPolicy
}

export class PoolLoad {
  /** The mean cost of a call, among the instances that last reported one. */
  costMs = 0
  /** True if the instances spend most of their time running code rather than waiting for I/O. */
  isCpuBound = false
  /** The instances' utilization, averaged over `busyMs` so that one garbage collection does not change it. */
  busy = 0

  /** Updates the estimates. Returns the mean share of the instances' event loop or of their `concurrency` that is in use,
   * whichever is greater. */
  sample({ policy, slots }: Pool, concurrency: number, now: number): number {
    const count = slots.length
    let busy = 0
    let used = 0
    let cost = 0
    let measured = 0
    for (const { connections, idleSince, inflight, instance } of slots) {
      const { costMs = 0 } = instance
      // Open connections cannot move to a new instance, so their load alone must not trigger a scale-up.
      const hasOnlyConnections = connections > 0 && inflight === 0 && now - idleSince > 100
      const utilization = hasOnlyConnections ? 0 : instance.utilization ?? 0
      busy += utilization
      used += Math.max(utilization, inflight / concurrency)
      cost += costMs
      if (costMs > 0) measured++
    }

    if (measured > 0) this.costMs = cost / measured
    this.isCpuBound = busy > count / 2
    const rise = busy / Math.max(1, count) - this.busy
    this.busy += rise * Math.min(1, ScalingPolicy.weightMs(policy, now, rise > 0) / busyMs)
    return used / Math.max(1, count)
  }
}
