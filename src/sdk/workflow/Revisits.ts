/** Tracks the recorded results that a replay has not reached yet, because each may have a compensation.
 *
 * A failure or a suspension interrupts the other branches, and a replay runs them in another order than the first run
 * did. A replay that looks for compensations therefore holds each step back until the earlier ones have been reached. Some
 * never are, such as the steps that a deploy has removed, so the waits are bounded. */
import * as Effect from "effect/Effect"
import * as History from "./History.ts"

/** Allows for a short asynchronous step between two recorded ones, such as the hashing of an ID. */
const maxWaitMs = 100
const quietMs = 5
const maxTotalMs = 3000

const timeOf = ({ at, kind, until = at }: History.Entry): number => kind === "signal" ? at : until

const isEarlier = (a: History.Entry, b: History.Entry): boolean =>
  timeOf(a) < timeOf(b) || (timeOf(a) === timeOf(b) && (a.position ?? Infinity) < (b.position ?? Infinity))

export class Revisits {
  /** Whether this replay holds steps back. */
  readonly isOrdered: boolean
  readonly #unreached: Set<History.Entry>
  /** Those that no step waits for any longer. */
  readonly #overdue = new Set<History.Entry>()
  #budgetMs = maxTotalMs

  constructor(entries: ReadonlyMap<string, History.Entry>, isOrdered: boolean) {
    const mayCompensate = (entry: History.Entry): boolean => {
      const step = entry.kind === "signal" ? entries.get(History.idOf({ kind: "child", name: entry.name })) : entry
      const isResult = step?.kind === "activity" || step !== entry
      return isResult && step !== undefined && step.isInner !== true && !("reasons" in (entry.outcome ?? {}))
    }
    this.#unreached = new Set(entries.values().filter(mayCompensate))
    this.isOrdered = isOrdered
  }

  get isComplete(): boolean {
    return this.#unreached.size === 0
  }

  /** An activity that is interrupted while its result is stored never gets to register its compensation. */
  expect(entry: History.Entry): void {
    this.#unreached.add(entry)
  }

  forget(entry: History.Entry | undefined): void {
    if (entry === undefined) return
    this.#unreached.delete(entry)
    this.#overdue.delete(entry)
  }

  /** Ends the search, and returns the results that it has missed. */
  close(): ReadonlyArray<History.Entry> {
    const missed = [...this.#overdue, ...this.#unreached]
    for (const entry of missed) this.forget(entry)
    return missed
  }

  /** Returns when a step may have its result. Without an entry, the step is about to suspend. */
  reach(entry?: History.Entry): Effect.Effect<void> {
    const forget = Effect.sync(() => this.forget(entry))
    return this.isOrdered && !this.isComplete ? Effect.andThen(Effect.gen(() => this.#hold(entry)), forget) : forget
  }

  *#hold(entry: History.Entry | undefined): Effect.fn.Return<void> {
    const isBefore = (other: History.Entry): boolean => entry === undefined || isEarlier(other, entry)
    // Any other result may lead to a failure, so it also lets later steps go first, while they make progress.
    let quietLeft = entry !== undefined && this.#unreached.has(entry) ? 0 : quietMs
    for (let left = maxWaitMs; left > 0 && this.#budgetMs > 0; left--) {
      const { size } = this.#unreached
      if (size === 0 || (quietLeft <= 0 && !this.#unreached.values().some(isBefore))) return

      this.#budgetMs--
      yield* Effect.sleep(1)
      const hasProgressed = this.#unreached.size < size
      if (hasProgressed) left = maxWaitMs
      if (quietLeft > 0) quietLeft = hasProgressed ? quietMs : quietLeft - 1
    }
    for (const other of this.#unreached) if (isBefore(other) && this.#unreached.delete(other)) this.#overdue.add(other)
  }
}
