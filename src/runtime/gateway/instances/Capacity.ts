/** Measures the node's load for placement decisions, and keeps instances running to cover this node's part of each
 * function's `minInstances`. */
import * as Os from "node:os"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as ProjectNames from "../../../contract/protocol/ProjectNames.ts"
import * as NativeTarget from "../../../os/NativeTarget.ts"
import type { Dispatcher } from "../dispatch/Dispatcher.ts"
import * as FunctionIndex from "../dispatch/FunctionIndex.ts"

const platform = NativeTarget.own()

/** A version counts as active for this long after a call. */
const activeMs = 5000
/** A cluster's first handler makes every node boot a spare. Nodes may share machines, so a large cluster takes turns. */
const unstaggeredNodes = 16
const staggerMsPerNode = 600
const maxStaggerMs = 60_000

/** Returns the load of every version that has an instance. */
export const measurePools = ({ now, pools }: Dispatcher): ReadonlyArray<Link.PoolLoad> =>
  [...pools.values()].filter(({ slots }) => slots.length > 0).map((pool) => {
    const { load: { queueMs, utilization }, manifest: { name, version }, queue, slots, usedAt } = pool
    const inflight = slots.reduce((sum, slot) => sum + slot.inflight, 0)
    // `usedAt` is also set when the pool is created. It implies a call only if it was set after an instance started.
    const wasCalled = now() - usedAt < activeMs && slots.some(({ idleSince }) => idleSince <= usedAt)
    const isActive = inflight > 0 || wasCalled || pool.minimum > 0
    const load = {
      name,
      version,
      instances: slots.length,
      inflight,
      queued: queue.size,
      utilization,
      queueMs,
      isActive
    }
    const outdated = slots.length - pool.countCurrent()
    return outdated === 0 ? load : { ...load, outdated }
  })

/** Returns the stopped functions, and those of previews, that still have an instance outside the routing table. */
const listStopping = ({ local, pools }: Dispatcher): ReadonlyArray<string> => {
  const parked = pools.values().flatMap(({ manifest, parked }) => parked === undefined ? [] : [manifest.name])
  return [...new Set([...local.exiting.values(), ...parked])].filter((name) =>
    local.stopped.has(name) || ProjectNames.previewOf(name) !== undefined
  )
}

export class Capacity {
  readonly #dispatcher: Dispatcher
  readonly #index: FunctionIndex.FunctionIndex
  #reserved: Link.NodeLoad["reserved"] = []
  #hostCores: number | undefined
  #hasHandlers = false
  #isWaiting = false

  constructor(dispatcher: Dispatcher, index: FunctionIndex.FunctionIndex) {
    this.#dispatcher = dispatcher
    this.#index = index
  }

  /** Both CPU and memory figures respect container limits. Instances that have outlived their idle timeout count as
   * free room, and those that are about to move here as running. */
  measure(): Link.NodeLoad {
    const { draining, local, moves: { rotations, warmer: { promised } } } = this.#dispatcher
    const pools = measurePools(this.#dispatcher)
    const cores = Os.availableParallelism()
    const busy = pools.reduce((sum, pool) => sum + pool.instances * pool.utilization, 0)
    this.#hostCores ??= Os.cpus().length || cores
    // Reduce the spare capacity if the machine is overloaded, for example by other programs.
    const contention = Math.max(1, (Os.loadavg()[0] ?? 0) / this.#hostCores)
    const { members = 0, memory } = local.executor
    const { freeMb, totalMb } = memory?.measure() ??
      { freeMb: Os.freemem() / 2 ** 20, totalMb: Os.totalmem() / 2 ** 20 }
    const unstarted = rotations.listUnstarted()
    const rotated = rotations.listRotated()
    const stopping = listStopping(this.#dispatcher)
    const { expired, spareMb = freeMb } = local.eviction
    return {
      spareCores: Math.max(cores / 10, cores - busy) / contention,
      freeMb: Math.max(0, freeMb + expired.mb - promised.mb),
      platform,
      spareMb: Math.max(0, spareMb - promised.mb),
      totalMb,
      sizes: memory?.sizes ?? [],
      instances: pools.reduce((sum, pool) => sum + pool.instances, promised.instances - expired.instances),
      maxInstances: local.executor.limit.max + members,
      isFull: draining || (local.executor.isFull && expired.instances === 0) || local.isExecutorDown,
      reserved: this.#reserved,
      pools,
      ...this.listTroubles(),
      ...unstarted.length > 0 && { unstarted },
      ...stopping.length > 0 && { stopping },
      ...rotated.length > 0 && { rotated }
    }
  }

  listTroubles(): Link.Troubles {
    const { cpuShortage, separations: all = [] } = this.#dispatcher.local.executor
    const separations = all.filter(({ version }) => this.#index.versions.has(version))
    return { ...cpuShortage !== undefined && { cpuShortage }, ...separations.length > 0 && { separations } }
  }

  /** Tells the executor whether it needs spare workers. Call this when the catalog changes. */
  expectHandlers(nodes: number): void {
    // A group boots its own process.
    const isHandler = ({ options }: Link.Version) =>
      options?.runtime === undefined && options?.static === undefined && options?.group === undefined
    const update = (): void => {
      this.#isWaiting = false
      this.#hasHandlers = this.#index.versions.values().some(isHandler)
      this.#dispatcher.local.executor.expectHandlers?.(this.#hasHandlers)
    }
    if (this.#hasHandlers || nodes <= unstaggeredNodes) update()
    else if (!this.#isWaiting && this.#index.versions.values().some(isHandler)) {
      this.#isWaiting = true
      this.#dispatcher.setTimer(Math.random() * Math.min(maxStaggerMs, staggerMsPerNode * nodes), update, {
        ref: false
      })
    }
  }

  /** Sets the minimum instance count of each live version. When the catalog changes, call this without arguments to
   * reapply the current reservations. */
  reserve(reserved: Link.NodeLoad["reserved"] = this.#reserved): void {
    if (reserved.length === 0 && this.#reserved.length === 0) return
    for (const pool of this.#dispatcher.pools.values()) pool.minimum = 0
    this.#reserved = reserved.filter(([name, count]) => {
      const live = FunctionIndex.resolve(this.#index, name, undefined)
      if (live?.limits.minInstances === undefined || live.options?.static !== undefined) return false
      const pool = this.#dispatcher.pool(live)
      pool.minimum = Math.min(count, live.limits.minInstances, live.limits.instances)
      pool.wake()
      return true
    })
  }
}
