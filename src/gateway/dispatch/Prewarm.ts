/** Has the functions that are called here started on the nodes that take this one's place, before it leaves.
 *
 * Job: once another release was found good, each function with a warm instance here that was called of late is started on one of its
 * nodes: which one differs from node to node, so that what is warm on several is so again.
 * Boundary: who releases decides when a node leaves; `Drain` waits for this a moment.
 * Invariants: M5 (one start at a time, each version once for each node). */
import { hash } from "../../swim/TextHash.ts"
import * as Hop from "../forward/Hop.ts"
import type { PeerPool } from "../forward/PeerPool.ts"
import type { Dispatcher } from "./Dispatcher.ts"

/** Longer ago a function is not often called. */
const recentMs = 60_000

export interface Options {
  readonly self: string
  readonly placement: Dispatcher
  readonly peers: PeerPool
  readonly now: () => number
}

export class Prewarm {
  readonly #options: Options
  /** Versions that were started, by the node that did. */
  #begun = new Map<string, string>()
  #last: Promise<void> = Promise.resolve()

  constructor(options: Options) {
    this.#options = options
  }

  /** Done when all that was begun is warm, or cannot be. */
  get idle(): Promise<void> {
    return this.#last
  }

  /** To be called when the nodes have changed. */
  follow(): void {
    const { now, placement } = this.#options
    const { canaries } = placement
    if (canaries?.told.isPromoted !== true) return this.#begun.clear()
    if (canaries.isHere) return
    for (const [version, pool] of placement.pools) {
      if (pool.slots.length === 0 || now() - pool.usedAt > recentMs) continue
      const node = this.#choose(canaries.nodes, version)
      if (node === undefined || this.#begun.get(version) === node) continue
      this.#begun.set(version, node)
      this.#last = this.#last.then(() => this.#start(version, node))
    }
  }

  #choose(nodes: ReadonlySet<string>, version: string): string | undefined {
    const { peers, self } = this.#options
    let [best, highest]: [string | undefined, number] = [undefined, -1]
    for (const id of nodes) {
      const node = peers.find(id)
      const rank = hash(`${id} ${self} ${version}`)
      if (rank <= highest || node === undefined || peers.load(node) < 0) continue
      best = id
      highest = rank
    }
    return best
  }

  #start(version: string, id: string): Promise<void> {
    const { peers } = this.#options
    const node = peers.find(id)
    if (node === undefined) return Promise.resolve()
    return new Promise((done) =>
      peers.open(node, Hop.warming(version), (stream) => {
        if (stream === undefined) return done()
        stream.onEnd = stream.onError = stream.onCancel = () => done()
        stream.end()
      })
    )
  }
}
