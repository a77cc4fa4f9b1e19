/** Decides which warm functions move to which nodes, in which order and how fast. PURE.
 *
 * The most valuable functions get the room first. A plan counts only on memory that no other function needs, and two
 * nodes on one machine share theirs. A move for the sake of balance narrows the gap between two nodes without reversing
 * it, and a function makes at most one for each node that joins, so the cluster settles. */
import type * as Link from "../../contract/protocol/Link.ts"
import { machineOf } from "../../contract/protocol/Twins.ts"
import type * as Warm from "../../contract/protocol/Warm.ts"
import { hash } from "../../library/swim/TextHash.ts"
import * as Placement from "./Placement.ts"

/** A node's role in an upgrade. An `outgoing` node will be replaced, and most calls avoid an `avoided` one. */
export type Standing = "staying" | "outgoing" | "avoided"

export interface Node extends Placement.Node {
  readonly standing: Standing
}

export const standingOf = (release: string | undefined, canaries: Link.Canaries | undefined): Standing => {
  if (canaries === undefined) return "staying"
  if (!canaries.isPromoted) return release === canaries.release ? "avoided" : "staying"
  return release === canaries.release ? "staying" : canaries.share < 10_000 ? "outgoing" : "avoided"
}

/** A function on an outgoing node has to move again, so such a node gets half of its share. */
const penalties: Readonly<Record<Standing, number>> = { staying: 1, outgoing: 2, avoided: 1000 }

/** The share of a node's memory that a relocation must leave free. A full node always has the little room that its last
 * eviction freed, and a start that counted on it would evict in turn, so full nodes would pass versions around forever. */
const relocationHeadroom = 0.1

export interface Request {
  readonly self: string
  readonly nodes: ReadonlyArray<Node>
  readonly warm: ReadonlyArray<Warm.Version>
  /** The nodes that have already refused each version, or failed to start it. */
  readonly tried: ReadonlyMap<string, ReadonlyArray<string>>
}

/** Tracks the nodes' room while a plan fills it. */
class Budget {
  readonly #usedMb = new Map<string, number>()
  readonly #added = new Map<string, number>()

