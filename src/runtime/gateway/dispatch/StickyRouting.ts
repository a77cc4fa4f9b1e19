/** Routes calls that must reach one particular instance, because of session affinity, `singleInstance` or a volume.
 * Such a call waits for its instance instead of moving to a less loaded one.
 *
 * With `singleInstance`, the instance runs on the node that has been up the longest. Nodes with the same member list
 * agree on that node without coordination, and adding a node does not move the instance.
 *
 * Invariants: F1 (a waiting call keeps its deadline), M5 (queues and buckets are bounded). */
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Twins from "../../../contract/protocol/Twins.ts"
import { hash } from "../../../library/swim/TextHash.ts"
import type * as Clock from "../../../os/Clock.ts"
import type { PeerPool } from "../forward/PeerPool.ts"
import * as ScalingPolicy from "../instances/ScalingPolicy.ts"
import type { Slot } from "../instances/Slot.ts"
import type { VolumeGate } from "../instances/VolumeGate.ts"
import type { Call, Pool } from "./Call.ts"
import type { CallLifecycle } from "./CallLifecycle.ts"
import * as DispatchState from "./DispatchState.ts"
import type { OpenConnections } from "./OpenConnections.ts"
import * as SessionTag from "./SessionTag.ts"

/** Delay before retrying a node that is unreachable but has not been declared dead. */
const retryMs = 100
/** Client-supplied keys are hashed into this many buckets, and each bucket stays on one instance. */
const bucketCount = 256
/** How long calls wait for the node of a volume to restart, unless it has been declared dead. */
const restartMs = 20_000

interface Options extends Clock.Clock {
  readonly self: string
  readonly peers: PeerPool
}

interface Parts {
  readonly connections: OpenConnections
  readonly moves: { vacate(pool: Pool, slot: Slot, to: string): void }
}

/** `parked` means that the call will be retried shortly, or has been rejected. Undefined means that it can run anywhere. */
type Decision = DispatchState.Action | "parked" | undefined

export class StickyRouting {
  readonly #options: Options
  readonly #lifecycle: CallLifecycle
  readonly #buckets = new WeakMap<Pool, Map<number, Slot>>()
  readonly #volumes: VolumeGate
  /** When a call first found each volume's node unavailable. */
  readonly #missingSince = new Map<string, number>()

  constructor(options: Options, lifecycle: CallLifecycle, volumes: VolumeGate) {
    this.#volumes = volumes
    this.#options = options
    this.#lifecycle = lifecycle
  }

  step(call: Call, event: DispatchState.Event): Decision {
    const { info, pool } = call
    const { peers, self } = this.#options
    if (pool.isSticky && !pool.isSingle) call.session ??= SessionTag.read(pool.manifest, info.headers)
    if (pool.manifest.options?.volumes !== undefined || this.#volumes.isDonor(pool.manifest)) {
      return this.#stepWithVolume(call, event)
    }
    const node = pool.isSingle ? this.#findOwner() : this.#findSessionNode(call)
    if (node === undefined) return undefined
    const failure = DispatchState.findStickyFailure(call.dispatchState, event)
    if (failure !== undefined) return { _tag: "Fail", reason: failure }
    if (node.id === self) return this.#runHere(call)
    if (!info.entry) return { _tag: "Refuse", refusal: "busy" }
    if (event._tag === "Begin" && peers.load(node) >= 0) return { _tag: "Forward", node, starts: true }
    return this.#park(call)
  }

