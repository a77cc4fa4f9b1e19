/** Tracks which nodes can store jobs, and decides what this node must do for each group of jobs. PURE.
 *
 * The first live holder of a job is its steward. Only the steward changes the holders, so nodes that agree on the
 * membership never compete for a job. */
import * as Rendezvous from "../../../library/cluster/state/Rendezvous.ts"

export interface Node {
  readonly id: string
  readonly bootId: number
}

/** The state of a degraded node's disk (see `DiskHealth`). */
export type Condition = "full" | "broken"

export type Trouble = Condition | "silent" | "gone"

/** The status that a node reports in each exchange. */
export interface Status {
  readonly leaving: boolean
  readonly condition?: Condition | undefined
  /** See `JobDisk.rebuilds`. */
  readonly rebuilds?: number | undefined
}

/** `Move`: give the jobs new holders. `Sync`: make sure that these nodes have the jobs. `Release`: make sure that the
 * holders have the jobs, then delete this node's copies. */
export type Plan =
  | { readonly _tag: "Move"; readonly holders: ReadonlyArray<string> }
  | { readonly _tag: "Sync"; readonly nodes: ReadonlyArray<string> }
  | { readonly _tag: "Release" }

interface Peer extends Node {
  leaving: boolean
  rebuilds: number
  trouble: { readonly kind: Trouble; readonly until: number } | undefined
  /** Changes whenever the peer may have missed an update. */
  session: number
  /** The shortest of `exchanges` exchanges. Unlike an average, it reflects distance rather than load. */
  fastestMs: number
  exchanges: number
}

export const copies = 3

/** How long a failed request affects the choice of holders, unless a later request succeeds. */
const troubleMs = { silent: 10_000, full: 15_000, broken: 30_000, gone: 30_000 }

/** How long to wait for gossip to confirm a node that a peer has reported as live. */
const announcementMs = 5000

/** A peer's first exchanges may include opening a connection, so they do not show that it is far. */
const minExchanges = 4
/** A peer is far if it takes twice as long as the nearest peers that could hold a job, plus this margin. */
const farMarginMs = 20

/** Whether a period that lasts at most `maxMs` has ended. If its end is further away, the clock was set back. */
export const isOver = (until: number, now: number, maxMs: number): boolean => until <= now || until > now + maxMs

/** Omits the peers that would slow every write. A peer counts as near until it has been measured. */
const nearest = (peers: ReadonlyArray<Peer>): ReadonlyArray<Peer> => {
  const timeOf = ({ exchanges, fastestMs }: Peer): number => exchanges < minExchanges ? 0 : fastestMs
  const neededMs = peers.map(timeOf).sort((a, b) => a - b)[copies - 2] ?? Infinity
  return peers.filter((peer) => timeOf(peer) <= 2 * neededMs + farMarginMs)
}

