/** Fencing tokens, which let a store reject writes from a former leader. PURE.
 *
 * The upper bits hold the term number. The lower 20 bits come from the boot ID, so that leaders on different sides
 * of a partition get different tokens. `next` never picks a term number below the Unix time in seconds, so tokens
 * keep increasing after a full cluster restart. */

const slots = 2 ** 20
/** The exclusive upper bound. A token at or above this limit is ignored, because the next leader might be unable to
 * pick a higher one. */
export const limit = 2 ** 53 - 2 * slots

/** Builds a fencing token from a term number, such as an epoch. */
export const ofTerm = (term: number, bootId: number): number => term * slots + bootId % slots

/** Returns a token that is higher than `known` and higher than the tokens issued before a cluster restart. */
export const next = (options: {
  readonly known: number
  readonly bootId: number
  /** Unix time in milliseconds. */
  readonly wall: number
}): number => ofTerm(Math.max(Math.floor(options.known / slots) + 1, Math.floor(options.wall / 1000)), options.bootId)

/** When a token from `next` was issued, in Unix milliseconds. */
export const timeOf = (fence: number): number => 1000 * Math.floor(fence / slots)

export const isValid = (fence: number): boolean => Number.isSafeInteger(fence) && fence > 0 && fence < limit
