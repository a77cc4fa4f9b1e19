/** Estimates how much memory each member of a group retains, and decides when to measure it. PURE.
 *
 * V8's sampling heap profiler finds the live objects that a member's code has allocated. It cannot see buffers, or
 * objects that Node.js has allocated for a member, such as request bodies. Their growth between two audits is divided
 * among the members in proportion to their allocations. That is only a guess, which the node verifies. */
import { slackMb } from "../channel/GroupControl.ts"

/** An audit is due when memory has grown by this much. */
const growthMb = 32
/** Growth counts only if it has lasted for this many samples, because most of it is garbage. */
const troughSamples = 20
/** Audits take at most this share of the time, unless a limit is at stake. */
const maxShare = 0.1
/** The error of a member's estimated size. */
const noiseMb = 8
/** Unexplained growth of this size is worth measuring every callback for a while. */
export const suspiciousMb = 16
export const meterMs = 60_000

interface Amounts {
  readonly heapMb: number
  readonly buffersMb: number
}

export type Allocations = ReadonlyArray<Amounts & { readonly member: number }>

export type Limits = ReadonlyArray<readonly [member: number, mb: number]>

export interface Audit extends Amounts {
  /** The live objects of each member. */
  readonly sampled: ReadonlyMap<number, number>
  readonly codeMb: number
  readonly allocations: Allocations
  readonly limits: Limits
}

const sum = (values: Iterable<number>): number => [...values].reduce((total, value) => total + value, 0)

/** Memory whose owner is unknown. */
class Account {
  readonly shares = new Map<number, number>()
  #mb: number | undefined

  /** Returns the growth since the last update. */
  update(mb: number, weights: ReadonlyArray<readonly [member: number, weight: number]>): number {
    const grownMb = mb - (this.#mb ?? mb)
    this.#mb = mb
    const held = sum(this.shares.values())
    const weight = sum(weights.map(([, each]) => each))
    if (grownMb > 0 && weight > 0) {
      for (const [id, each] of weights) this.shares.set(id, (this.shares.get(id) ?? 0) + grownMb * each / weight)
    }
    for (const [id, share] of this.shares) {
      const left = grownMb < 0 ? share * Math.max(0, 1 + grownMb / held) : share
      if (left >= 1) this.shares.set(id, left)
      else this.shares.delete(id)
    }
    return grownMb
  }
}

export class MemoryLedger {
  readonly #limitMb: number
  readonly #heap = new Account()
  readonly #buffers = new Account()
  readonly #recent: Array<number> = []
  /** The memory in use after the last audit. */
  #liveMb: number | undefined
  #notBefore = 0
  /** Each member's size at the last audit. */
  #sizes: ReadonlyMap<number, number> = new Map()
  /** The memory in use at which a member that is growing would be over its limit. */
  #breachMb = Infinity

  constructor(limitMb: number) {
    this.#limitMb = limitMb
  }

  /** Whether this much memory could make an audit due. */
  isGrowth(usedMb: number): boolean {
    return this.#liveMb === undefined || usedMb > Math.min(this.#liveMb + growthMb, this.#breachMb)
  }

  /** Records a sample. Returns true if an audit is due. */
  record(sample: { readonly usedMb: number }, now: number): boolean {
    const liveMb = this.#liveMb
    if (this.#recent.push(sample.usedMb) > troughSamples) this.#recent.shift()
    if (liveMb === undefined || sample.usedMb > this.#breachMb) return true
    if (sample.usedMb > Math.max(this.#limitMb, liveMb + growthMb)) return true
    return now >= this.#notBefore &&
      (Math.min(...this.#recent) > liveMb + growthMb ||
        sample.usedMb > liveMb + 4 * growthMb)
  }

  /** Returns each member's share of the memory whose owner is unknown, and whether allocations should be measured precisely for a while. */
  audit(
    { allocations, buffersMb, codeMb, heapMb, limits, sampled }: Audit,
    { now, tookMs }: { readonly now: number; readonly tookMs: number }
  ): { readonly guesses: ReadonlyMap<number, number>; readonly isSuspicious: boolean } {
    this.#liveMb = heapMb + buffersMb
    this.#notBefore = now + tookMs / maxShare
    this.#recent.splice(0, Infinity, this.#liveMb)
    const unexplainedMb = heapMb - sum(sampled.values()) - codeMb / 2
    const grownMb = this.#heap.update(unexplainedMb, allocations.map((each) => [each.member, each.heapMb])) +
      this.#buffers.update(buffersMb, allocations.map((each) => [each.member, each.buffersMb]))
    const guesses = new Map(this.#heap.shares)
    for (const [id, mb] of this.#buffers.shares) guesses.set(id, (guesses.get(id) ?? 0) + mb)

    const sizes = new Map(limits.map(([id]) => [id, (sampled.get(id) ?? 0) + (guesses.get(id) ?? 0)]))
    this.#breachMb = this.#liveMb + this.#findHeadroom(sizes, limits)
    this.#sizes = sizes
    return { guesses, isSuspicious: grownMb >= suspiciousMb }
  }

  /** Returns the least room that a growing member has left. Audits of a large heap are seconds apart, so a leak that was
   * just below its limit at one would otherwise be far above it at the next. */
  #findHeadroom(sizes: ReadonlyMap<number, number>, limits: Limits): number {
    let leastMb = Infinity
    for (const [id, limitMb] of limits) {
      const sizeMb = sizes.get(id) ?? 0
      const isGrowing = sizeMb > (this.#sizes.get(id) ?? 0) + noiseMb / 2
      const roomMb = limitMb + slackMb + noiseMb - sizeMb
      if (isGrowing && roomMb > 0) leastMb = Math.min(leastMb, Math.max(noiseMb, roomMb))
    }
    return leastMb
  }
}
