/** Once a release is promoted, asks the upgraded nodes to pre-warm the functions that recently ran on this node.
 *
 * The target node is chosen by a hash that includes this node's ID. Old nodes therefore tend to pick different targets,
 * so a function that ran on several old nodes tends to start on several upgraded nodes.
 *
 * Invariants: M5 (requests are sent one at a time, and only once per version and target). */
import { hash } from "../../../library/swim/TextHash.ts"
import * as Hop from "../forward/Hop.ts"
import type { PeerPool } from "../forward/PeerPool.ts"
import type { Dispatcher } from "./Dispatcher.ts"

/** Only functions called within this period are pre-warmed. */
const recentMs = 60_000

export interface Options {
  readonly self: string
  readonly dispatcher: Dispatcher
  readonly peers: PeerPool
  readonly now: () => number
}

export class Prewarm {
  readonly #options: Options
  /** Maps each version to the node that was asked to start it. */
  #targets = new Map<string, string>()
  #last: Promise<void> = Promise.resolve()

  constructor(options: Options) {
    this.#options = options
  }

  /** Resolves when all pre-warm requests have succeeded or failed. */
  get idle(): Promise<void> {
    return this.#last
  }

  /** Call this whenever the members or canaries change. */
  follow(): void {
    const { now, dispatcher } = this.#options
    const { canaries } = dispatcher.forwarder
    if (canaries?.config.isPromoted !== true) return this.#targets.clear()
    if (canaries.isHere) return
    for (const [version, pool] of dispatcher.pools) {
      if (pool.slots.length === 0 || now() - pool.usedAt > recentMs) continue
      const node = this.#choose(canaries.nodes, version)
      if (node === undefined || this.#targets.get(version) === node) continue
      this.#targets.set(version, node)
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
      peers.open(node, Hop.encodePrewarm(version), (stream) => {
        if (stream === undefined) return done()
        stream.onEnd = stream.onError = stream.onCancel = () => done()
        stream.end()
      })
    )
  }
}
