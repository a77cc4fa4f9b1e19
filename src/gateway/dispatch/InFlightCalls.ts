/** The calls in flight: adding and removing at constant cost, in no order.
 *
 * Boundary: a list, nothing more. It is an array and not a `Set` because of the garbage collector: a `Set` that sees
 * much coming and going replaces its table often, each old table points to the next, and one that was promoted keeps
 * all later ones, with their calls, requests and responses, until the next full collection (10 ms instead of 0.2 ms for
 * a young collection under load). */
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