export class Roster {
  readonly self: string
  leaving = false
  condition: Condition | undefined
  rebuilds = 0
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
      const unknown = { leaving: false, rebuilds: 0, trouble: undefined, fastestMs: Infinity, exchanges: 0 }
      return [id, { id, bootId, ...unknown, session: ++this.#sessions }]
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
    for (const [id, until] of this.#expected) if (isOver(until, now, announcementMs)) this.#expected.delete(id)
    const peers = [...this.#peers.values()]
    for (const peer of peers) {
      const { trouble } = peer
      if (trouble !== undefined && isOver(trouble.until, now, troubleMs[trouble.kind])) peer.trouble = undefined
    }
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

  /** Records how long an exchange with a peer took. */
  measured(id: string, tookMs: number): void {
    const peer = this.#peers.get(id)
    if (peer === undefined) return
    peer.fastestMs = Math.min(peer.fastestMs, tookMs)
    peer.exchanges++
  }

  /** Records a response or a request from a peer. Returns whether some jobs may now need new holders or copies. */
  heard({ bootId, id }: Node, { condition, leaving, rebuilds }: Status, now: number): boolean {
    const peer = this.#peers.get(id)
    if (peer?.bootId !== bootId) return false
    const before = peer.trouble?.kind
    if (condition !== undefined) peer.trouble = { kind: condition, until: now + troubleMs[condition] }
    else if (rebuilds !== undefined || before !== "full") peer.trouble = undefined
    const hasMissed = (rebuilds ?? 0) > peer.rebuilds ||
      (before === "silent" ? undefined : before) !== peer.trouble?.kind
    const changed = hasMissed || peer.leaving !== leaving
    if (hasMissed) peer.session = ++this.#sessions
    peer.leaving = leaving
    peer.rebuilds = Math.max(peer.rebuilds, rebuilds ?? 0)
    return changed
  }

  /** Records the state of this node's disk. Returns whether it changed, in which case every group is synced again. */
  setCondition(condition: Condition | undefined, rebuilds: number): boolean {
    if (condition === this.condition && rebuilds === this.rebuilds) return false
    this.condition = condition
    this.rebuilds = rebuilds
    for (const peer of this.#peers.values()) peer.session = ++this.#sessions
    return true
  }

  /** A broken node says that it is leaving, so that its peers give it no new jobs. */
  get status(): Status {
    return { leaving: this.leaving || this.condition === "broken", condition: this.condition, rebuilds: this.rebuilds }
  }

  troubleOf(id: string): Trouble | undefined {
    return id === this.self ? this.condition : this.#peers.get(id)?.trouble?.kind
  }

  isLive(id: string): boolean {
    const trouble = this.troubleOf(id)
    return this.isMember(id) && trouble !== "gone" && trouble !== "broken"
  }

  /** Whether a node is live, and has not ignored its last request. */
  isReached(id: string): boolean {
    return this.isLive(id) && this.troubleOf(id) !== "silent"
  }

  /** Whether a member has stopped responding, and may still be running jobs. A node with a broken disk runs none. */
  mayBeCutOff(id: string): boolean {
    return !this.isReached(id) && this.troubleOf(id) !== "broken"
  }

  /** Whether gossip lists a node as running. */
  isMember(id: string): boolean {
    return id === this.self || this.#peers.has(id)
  }

  /** Whether a node is live and not leaving. */
  isStaying(id: string): boolean {
    return this.isLive(id) && !(id === this.self ? this.leaving : this.#peers.get(id)?.leaving)
  }

  /** The other members, including those that cannot take part at the moment. */
  all(): Array<string> {
    return [...this.#peers.keys()]
  }

  /** The other live nodes. */
  others(): Array<string> {
    return this.all().filter((id) => this.isLive(id))
  }

  /** The members whose disks cannot store new jobs, including this node. */
  degraded(): Array<string> {
    return [this.self, ...this.all()].filter((id) => this.troubleOf(id) === "full" || this.troubleOf(id) === "broken")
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
   * recent failure are replaced as well. A full node is never added, and stays a holder only if `keepsFull` is set.
   * A far peer is added only if the near ones are too few. Returns no holders if every node is leaving or degraded. */
  choose(current: ReadonlyArray<string>, isUrgent: boolean, keepsFull = true): ReadonlyArray<string> {
    const canHold = (id: string): boolean =>
      this.isStaying(id) && (this.troubleOf(id) !== "full" || (current.includes(id) && (keepsFull || id === this.self)))
    const spare = [...this.#peers.values()].filter(({ id }) => !current.includes(id) && canHold(id))
    const best = (peers: ReadonlyArray<Peer>) => Rendezvous.order(this.self, peers, copies).map(({ id }) => id)
    const healthy = spare.filter(({ trouble }) => trouble === undefined)
    const troubled = spare.filter(({ trouble }) => trouble !== undefined)
    const kept = [...new Set([this.self, ...current])].filter(canHold)
    const avoided = isUrgent ? kept.filter((id) => id !== this.self && this.troubleOf(id) !== undefined) : []
    const preferred = [...kept.filter((id) => !avoided.includes(id)), ...best(nearest(healthy)), ...best(healthy)]
    const chosen = [...new Set([...preferred, ...avoided, ...best(troubled)])].slice(0, copies)
    return chosen.length === current.length && chosen[0] === current[0] && chosen.every((id) => current.includes(id))
      ? current
      : chosen
  }

  plan(holders: ReadonlyArray<string>, isUrgent = false, keepsFull = true): Plan {
    const steward = this.stewardOf(holders) ?? this.self
    if (steward !== this.self) {
      return holders.includes(this.self) ? { _tag: "Sync", nodes: [steward] } : { _tag: "Release" }
    }
    const chosen = this.choose(holders, isUrgent, keepsFull)
    return chosen === holders || chosen.length === 0
      ? { _tag: "Sync", nodes: holders.filter((id) => id !== this.self && this.isLive(id)) }
      : { _tag: "Move", holders: chosen }
  }
}
