/** Makes read-modify-write updates hold under contention.
 *
 * An instance's updates of one key never race each other: those that are waiting are applied in order to one read, and
 * stored by one conditional write. Only instances compete, and each round has a winner.
 *
 * Invariants: M5 (the waiting updates and the attempts of each are bounded). */
import { KvError } from "./KvError.ts"

export interface Store<State> {
  /** Sees every write that was acknowledged before it began. */
  readonly read: (key: string) => Promise<readonly [state: State, version: string | null]>
  readonly write: (key: string, state: State, ifVersion: string | null, before: State) => Promise<unknown>
  /** In milliseconds. */
  readonly now: () => number
}

type Change<State, A> = (state: State) => readonly [state: State, result: A]

interface Waiting<State> {
  /** Returns the next state, and the function that settles the update once that state is stored. */
  readonly apply: Change<State, () => void>
  readonly reject: (error: unknown) => void
  conflicts: number
}

const maxWaiting = 100_000
const maxConflicts = 100
const maxPauseMs = 1000

const applyAll = <State>(batch: ReadonlyArray<Waiting<State>>, [stored, version]: readonly [State, string | null]) => {
  let state = stored
  const outcomes = batch.map(({ apply }) => {
    const [next, settle] = apply(state)
    state = next
    return settle
  })
  return { stored, version, state, outcomes }
}

export class Updater<State> {
  readonly #store: Store<State>
  readonly #queues = new Map<string, Array<Waiting<State>>>()
  #size = 0

  constructor(store: Store<State>) {
    this.#store = store
  }

  async update<A>(key: string, change: Change<State, A>): Promise<A> {
    if (this.#size >= maxWaiting) {
      throw new KvError("overloaded", `the instance has ${maxWaiting} updates waiting: await some first`)
    }

    const { promise, reject, resolve } = Promise.withResolvers<A>()
    const apply: Waiting<State>["apply"] = (state) => {
      try {
        const [next, result] = change(state)
        return [next, () => resolve(result)]
      } catch (error) {
        // The error may depend on earlier changes in the batch, so it too must wait for the write.
        return [state, () => reject(error)]
      }
    }
    const queue = this.#queues.get(key) ?? []
    queue.push({ apply, reject, conflicts: 0 })
    if (!this.#queues.has(key)) void this.#drain(key, queue)

    this.#size++
    return promise.finally(() => this.#size--)
  }

  async #drain(key: string, queue: Array<Waiting<State>>): Promise<void> {
    this.#queues.set(key, queue)
    let losers: ReadonlyArray<Waiting<State>> = []
    while (losers.length + queue.length > 0) {
      const startedAt = this.#store.now()
      // The batch closes before its read begins, so that each update sees the writes that preceded it.
      losers = await this.#attempt(key, [...losers, ...queue.splice(0)])
      if (losers.length > 0 || queue.length === 0) continue

      // The winner pauses and the losers do not. Otherwise, the instance nearest to the primary would always win.
      const pauseMs = Math.min(maxPauseMs, 2 * Math.random() * (this.#store.now() - startedAt))
      if (pauseMs >= 1) await new Promise((resolve) => setTimeout(resolve, pauseMs))
    }
    this.#queues.delete(key)
  }

  /** Returns the functions that settle the batch's updates. */
  async #run(key: string, batch: ReadonlyArray<Waiting<State>>): Promise<ReadonlyArray<() => void>> {
    const { outcomes, state, stored, version } = applyAll(batch, await this.#store.read(key))
    if (state !== stored) await this.#store.write(key, state, version, stored)
    return outcomes
  }

  /** Settles a batch, or returns the updates to try again. */
  async #attempt(key: string, batch: ReadonlyArray<Waiting<State>>): Promise<ReadonlyArray<Waiting<State>>> {
    try {
      for (const settle of await this.#run(key, batch)) settle()
      return []
    } catch (error) {
      const isConflict = error instanceof KvError && error.code === "condition-failed"
      return batch.filter((update) => {
        const mayRetry = isConflict && ++update.conflicts <= maxConflicts
        if (!mayRetry) update.reject(error)
        return mayRetry
      })
    }
  }
}
