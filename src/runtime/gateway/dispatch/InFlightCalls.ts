/** An unordered collection of calls with constant-time insertion and removal.
 *
 * This uses an array instead of a `Set`. Under heavy churn, a `Set` keeps replacing its internal hash table, and the
 * old tables keep finished calls alive (see `StreamTable`). That makes a minor garbage collection take 10 ms instead of
 * 0.2 ms. */
import type { Call } from "./Call.ts"

export class InFlightCalls {
  readonly #list: Array<Call> = []

  get size(): number {
    return this.#list.length
  }

  add(call: Call): void {
    call.index = this.#list.length
    this.#list.push(call)
  }

  remove(call: Call): void {
    const last = this.#list.pop()
    if (last === undefined || last === call) return
    last.index = call.index
    this.#list[call.index] = last
  }

  /** Visits each call; the visitor may remove the call it is given. */
  forEach(visit: (call: Call) => void): void {
    for (let at = this.#list.length - 1; at >= 0; at--) {
      const call = this.#list[at]
      if (call !== undefined) visit(call)
    }
  }
}
