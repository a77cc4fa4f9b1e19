/** One instance's requests that wait for a key to change. They have their own quota, and end when the instance drains.
 *
 * Invariants: M5 (the requests are bounded for each function, and for the node). */
import type { ControlLink } from "../../../contract/LinkApi.ts"
import type * as Executor from "../../../contract/protocol/Executor.ts"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import * as Operations from "../../../sdk/kv/Operations.ts"
import type * as Watch from "../../../sdk/kv/Watch.ts"

/** The units that are in use. A binding's request is one unit. */
export interface Usage {
  watches: number
}

export interface Options {
  readonly link: Pick<ControlLink, "request">
  /** The function's usage on this node. */
  readonly share: Usage
  readonly node: Usage
}

export const maxWatches = 10_000
export const maxNodeWatches = 2 * maxWatches
/** A request over HTTP also needs a connection. */
export const httpUnits = 10
/** A watch has no request for a moment after each change. It keeps its place if a new one takes that unit. */
const headroom = 1.25

const overloaded = (subject: string, limit: number): Operations.Failure =>
  Operations.failure(
    "overloaded",
    `${subject} has reached its limit of ${limit} watched keys, where an HTTP request counts as ${httpUnits}: ` +
      "end some watches, or add a node"
  )

export class KvWatches implements Executor.Watches {
  readonly #options: Options
  /** Ends each request that waits for another version. A first read is answered even during a drain. */
  readonly #waiting = new Set<() => void>()
  #isDraining = false

  constructor(options: Options) {
    this.#options = options
  }

  get isActive(): boolean {
    return this.#waiting.size > 0
  }

  get isDraining(): boolean {
    return this.#isDraining
  }

  setDraining(isDraining: boolean): void {
    this.#isDraining = isDraining
    if (isDraining) { for (const end of this.#waiting) end() }
  }

  #findRefusal({ version }: KvLink.Await, units: number): Watch.Result | undefined {
    const { node, share } = this.#options
    if (this.#isDraining && version !== undefined) return KvLink.ended

    const factor = version === undefined ? 1 : headroom
    if (share.watches + units > factor * maxWatches) return overloaded("the function", maxWatches)
    return node.watches + units > factor * maxNodeWatches ? overloaded("the node", maxNodeWatches) : undefined
  }

  /** Calls `done` exactly once, possibly at once. The returned function ends the request early. */
  run(request: KvLink.Await, units: number, done: (result: Watch.Result) => void): () => void {
    const { link, node, share } = this.#options
    const refusal = this.#findRefusal(request, units)
    if (refusal !== undefined) {
      done(refusal)
      return () => {}
    }

    let isSettled = false
    const settle = (result: Watch.Result = KvLink.ended): void => {
      if (isSettled) return
      isSettled = true
      for (const usage of [share, node]) usage.watches -= units
      this.#waiting.delete(end)
      done(result)
    }
    const end = (): void => {
      sent.cancel()
      settle()
    }

    for (const usage of [share, node]) usage.watches += units
    if (request.version !== undefined) this.#waiting.add(end)
    const sent = link.request("kvAwait", request, { isBatched: true, isUnlimited: true }, settle)
    return end
  }
}