  #park(call: Call): Decision {
    this.#options.setTimer(retryMs, () => this.#lifecycle.step(call, DispatchState.begin(this.#lifecycle.draining)))
    return "parked"
  }

  #reject(call: Call, message: string): Decision {
    this.#lifecycle.fail(call, "unavailable", { message })
    return "parked"
  }

  #stepWithVolume(call: Call, event: DispatchState.Event): Decision {
    const { now, peers, self } = this.#options
    const { info, pool: { isSingle, manifest: { limits, name, version } } } = call
    const failure = DispatchState.findStickyFailure(call.dispatchState, event)
    if (failure !== undefined) return { _tag: "Fail", reason: failure }
    const live = this.#lifecycle.functions.entries.get(name)?.live
    if ((isSingle || this.#volumes.isDonor(call.pool.manifest)) && live !== undefined && live.version !== version) {
      if (info.ref !== undefined) return this.#reject(call, "only the live version can use the function's volume")
      this.#switchTo(call, live)
      return this.#park(call)
    }
    const node = this.#findHolder(name)
    const isReachable = node !== undefined && (node.id === self || peers.load(node) >= 0)
    if (isReachable) this.#missingSince.delete(name)
    if (node?.id === self) {
      return this.#volumes.holdsBack(call.pool.manifest) && live
        ? this.#park(call)
        : this.#runHere(call)
    }
    if (!info.entry) return { _tag: "Refuse", refusal: "busy" }
    if (isReachable) return event._tag === "Begin" ? { _tag: "Forward", node, starts: true } : this.#park(call)
    const since = this.#missingSince.get(name) ?? now()
    const holder = this.#volumes.locations.get(name)?.node
    this.#missingSince.set(name, since)
    if (holder === undefined) return this.#reject(call, `the volume of ${name} is missing`)
    const mayReturn = !peers.hasFailed(holder) && now() - since < restartMs &&
      now() - call.arrivedAt < limits.timeoutMs * 0.8
    return mayReturn ? this.#park(call) : this.#reject(call, `the volume of ${name} is on ${holder}, which is down`)
  }

  /** Hands a call that has not started to the version that has replaced its own. */
  #switchTo(call: Call, live: Link.Version): void {
    const connections = call.connection === undefined ? 0 : 1
    call.pool.connections -= connections
    call.pool = this.#lifecycle.pool(live)
    call.pool.connections += connections
  }

  /** A node that is leaving keeps serving its volumes, unless its replacement shares its disk. */
  #findHolder(name: string): Link.NodeRef | undefined {
    const { node } = this.#volumes.locations.get(name) ?? {}
    const found = node === undefined ? undefined : Twins.findOwner(this.#listNodes(), node)
    return found ?? (this.#volumes.isHere(name) ? { id: this.#options.self, bootId: 0 } : undefined)
  }

  /** Returns the node that a pinned version runs on. */
  ownerOf({ manifest }: Pick<Pool, "manifest">): Link.NodeRef | undefined {
    return manifest.options?.volumes === undefined ? this.#findOwner() : this.#findHolder(manifest.name)
  }

  isElsewhere(manifest: Link.Version): boolean {
    const owner = this.ownerOf({ manifest })
    return owner !== undefined && owner.id !== this.#options.self
  }

  /** If a version should now run on another node, moves it there once the local instance's calls have finished. */
  sweep(pool: Pool, { connections, moves }: Parts, now: number): void {
    const owner = this.ownerOf(pool)
    const [slot] = pool.slots
    if (owner === undefined || owner.id === this.#options.self || slot === undefined || pool.isBeingChecked) return
    if (slot.connections > 0) connections.closeLocal(pool)
    if (slot.inflight + slot.connections + pool.queue.size > 0 || slot.mayBeWorking(now)) return
    moves.vacate(pool, slot, owner.id)
  }

  #listNodes(): ReadonlyArray<Link.Member> {
    const { peers, self } = this.#options
    const nodes = peers.listServing()
    return this.#lifecycle.hasLeft && nodes.length > 1 ? nodes.filter(({ id }) => id !== self) : nodes
  }

  #findOwner(): Link.Member | undefined {
    return findLowest(this.#listNodes(), ({ startedAt = 0 }) => startedAt)
  }

  #findSessionNode({ session }: Call): Link.Member | undefined {
    const { key, tag } = session ?? {}
    const node = tag && this.#listNodes().find(({ id }) => SessionTag.ofNode(id) === tag.node)
    if (node !== undefined || key === undefined) return node
    const digest = String(hash(key))
    return findLowest(this.#listNodes(), ({ id }) => ScalingPolicy.rank(digest, id))
  }

  #runHere(call: Call): DispatchState.Action {
    const { pool, session } = call
    if (pool.queue.size >= pool.maxQueue) return { _tag: "Fail", reason: "concurrency" }
    if (pool.local() === "failing") return { _tag: "Fail", reason: "start-failed" }
    if (session === undefined) return { _tag: pool.queue.size === 0 ? "Run" : "Join" }
    call.findSlot = () =>
      pool.slots.find(({ tag }) => tag === session.tag?.instance) ?? this.#findBucketSlot(pool, session.key)
    return { _tag: "Run" }
  }

  #findBucketSlot(pool: Pool, key: string | undefined): Slot | undefined {
    if (key === undefined) return undefined
    const buckets = this.#buckets.get(pool) ?? new Map<number, Slot>()
    this.#buckets.set(pool, buckets)
    const bucket = (hash(key) >>> 0) % bucketCount
    const known = buckets.get(bucket)
    if (known !== undefined && pool.slots.includes(known)) return known
    const slot = pool.place()
    if (slot !== undefined) buckets.set(bucket, slot)
    return slot
  }
}

const findLowest = (
  nodes: ReadonlyArray<Link.Member>,
  score: (node: Link.Member) => number
): Link.Member | undefined => {
  let best: Link.Member | undefined
  for (const node of nodes) {
    if (best === undefined || (score(node) - score(best) || (node.id < best.id ? -1 : 1)) < 0) best = node
  }
  return best
}
