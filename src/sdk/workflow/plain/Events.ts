/** Gives each event to one `waitForEvent`, in the order of their arrival. An event is a signal named `TYPE ID`. */
import type * as History from "../History.ts"
import type { Ledger } from "../Ledger.ts"
import * as Races from "./Races.ts"

export interface Waiter extends Races.Interest {
  readonly type: string
  /** The time of the outcome that led to it. */
  readonly since: number
}

export const nameOf = (type: string): string => `${type} ${crypto.randomUUID()}`

const typeOf = ({ name }: History.Entry): string => name.slice(0, name.lastIndexOf(" "))

export class Events {
  readonly waiters: Set<Waiter> = new Set()
  readonly #ledger: Ledger
  readonly #taken = new Set<string | undefined>()
  #byType = new Map<string, Array<History.Entry>>()
  #signals = -1

  constructor(ledger: Ledger) {
    this.#ledger = ledger
    for (const { signal } of ledger.loaded.entries.values()) this.#taken.add(signal)
  }

  take(name: string): History.Entry | undefined {
    this.#taken.add(name)
    return this.#ledger.find({ kind: "signal", name })
  }

  /** A later waiter for the type goes first, because the earlier one may have lost a race unnoticed. */
  find(waiter: Waiter): History.Entry | undefined {
    const { loaded, signals } = this.#ledger
    if (signals !== this.#signals) {
      const all = [...loaded.entries.values()].filter(({ kind }) => kind === "signal")
      this.#byType = Map.groupBy(all.sort((a, b) => (b.number ?? 0) - (a.number ?? 0)), typeOf)
      this.#signals = signals
    }

    const queued = this.#byType.get(waiter.type) ?? []
    while (queued.length > 0 && this.#taken.has(queued.at(-1)?.name)) queued.pop()
    const isRival = (other: Waiter): boolean =>
      other.type === waiter.type && other.since > waiter.since && !Races.isAbandoned(other)
    return queued.length === 0 || Races.isAbandoned(waiter) || this.waiters.values().some(isRival)
      ? undefined
      : queued.at(-1)
  }
}
