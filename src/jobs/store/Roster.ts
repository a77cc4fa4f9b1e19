/** Tracks which nodes can store jobs, and decides what this node must do for each group of jobs. PURE.
 *
 * The first live holder of a job is its steward. Only the steward changes the holders, so nodes that agree on the
 * membership never compete for a job. */
import * as Rendezvous from "../../cluster/state/Rendezvous.ts"

export interface Node {
  readonly id: string
  readonly bootId: number
}

export type Trouble = "silent" | "full" | "gone"

/** `Move`: give the jobs new holders. `Sync`: make sure that these nodes have the jobs. `Release`: make sure that the
 * holders have the jobs, then delete this node's copies. */
export type Plan =
  | { readonly _tag: "Move"; readonly holders: ReadonlyArray<string> }
  | { readonly _tag: "Sync"; readonly nodes: ReadonlyArray<string> }
  | { readonly _tag: "Release" }

interface Peer extends Node {
  leaving: boolean
  trouble: { readonly kind: Trouble; readonly until: number } | undefined
  /** Changes whenever the peer may have missed an update. */
  session: number
}

export const copies = 3

/** How long a failed request affects the choice of holders, unless a later request succeeds. */
const troubleMs = { silent: 10_000, full: 5000, gone: 30_000 }

/** How long to wait for gossip to confirm a node that a peer has reported as live. */
const announcementMs = 5000

export class Roster {
  readonly self: string
  leaving = false
  #peers = new Map<string, Peer>()
  #sessions = 0
  /** Nodes that peers have reported as live, and when each report expires. */
  readonly #expected = new Map<string, number>()

  constructor(self: string) {
    this.self = self
  }

  /** Replaces the membership. Returns whether it changed. */
  update(nodes: ReadonlyArray<Node>): boolean {
    const before = this.#peers
    this.#peers = new Map(nodes.map(({ bootId, id }) => {
      const known = before.get(id)
      if (known?.bootId === bootId) return [id, known]
      return [id, { id, bootId, leaving: false, trouble: undefined, session: ++this.#sessions }]
    }))
    for (const [id, peer] of this.#peers) if (before.get(id) !== peer) this.#expected.delete(id)
    return before.size !== nodes.length || nodes.some(({ id }) => before.get(id) !== this.#peers.get(id))
  }

  /** Records the nodes that a peer considers live. Otherwise, a node that has just joined could be mistaken for a
   * failed node, and its jobs would be taken over. Returns whether any of the nodes were unknown. */
  expect(nodes: ReadonlyArray<Node>, now: number): boolean {
    const unknown = nodes.filter(({ bootId, id }) => id !== this.self && this.bootOf(id) !== bootId)
    for (const { id } of unknown) this.#expected.set(id, now + announcementMs)
    return unknown.length > 0
  }

  /** Clears expired peer failures and liveness reports. Returns whether any remain. */
  expire(now: number): boolean {
    for (const [id, until] of this.#expected) if (until <= now) this.#expected.delete(id)
    const peers = [...this.#peers.values()]
    for (const peer of peers) if (peer.trouble !== undefined && peer.trouble.until <= now) peer.trouble = undefined
    return this.#expected.size > 0 || peers.some(({ trouble }) => trouble !== undefined)
  }

  /** Whether the given node is a known peer with the same boot ID, and is live and not leaving. */
  knows({ bootId, id }: Node): boolean {
    return this.bootOf(id) === bootId && this.isStaying(id)
  }

  bootOf(id: string): number | undefined {
    return this.#peers.get(id)?.bootId
  }

  /** Records a failed request, unless the peer has restarted since. */
  failed({ bootId, id }: Node, kind: Trouble, now: number): void {
    const peer = this.#peers.get(id)
    if (peer?.bootId !== bootId) return
    peer.trouble = { kind, until: now + troubleMs[kind] }
    peer.session = ++this.#sessions
  }

  /** Records a response or a request from a peer. Returns whether this changes the choice of holders. */
  heard({ bootId, id }: Node, leaving: boolean): boolean {
    const peer = this.#peers.get(id)
    if (peer?.bootId !== bootId) return false
    const changed = peer.leaving !== leaving || peer.trouble?.kind === "gone"
    peer.leaving = leaving
    if (peer.trouble?.kind !== "full") peer.trouble = undefined
    return changed
  }

  troubleOf(id: string): Trouble | undefined {
    return this.#peers.get(id)?.trouble?.kind
  }

  isLive(id: string): boolean {
    return id === this.self || (this.#peers.has(id) && this.troubleOf(id) !== "gone")
  }

  /** Whether a node is live and not leaving. */
  isStaying(id: string): boolean {
    return this.isLive(id) && !(id === this.self ? this.leaving : this.#peers.get(id)?.leaving)
  }

  /** The other live nodes. */
  others(): Array<string> {
    return [...this.#peers.keys()].filter((id) => this.isLive(id))
  }

  stewardOf(holders: ReadonlyArray<string>): string | undefined {
    return holders.find((id) => this.isLive(id) || this.#expected.has(id))
  }

  /** Returns a key for the current sessions of these nodes. If the key has changed since a group was last synced, the
   * group must be synced again. */
  sessionsOf(nodes: ReadonlyArray<string>): string {
    return nodes.map((id) => this.#peers.get(id)?.session).join()
  }

  /** Chooses `min(N, 3)` holders, starting with this node and the current holders. If `isUrgent` is set, peers with a
   * recent failure are replaced as well. Returns no holders if every node is leaving. */
  choose(current: ReadonlyArray<string>, isUrgent: boolean): ReadonlyArray<string> {
    const spare = [...this.#peers.values()].filter(({ id }) => !current.includes(id) && this.isStaying(id))
    const best = (isTroubled: boolean) =>
      Rendezvous.order(this.self, spare.filter(({ trouble }) => (trouble !== undefined) === isTroubled), copies)
        .map(({ id }) => id)
    const kept = [...new Set([this.self, ...current])].filter((id) => this.isStaying(id))
    const avoided = isUrgent ? kept.filter((id) => this.troubleOf(id) !== undefined) : []
    const order = [...kept.filter((id) => !avoided.includes(id)), ...best(false), ...avoided, ...best(true)]
    const chosen = order.slice(0, copies)
    return chosen.length === current.length && chosen[0] === current[0] && chosen.every((id) => current.includes(id))
      ? current
      : chosen
  }

  plan(holders: ReadonlyArray<string>, isUrgent = false): Plan {
    const steward = this.stewardOf(holders) ?? this.self
    if (steward !== this.self) {
      return holders.includes(this.self) ? { _tag: "Sync", nodes: [steward] } : { _tag: "Release" }
    }
    const chosen = this.choose(holders, isUrgent)
    return chosen === holders || chosen.length === 0
      ? { _tag: "Sync", nodes: holders.filter((id) => id !== this.self && this.isLive(id)) }
      : { _tag: "Move", holders: chosen }
  }
}