  add({ id }: Node, instances: number, sizeMb: number): void {
    Placement.increment(this.#added, id, instances)
    Placement.increment(this.#usedMb, machineOf(id), instances * sizeMb)
  }

  /** The node as it will be once the planned instances run. */
  project(node: Node): Node {
    const usedMb = this.#usedMb.get(machineOf(node.id)) ?? 0
    return {
      ...node,
      instances: node.instances + (this.#added.get(node.id) ?? 0),
      freeMb: node.freeMb - usedMb,
      spareMb: node.spareMb - usedMb
    }
  }
}

const hasRoom = (node: Node, { history, isExpired }: Warm.Version, keptMb = 0): boolean =>
  !node.isFull && node.instances < node.maxInstances &&
  history.sizeMb <= (isExpired ? node.spareMb : node.freeMb - keptMb)

const cheapest = (nodes: ReadonlyArray<Node>): Node | undefined =>
  nodes.map((node) => ({ node, cost: Placement.cost(node) * penalties[node.standing] }))
    .sort((a, b) => a.cost - b.cost)[0]?.node

const runs = (node: Placement.Node, { version }: Warm.Version): boolean => Placement.poolOf(node, version) !== undefined

const byPriority = (warm: ReadonlyArray<Warm.Version>): ReadonlyArray<Warm.Version> =>
  warm.toSorted((a, b) => b.priority - a.priority)

const totalMb = (warm: ReadonlyArray<Warm.Version>): number =>
  warm.reduce((sum, { history, instances }) => sum + Math.max(1, instances) * history.sizeMb, 0)

/** Whether a sample of the cluster has the room for some functions, and enough nodes to share the work of starting them. */
export const isEnough = (nodes: ReadonlyArray<Placement.Node>, warm: ReadonlyArray<Warm.Version>): boolean => {
  const open = nodes.filter(({ isFull }) => !isFull)
  const roomMb = open.reduce((sum, node) => sum + Math.max(0, node.spareMb), 0)
  return 4 * open.length >= warm.length && roomMb >= totalMb(warm)
}

/** Plans the moves of a node that is stopping. A function that fits nowhere is offered to a node anyway, which takes it
 * if it is worth more than what other nodes have offered. Pinned functions follow by themselves, once the node has left. */
export const handOver = ({ nodes, self, tried, warm }: Request): ReadonlyArray<Warm.Move> => {
  const budget = new Budget()
  // A successor on the same machine inherits this node's memory.
  const others = nodes.filter(({ id }) => id !== self).map((node) => {
    const freedMb = machineOf(node.id) === machineOf(self) ? totalMb(warm) : 0
    return { ...node, freeMb: node.freeMb + freedMb, spareMb: node.spareMb + freedMb }
  })
  return byPriority(warm).flatMap((each): ReadonlyArray<Warm.Move> => {
    if (each.mobility === "pinned") return []
    const open = others.filter(({ id }) => tried.get(each.version)?.includes(id) !== true).map((_) => budget.project(_))
    const holder = each.instances > 0
      ? undefined
      : cheapest(open.filter((_) => _.standing !== "avoided" && runs(_, each)))
    if (holder !== undefined) return [{ warm: each, to: holder.id, instances: 1, reason: "handover" }]
    const withRoom = open.filter((node) => hasRoom(node, each))
    const target = cheapest(withRoom.filter((_) => _.standing !== "avoided" && !runs(_, each))) ?? cheapest(withRoom) ??
      (each.isExpired ? undefined : cheapest(open))
    if (target === undefined) return []
    const added = Math.max(1, each.instances)
    budget.add(target, added, each.history.sizeMb)
    const running = each.instances > 0 ? Placement.poolOf(target, each.version)?.instances ?? 0 : 0
    return [{ warm: each, to: target.id, instances: running + added, reason: "handover" }]
  })
}

const restart = (
  { nodes, self, tried, warm }: Request,
  accepts: (node: Node, warm: Warm.Version) => boolean
): ReadonlyArray<Warm.Move> => {
  const budget = new Budget()
  return byPriority(warm).flatMap((each): ReadonlyArray<Warm.Move> => {
    const move = { warm: each, instances: 1, reason: "restore" } as const
    if (nodes.some((node) => runs(node, each))) return []
    if (each.mobility === "pinned") return tried.has(each.version) ? [] : [{ ...move, to: self }]
    const open = nodes.filter(({ id }) => tried.get(each.version)?.includes(id) !== true).map((_) => budget.project(_))
    const target = cheapest(open.filter((node) => accepts(node, each)))
    if (target === undefined) return []
    budget.add(target, 1, each.history.sizeMb)
    return [{ ...move, to: target.id }]
  })
}

/** Plans the starts of the functions that a node ran before its restart, and that are still cold. */
export const restore = (request: Request): ReadonlyArray<Warm.Move> => restart(request, hasRoom)

/** Plans the starts of the functions that a node has evicted, on other machines with plenty of room. */
export const relocate = (request: Request): ReadonlyArray<Warm.Move> =>
  restart(request, (node, warm) =>
    machineOf(node.id) !== machineOf(request.self) && node.standing !== "avoided" &&
    hasRoom(node, warm, node.totalMb * relocationHeadroom))

/** In each round, a new node asks this many nodes for functions, and each of them sends at most this many. */
const donorsPerRound = 2
const movesPerRound = 2
/** A move must narrow a gap of at least this ratio, so that noise in the load reports moves nothing. */
const tolerance = 1.1

/** The pause after a round that has moved something. */
export const roundPauseMs = 500
/** The pause before each pass, which runs rounds against one sample until they move nothing. Later passes catch the nodes
 * that were still restoring their functions. Their number is fixed, because a new sample nearly always has some gap. */
export const passPausesMs: ReadonlyArray<number> = [2000, 5000, 10_000, 20_000]

/** Whether the receiver would still be no more loaded than the donor after taking one instance from it. */
const narrowsGap = (donor: Placement.Node, receiver: Placement.Node, sizeMb: number): boolean =>
  donor.instances > receiver.instances + 1 &&
  tolerance * Placement.cost(receiver) < Placement.cost(donor) &&
  Placement.cost({ ...receiver, freeMb: receiver.freeMb - sizeMb }) <=
    Placement.cost({ ...donor, instances: donor.instances - 1, freeMb: donor.freeMb + sizeMb })

/** A version that two nodes run without needing both stays on the one with fewer instances. */
const dropsCopies = (donor: Placement.Node, receiver: Placement.Node): boolean =>
  (donor.instances - receiver.instances || (donor.id < receiver.id ? -1 : 1)) > 0

const hasCopies = (a: Placement.Node, b: Placement.Node): boolean =>
  a.pools.some(({ version }) => Placement.poolOf(b, version) !== undefined)

/** One node asks another to send it functions. */
export interface Transfer {
  readonly donor: string
  readonly receiver: string
}

/** Plans a new node's next round. It takes from the most loaded nodes, and gives up its own needless copies. */
export const transfers = (nodes: ReadonlyArray<Placement.Node>, self: string): ReadonlyArray<Transfer> => {
  const own = nodes.find(({ id }) => id === self)
  if (own === undefined) return []
  const others = nodes.filter(({ id }) => machineOf(id) !== machineOf(self))
    .sort((a, b) => Placement.cost(b) - Placement.cost(a))
  return others.flatMap((other): ReadonlyArray<Transfer> => {
    const inward = { donor: other.id, receiver: self }
    if (narrowsGap(other, own, 0)) return [inward]
    if (!hasCopies(other, own)) return []
    return [dropsCopies(other, own) ? inward : { donor: self, receiver: other.id }]
  })
}

export const pace = (all: ReadonlyArray<Transfer>): ReadonlyArray<Transfer> => all.slice(0, donorsPerRound)

export interface Donation {
  readonly donor: Placement.Node
  readonly receiver: Placement.Node
  /** The donor's functions. */
  readonly warm: ReadonlyArray<Warm.Version>
  /** How long ago the node that is rebalancing joined. A function that was placed since then stays where it is. */
  readonly joinedMs: number
}

/** Plans a donor's moves in one round. Copies go first, because they need no start. The rest are picked by hash, so that
 * the receiver gets its share of both busy and idle functions. */
export const donate = ({ donor, joinedMs, receiver, warm }: Donation): ReadonlyArray<Warm.Move> => {
  const seed = hash(receiver.id)
  const movable = warm.filter((each) =>
    each.mobility === "free" && runs(donor, each) && (each.settledMs === undefined || each.settledMs > joinedMs)
  ).sort((a, b) =>
    Number(runs(receiver, b)) - Number(runs(receiver, a)) || hash(a.version, seed) - hash(b.version, seed)
  )
  const moves: Array<Warm.Move> = []
  let from = donor
  let to = receiver
  for (const each of movable) {
    if (moves.length === movesPerRound) break
    const isCopy = runs(receiver, each)
    const instances = Math.max(1, each.instances)
    const sizeMb = instances * each.history.sizeMb
    const isWorthwhile = isCopy
      ? each.instances === 0 && dropsCopies(from, to)
      : !to.isFull && sizeMb <= to.spareMb &&
        narrowsGap({ ...from, instances: from.instances - instances + 1 }, to, sizeMb)
    if (!isWorthwhile) continue
    moves.push({ warm: each, to: receiver.id, instances, reason: "balance" })
    from = { ...from, instances: from.instances - instances, freeMb: from.freeMb + sizeMb }
    if (isCopy) continue
    to = { ...to, instances: to.instances + instances, freeMb: to.freeMb - sizeMb, spareMb: to.spareMb - sizeMb }
  }
  return byPriority(moves.map((move) => move.warm)).flatMap((each) => moves.filter((move) => move.warm === each))
}
