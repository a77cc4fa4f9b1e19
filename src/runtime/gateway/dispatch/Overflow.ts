/** Chooses a peer to start a version that does not fit on this node. Peers do not announce their free memory, so a peer
 * is assumed to have room until it refuses.
 *
 * Invariants: M5 (one entry per peer, until it expires). */
import type * as Link from "../../../contract/protocol/Link.ts"
import { type PeerPool, suspectLoad } from "../forward/PeerPool.ts"
import * as ScalingPolicy from "../instances/ScalingPolicy.ts"
import type * as RouteCache from "./RouteCache.ts"

/** How long a peer that had no room is skipped. */
const fullMs = 2000

export interface Options {
  readonly peers: Pick<PeerPool, "members">
  readonly load: RouteCache.Load
  readonly now: () => number
}

export class Overflow {
  readonly #options: Options
  readonly #fullUntil = new Map<string, number>()

  constructor(options: Options) {
    this.#options = options
  }

  /** All gateways rank the peers alike, so concurrent calls to a version meet on one node. */
  pick(version: string, tried: ReadonlyArray<string>): Link.NodeRef | undefined {
    const { load, now, peers } = this.#options
    for (const [id, until] of this.#fullUntil) if (until <= now()) this.#fullUntil.delete(id)
    return peers.members
      .filter((node) => !this.#fullUntil.has(node.id) && !tried.includes(node.id))
      .filter((node) => load(node) >= 0 && load(node) < suspectLoad)
      .sort((a, b) => ScalingPolicy.rank(version, b.id) - ScalingPolicy.rank(version, a.id))[0]
  }

  markFull(id: string): void {
    this.#fullUntil.set(id, this.#options.now() + fullMs)
  }
}
