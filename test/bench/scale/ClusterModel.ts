/** A queueing model of a cluster, driven by the real `Placement` and `ScalingPolicy` modules.
 *
 * The model has no network: load reports and failure detection are instant, and only instance limits bound CPU use. */
import type * as Link from "../../../src/contract/protocol/Link.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as MovePlanner from "../../../src/platform/placement/MovePlanner.ts"
import * as Mover from "../../../src/platform/placement/Mover.ts"
import * as Placement from "../../../src/platform/placement/Placement.ts"
import { maxNodes } from "../../../src/runtime/gateway/dispatch/RouteCache.ts"
import * as ScalingPolicy from "../../../src/runtime/gateway/instances/ScalingPolicy.ts"
import { idleLoad, manifestOf, warmOf } from "../../runtime/gateway/Fakes.ts"

const functionCount = 1000
/** Also the time that an instance takes to start. */
const tickMs = 50
const costMs = 5
const callsPerNodeAndTick = 10
const cores = 4
const slotsPerNode = 64
const routeFreshMs = 2000
const warmUpMs = 30_000
const measuredMs = 120_000
const churnMs = 60_000

interface Host {
  readonly id: string
  readonly pools: Map<Deployment, Pool>
  readonly lookedUpAt: Float64Array
  readonly evicted: Set<Deployment>
  relocatesAt: number
  instances: number
}

interface Deployment {
  readonly manifest: Link.Version
  readonly pools: Array<Pool>
  pausedUntil: number
}

interface Pool {
  readonly host: Host
  readonly deployment: Deployment
  readonly policy: ScalingPolicy.ScalingPolicy
  readonly costMs: number
  instances: number
  starting: number
  calls: number
  waiting: number
  utilization: number
  saturated: boolean
  usedAt: number
  shrunkAt: number
}

const zero = { calls: 0, cold: 0, reversals: 0, messages: 0 }

class Model {
  readonly hosts: Array<Host>
  readonly deployments: ReadonlyArray<Deployment>
  counts = { ...zero }
  now = 0
  readonly #random: Prng.Prng
  /** Function indexes, repeated in proportion to 1 / rank. */
  readonly #zipf = Array.from({ length: functionCount }, (_, i) => Array<number>(Math.round(10_000 / (i + 1))).fill(i))
    .flat()
  #joined = 0

  constructor(size: number, seed: number) {
    this.#random = Prng.make(seed)
    this.hosts = Array.from({ length: size }, () => this.#join())
    this.deployments = Array.from({ length: functionCount }, (_, i) => {
      const deployment = { manifest: manifestOf(`f${i}`), pools: [], pausedUntil: 0 }
      const node = Placement.choose(this.#survey(), deployment.manifest, new Map(), "n1")
      this.#warm(this.hosts.find(({ id }) => id === node?.id), deployment, 1)
      return deployment
    })
  }

  #pick<A>(items: ReadonlyArray<A>): A {
    const item = items[Prng.below(this.#random, items.length)]
    if (item === undefined) throw new Error("cannot pick from an empty list")
    return item
  }

  #join(): Host {
    const lookedUpAt = new Float64Array(functionCount).fill(-Infinity)
    return { id: `n${++this.#joined}`, pools: new Map(), lookedUpAt, evicted: new Set(), relocatesAt: 0, instances: 0 }
  }

  #survey(): ReadonlyArray<Placement.Node> {
    return this.hosts.map(({ id, instances, pools: running }) => {
      const pools = Array.from(
        running.values(),
        ({ deployment: { manifest: { name, version } }, instances, policy }) => (
          {
            name,
            version,
            instances,
            utilization: policy.utilization,
            inflight: 0,
            queued: 0,
            queueMs: 0,
            isActive: true
          }
        )
      )
      const spareCores = Math.max(
        cores / 10,
        pools.reduce((spare, pool) => spare - pool.instances * pool.utilization, cores)
      )
      return { ...idleLoad, id, instances, pools, spareCores, isFull: instances >= slotsPerNode }
    })
  }

  #warm(host: Host | undefined, deployment: Deployment, count: number): void {
    if (host === undefined || host.instances >= slotsPerNode) return
    let pool = host.pools.get(deployment)
    if (pool === undefined) {
      const load = { costMs, instances: 0, starting: 0, calls: 0, waiting: 0, utilization: 0, saturated: false }
      pool = { host, deployment, policy: ScalingPolicy.make(this.now), usedAt: this.now, shrunkAt: -Infinity, ...load }
      host.pools.set(deployment, pool)
      deployment.pools.push(pool)
      this.counts.messages++
    }
    const added = Math.min(Math.min(count, cores) - pool.instances - pool.starting, slotsPerNode - host.instances)
    pool.starting += Math.max(0, added)
    host.instances += Math.max(0, added)
  }

