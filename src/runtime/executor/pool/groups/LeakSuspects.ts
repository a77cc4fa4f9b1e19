/** Spares the versions that a restart has cleared of a leak from further guesses. PURE.
 *
 * A restart can clear the wrong version, if its memory is freed only after the measurement. All versions are therefore
 * suspects again once the process has doubled in size, and no other member can account for that. */
import * as Bounded from "../../../../os/Bounded.ts"

const clearedMs = 600_000
const maxCleared = 256
/** The members that are still suspects cannot explain a leak with less than this share of the guesses. */
const minShare = 0.1

export interface Suspect {
  readonly member: number
  readonly version: string
}

export interface Guess {
  readonly version: string
  readonly mb: number
}

export interface Measurement {
  readonly now: number
  /** The live memory of the process. */
  readonly totalMb: number
}

const sum = (guesses: ReadonlyArray<Guess>): number => guesses.reduce((total, { mb }) => total + mb, 0)

export class LeakSuspects {
  readonly #clearedAt = new Map<string, number>()
  /** The members whose restart did not free the memory that was guessed to be theirs. */
  readonly #restarted = new Set<number>()
  /** The size of the process when a version was last cleared. */
  #totalMb = Infinity

  clear({ member, version }: Suspect, { now, totalMb }: Measurement): void {
    Bounded.trim(this.#restarted.add(member), maxCleared)
    Bounded.set(this.#clearedAt, version, now, maxCleared)
    this.#totalMb = totalMb
  }

  isCleared(version: string, now: number): boolean {
    return now - (this.#clearedAt.get(version) ?? -Infinity) < clearedMs
  }

  /** Whether a member's guess has proved wrong. It stays on record until the real owner frees that memory. */
  isMisjudged(member: number): boolean {
    return this.#restarted.has(member)
  }

  /** Call it with the running members' guesses after each audit. */
  review(guesses: ReadonlyArray<Guess>, { now, totalMb }: Measurement): void {
    if (totalMb < 2 * this.#totalMb) return
    const suspected = guesses.filter(({ version }) => !this.isCleared(version, now))
    if (sum(suspected) < minShare * sum(guesses)) this.#clearedAt.clear()
  }
}
