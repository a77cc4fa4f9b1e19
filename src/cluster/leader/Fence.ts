/** Fencing tokens, which let a store reject writes from a former leader. PURE.
 *
 * The upper bits count terms. The lower 20 come from the boot ID, to distinguish the sides of a partition. A term
 * is at least the Unix time in seconds, so fences keep increasing after a full cluster restart. */

const slots = 2 ** 20
/** The exclusive upper bound. Higher fences leave no room for a successor and are ignored. */
export const limit = 2 ** 53 - 2 * slots

/** Builds a fence from a term number, such as an epoch. */
export const ofTerm = (term: number, bootId: number): number => term * slots + bootId % slots

/** Returns a fence above all known ones, including any from before a cluster restart. */
export const next = (options: {
  readonly known: number
  readonly bootId: number
  /** Unix time in milliseconds. */
  readonly wall: number
}): number => ofTerm(Math.max(Math.floor(options.known / slots) + 1, Math.floor(options.wall / 1000)), options.bootId)

export const isValid = (fence: number): boolean => Number.isSafeInteger(fence) && fence > 0 && fence < limit
