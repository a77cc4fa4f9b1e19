/** Uses samples of heap and buffer usage to decide whether an instance has exceeded its memory limit. PURE.
 *
 * A worker's `resourceLimits` are not enough: they ignore buffers, and V8 may abort the whole process when a heap
 * reaches its limit. Instances are therefore stopped before they reach V8's limit. Because samples include uncollected
 * garbage, an instance is normally stopped only after several consecutive samples exceed the limit by a margin. */

const MiB = 1024 * 1024
/** How far V8's heap limit is set above the function's memory limit. */
export const heapSlack = 32 * MiB
/** V8 accumulates about this much buffer garbage before collecting it. */
const bufferSlack = 96 * MiB
/** How often a busy instance is sampled. */
export const intervalMs = 100
const maxSamplesOver = 5
/** The thread must be busy for this long before it is sampled again. Taking a sample makes the thread briefly busy, so
 * without this minimum, each sample would trigger another. */
const minBusyMs = 1

export interface MemoryWatch {
  /** In bytes. */
  readonly limit: number
  /** The number of consecutive samples above the limit. */
  over: number
  /** The event loop's total busy time at the last sample, in milliseconds. */
  active: number
  isPending: boolean
  reportedMb: number
}

export const make = (limit: number): MemoryWatch => ({ limit, over: 0, active: 0, isPending: false, reportedMb: 0 })

/** Returns an instance's size in MiB if it has changed enough to be reported to the node. */
export const noteSize = (self: MemoryWatch, bytes: number): number | undefined => {
  const mb = Math.ceil(bytes / MiB)
  return mb > 0 && Math.abs(mb - self.reportedMb) > self.reportedMb / 32 ? self.reportedMb = mb : undefined
}

/** Returns whether a sample is due and, if so, marks the sample as pending. */
export const requestSample = (self: MemoryWatch, active: number): boolean => {
  if (self.isPending || (active - self.active < minBusyMs && self.over === 0)) return false
  self.active = active
  self.isPending = true
  return true
}

/** Records a sample, in bytes. Returns an error message if the instance must be stopped. */
export const recordSample = (self: MemoryWatch, heap: number, buffers: number): string | undefined => {
  const { limit } = self
  self.isPending = false
  const isTooMuch = heap > limit + heapSlack / 2 || heap + buffers > limit + bufferSlack
  self.over = isTooMuch ? self.over + 1 : 0
  if (self.over < maxSamplesOver && heap + buffers < 2 * limit + bufferSlack) return undefined
  return `the instance used ${Math.round((heap + buffers) / MiB)} MiB, but its limit is ${Math.round(limit / MiB)} MiB`
}
