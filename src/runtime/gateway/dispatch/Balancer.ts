/** Balances one version's calls across nodes, and starts the version on more nodes when its current nodes are
 * saturated.
 *
 * Peers include their load in each response, so balancing needs no extra messages. `ScalingPolicy` makes the
 * decisions.
 *
 * Invariants: M5 (only one scale-out runs at a time, and old load reports and start attempts are discarded). */
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Hop from "../forward/Hop.ts"
import { type PeerPool, suspectLoad } from "../forward/PeerPool.ts"
import * as ScalingPolicy from "../instances/ScalingPolicy.ts"
import * as RouteCache from "./RouteCache.ts"

/** How long to wait after a scale-out before adding more nodes, so that the new nodes can take on load. */
const settleMs = 200
/** How long to wait for a node to start the version. The same node is not asked again during this time. */
const attemptMs = 10_000
/** A node without an idle core may have one soon. */
const busyMs = 1000
const prewarmAttempts = 3

export type Prewarmed = "busy" | "refused" | "warm"

export interface Options {
  readonly self: string
  readonly peers: PeerPool
  readonly routes: RouteCache.RouteCache
  readonly now: () => number
  readonly load: RouteCache.Load
}

/** The version's pool on this node. */
interface LocalPool {
  readonly manifest: Link.Version
  readonly load: ScalingPolicy.Load
  readonly policy: ScalingPolicy.ScalingPolicy
  readonly scaleLimit: number
  readonly prewarm: (needsCore: boolean) => Promise<Prewarmed>
}

export class Balancer {
  readonly reports = new Map<string, ScalingPolicy.Report>()
  /** When a client last called the version through this node. Only nodes with recent client calls initiate a
   * scale-out. */
  calledAt = -Infinity
  readonly #options: Options
  readonly #pool: LocalPool
  /** When each node that was asked to start the version may be asked again. */
  readonly #attempts = new Map<string, number>()
  #latest: ScalingPolicy.Load | undefined
  #picked: Link.NodeRef | undefined
  #pausedUntil = 0

  constructor(pool: LocalPool, options: Options) {
    this.#pool = pool
    this.#options = options
  }

  /** Whether this node or a peer needs more instances than it may run. */
  get isSaturated(): boolean {
    for (const { load } of this.reports.values()) if (load?.saturated === true) return true
    return this.#pool.policy.isSaturated
  }

  report(id: string): ScalingPolicy.Report {
    let report = this.reports.get(id)
    if (report === undefined) this.reports.set(id, report = { load: undefined, at: 0, inflight: 0, others: 0 })
    return report
  }

  record(report: ScalingPolicy.Report, load: ScalingPolicy.Load): void {
    report.load = this.#latest = load
    report.at = this.#options.now()
    report.others = Math.max(0, load.calls - report.inflight)
  }

