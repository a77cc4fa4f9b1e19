/** Whether an instance holds more memory than it may, by samples of its heap and its buffers. PURE.
 *
 * `resourceLimits` does not count buffers, and V8 may abort the whole process at a heap limit: so what grows slowly is ended
 * alone, a little before. Garbage counts until it is collected, hence the slack and the samples in a row.
 * Boundary: the owner takes the samples. A sample wakes the thread, so only one that has worked since the last is due. */

const MiB = 1024 * 1024
/** How far V8's own limit lies above the function's. */
export const heapSlack = 32 * MiB
/** V8 lets about this much of buffers become garbage before it collects. */
const bufferSlack = 96 * MiB
const patience = 5
/** What a thread has to work, milliseconds, until the next sample: answering the last one took a part of it. */
const leastWork = 1

export interface MemoryWatch {
  /** Bytes it may hold. */
  readonly limit: number
  /** Samples in a row above the limit. */
  over: number
  /** Milliseconds its loop had been busy when the last sample was taken. */
  active: number
  /** A sample is being taken. */
  asked: boolean
}

export const make = (limit: number): MemoryWatch => ({ limit, over: 0, active: 0, asked: false })

/** Whether to take a sample now of a thread whose loop has been busy for `active` milliseconds. */
export const ask = (self: MemoryWatch, active: number): boolean => {
  if (self.asked || (active - self.active < leastWork && self.over === 0)) return false
  self.active = active
  self.asked = true
  return true
}

/** Takes a sample, in bytes. Returns what it is ended for, if it has to be. */
export const judge = (self: MemoryWatch, heap: number, buffers: number): string | undefined => {
  const { limit } = self
  self.asked = false
  const isTooMuch = heap > limit + heapSlack / 2 || heap + buffers > limit + bufferSlack
  self.over = isTooMuch ? self.over + 1 : 0
  if (self.over < patience && heap + buffers < 2 * limit + bufferSlack) return undefined
  return `it held ${Math.round((heap + buffers) / MiB)} MiB of ${Math.round(limit / MiB)}`
}