  #stop(pool: Pool): void {
    pool.host.instances -= pool.instances + pool.starting
    pool.host.pools.delete(pool.deployment)
    pool.deployment.pools.splice(pool.deployment.pools.indexOf(pool), 1)
    this.counts.messages++
  }

  call(): void {
    const [entry, index] = [this.#pick(this.hosts), this.#pick(this.#zipf)]
    const deployment = this.deployments[index]
    if (deployment === undefined) return
    let pool = entry.pools.get(deployment)
    if (pool === undefined || pool.policy.isHot) {
      if (deployment.pools.length === 0 || this.now - (entry.lookedUpAt[index] ?? 0) >= routeFreshMs) {
        entry.lookedUpAt[index] = this.now
        this.counts.messages++
      }
      if (deployment.pools.length === 0) {
        if (entry.instances >= slotsPerNode) {
          const oldest = [...entry.pools.values()].reduce((a, b) => a.usedAt <= b.usedAt ? a : b)
          this.#stop(oldest)
          entry.evicted.add(oldest.deployment)
        }
        this.#warm(entry, deployment, 1)
      }
      const [a, b] = [this.#pick(deployment.pools), this.#pick(deployment.pools)]
      const peer = ScalingPolicy.responseMs(a) <= ScalingPolicy.responseMs(b) ? a : b
      if (pool === undefined || ScalingPolicy.prefersPeer(pool, ScalingPolicy.responseMs(peer))) pool = peer
    }
    pool.calls++
    pool.usedAt = this.now
    this.counts.calls++
    if (pool.instances === 0) this.counts.cold++
  }

  /** Serves one tick's calls and applies the scaling decisions. */
  serve(deployment: Deployment): void {
    const { now } = this
    for (const pool of deployment.pools) {
      const instances = pool.instances += pool.starting
      pool.starting = 0
      const capacity = instances * tickMs / costMs
      const utilization = pool.utilization = Math.min(1, pool.calls / capacity)
      const waiting = pool.waiting = pool.calls = Math.max(0, pool.calls - capacity)
      const limit = pool.host.instances >= slotsPerNode ? instances : cores
      const change = ScalingPolicy.observe(pool.policy, {
        now,
        instances,
        starting: 0,
        limit,
        utilization,
        waiting,
        costMs
      })
      pool.saturated = pool.policy.isSaturated
      if (change > 0) {
        if (now - pool.shrunkAt < 30_000) this.counts.reversals++
        this.#warm(pool.host, deployment, instances + change)
      } else if (change < 0) {
        pool.instances += change
        pool.host.instances += change
        pool.shrunkAt = now
      }
    }
    const count = Math.min(ScalingPolicy.nodesToAdd(deployment.pools, cores), maxNodes - deployment.pools.length)
    if (count <= 0 || now < deployment.pausedUntil) return
    deployment.pausedUntil = now + 200
    const rank = ({ id }: Host) => ScalingPolicy.rank(deployment.manifest.version, id)
    const cold = this.hosts.filter(({ instances, pools }) => instances < slotsPerNode && !pools.has(deployment))
    const instances = ScalingPolicy.instancesPerNode(deployment.pools, { limit: cores, nodes: count })
    for (const host of cold.sort((a, b) => rank(b) - rank(a)).slice(0, count)) this.#warm(host, deployment, instances)
  }

  /** Restarts a node's evicted functions elsewhere, as `Mover` does. */
  relocate(host: Host): void {
    if (host.evicted.size === 0 || this.now < host.relocatesAt) return
    const others = this.#survey().filter(({ id }) => id !== host.id)
    this.#move(MovePlanner.relocate, host, new Map([...host.evicted].map((deployment) => [deployment, 0])))
    host.evicted.clear()
    const isFull = others.every((node) => node.isFull)
    host.relocatesAt = this.now + (isFull ? Mover.fullClusterPauseMs : Mover.relocatePauseMs)
  }

  /** Plans and starts the moves of some functions, each with the instances that its load needs. */
  #move(plan: typeof MovePlanner.relocate, from: Host, moving: ReadonlyMap<Deployment, number>): void {
    const nodes = this.#survey().map((node) => ({ ...node, standing: "staying" as const }))
    const warm = new Map([...moving].map(([each, instances]) => [warmOf(each.manifest, { instances }), each]))
    for (const move of plan({ self: from.id, nodes, warm: [...warm.keys()], tried: new Map() })) {
      const deployment = warm.get(move.warm)
      if (deployment !== undefined) this.#warm(this.hosts.find(({ id }) => id === move.to), deployment, move.instances)
    }
  }

  /** Replaces a random node with an empty one. */
  replace(isPlanned: boolean): void {
    const old = this.#pick(this.hosts)
    this.hosts[this.hosts.indexOf(old)] = this.#join()
    const pools = [...old.pools.values()]
    for (const pool of pools) this.#stop(pool)
    if (!isPlanned) return
    const needed = (pool: (typeof pools)[number]) => this.now - pool.usedAt < 5000 ? pool.instances : 0
    this.#move(MovePlanner.handOver, old, new Map(pools.map((pool) => [pool.deployment, needed(pool)])))
  }
}

/** Runs 1,000 functions under Zipf traffic, with one crash and one planned leave after the warm-up. */
export const run = (size: number, seed: number) => {
  const model = new Model(size, seed)
  for (; model.now < warmUpMs + measuredMs; model.now += tickMs) {
    const elapsed = model.now - warmUpMs
    if (elapsed === 0) model.counts = { ...zero }
    const isChurn = elapsed >= 0 && elapsed % churnMs === 0
    if (isChurn) model.replace(elapsed > 0)
    for (const deployment of model.deployments) model.serve(deployment)
    for (const host of model.hosts) model.relocate(host)
    for (let i = 0; i < size * callsPerNodeAndTick; i++) model.call()
  }
  const { calls, cold, messages, reversals } = model.counts
  return { coldPercent: 100 * cold / calls, reversals, messagesPerNode: messages / size / (measuredMs / 1000) }
}