  /** Picks the faster of two warm peers. */
  pick(tried: ReadonlyArray<string>): Link.NodeRef | undefined {
    const last = this.#picked
    // If traffic is light again after a scale-out, keep using the same peer so that the other peers can go idle.
    if (last !== undefined && this.#pausedUntil > 0 && tried.length === 0 && this.#isLight(last)) return last
    const { routes } = this.#options
    return this.#picked = RouteCache.pick(routes, this.#pool.manifest.version, { load: this.#responseMs, tried })
  }

  /** Like `pick`, but only if the peer is responding normally. */
  pickHealthy(tried: ReadonlyArray<string>): Link.NodeRef | undefined {
    const node = this.pick(tried)
    return node !== undefined && this.#options.load(node) < suspectLoad ? node : undefined
  }

  /** Picks a peer to take a call from this node. The peer must be expected to finish the call sooner than this node
   * would, and within `withinMs`. */
  offload(withinMs = suspectLoad): Link.NodeRef | undefined {
    if (!this.#pool.policy.isHot) return undefined
    const { load, manifest: { version } } = this.#pool
    if (load.calls < load.instances) return undefined
    const node = RouteCache.pick(this.#options.routes, version, { load: this.#responseMs, tried: [] })
    const ms = node === undefined ? Infinity : this.#responseMs(node)
    return ms < withinMs && ScalingPolicy.prefersPeer(load, ms) ? node : undefined
  }

  /** Starts one instance, on the first of a few nodes that has room. */
  async prewarm(): Promise<void> {
    for (const id of this.#rank([...this.#listHealthy(), this.#options.self]).slice(0, prewarmAttempts)) {
      if (await this.#start(id, { count: 1 }) === "warm") return
    }
  }

  /** Discards expired state, and scales out if the nodes that run the version are saturated. */
  sweep(now: number): void {
    for (const [id, until] of this.#attempts) if (now > until) this.#attempts.delete(id)
    for (const [id, { at, inflight }] of this.reports) {
      if (inflight === 0 && now - at > attemptMs) this.reports.delete(id)
    }
    if (this.isSaturated && now >= this.#pausedUntil && now - this.calledAt < attemptMs) void this.#scaleOut(now)
  }

  #listHealthy(): Array<string> {
    const { load, peers } = this.#options
    return peers.members.filter((node) => load(node) >= 0 && load(node) < suspectLoad).map(({ id }) => id)
  }

  #rank(ids: ReadonlyArray<string>): ReadonlyArray<string> {
    const { version } = this.#pool.manifest
    return ids.toSorted((a, b) => ScalingPolicy.rank(version, b) - ScalingPolicy.rank(version, a))
  }

  #isLight(node: Link.NodeRef): boolean {
    const { inflight, load } = this.report(node.id)
    if (load === undefined || load.utilization > 0.5 || inflight > load.instances) return false
    const ms = this.#responseMs(node)
    return ms >= 0 && ms < suspectLoad
  }

  #estimate(node: Link.NodeRef): ScalingPolicy.Load {
    return ScalingPolicy.estimate(this.report(node.id), this.#latest ?? this.#pool.load, this.#options.now())
  }

  readonly #responseMs: RouteCache.Load = (node) => {
    const load = this.#options.load(node)
    // Break ties by the total number of calls in flight to the peer, across all functions.
    return load < 0 || load >= suspectLoad ? load : ScalingPolicy.responseMs(this.#estimate(node)) + load / 1000
  }

  async #scaleOut(now: number): Promise<void> {
    const { load, routes, self } = this.#options
    const { load: local, manifest: { version }, scaleLimit } = this.#pool
    const warm = RouteCache.nodes(routes, version).filter((node) => load(node) >= 0)
    const loads = warm.map((node) => this.#estimate(node))
    if (local.instances > 0) loads.push(local)
    const count = Math.min(ScalingPolicy.nodesToAdd(loads, scaleLimit), RouteCache.maxNodes - warm.length)
    if (count <= 0) return
    const cold = this.#listHealthy()
    if (local.instances === 0) cold.push(self)
    const chosen = this.#rank(cold.filter((id) => !this.#attempts.has(id) && !warm.some((node) => node.id === id)))
      .slice(0, count)
    this.#pausedUntil = now + attemptMs
    const instances = ScalingPolicy.instancesPerNode(loads, { limit: scaleLimit, nodes: count })
    const needsCore = loads.every((each) => each.needsCore === true || !each.saturated)
    const outcomes = await Promise.all(chosen.map(async (id) => {
      const outcome = await this.#start(id, { count: instances, needsCore })
      if (outcome === "busy") this.#attempts.set(id, this.#options.now() + busyMs)
      return outcome
    }))
    // Wait longer after a failed start, because the version may fail to start on every node.
    this.#pausedUntil = this.#options.now() + (outcomes.includes("refused") ? 10 * settleMs : settleMs)
  }

  #start(id: string, request: Pick<Hop.Prewarm, "count" | "needsCore">): Promise<Prewarmed> {
    const { now, peers, routes } = this.#options
    const { version } = this.#pool.manifest
    this.#attempts.set(id, now() + attemptMs)
    const node = peers.find(id)
    if (node === undefined) return this.#pool.prewarm(request.needsCore === true)
    return new Promise((done) =>
      peers.open(node, Hop.encodePrewarm({ version, ...request }), (stream) => {
        if (stream === undefined) return done("refused")
        stream.onError = (code) => done(code === Hop.prewarmCode("busy") ? "busy" : "refused")
        stream.onCancel = () => done("refused")
        stream.onEnd = () => {
          RouteCache.add(routes, version, node, now())
          done("warm")
        }
        stream.end()
      })
    )
  }
}
