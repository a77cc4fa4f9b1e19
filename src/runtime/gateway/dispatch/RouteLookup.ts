/** Asks the control plane which nodes run a version, requests start leases, and fills the route cache. Concurrent
 * calls to the same version share one lookup. */
import type { ControlLink } from "../../../contract/LinkApi.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import type * as Clock from "../../../os/Clock.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import type { Call, Pool } from "./Call.ts"
import type { CallLifecycle } from "./CallLifecycle.ts"
import * as DispatchState from "./DispatchState.ts"
import * as RouteCache from "./RouteCache.ts"

export interface Options extends Clock.Clock {
  readonly self: string
  readonly link: ControlLink
  readonly metrics: GatewayMetrics
  readonly routes: RouteCache.RouteCache
  readonly locateMs: number
  readonly waitMs: number
}

export class RouteLookup {
  readonly #options: Options
  readonly #lifecycle: CallLifecycle

  constructor(options: Options, lifecycle: CallLifecycle) {
    this.#options = options
    this.#lifecycle = lifecycle
  }

  /** Starts a lookup or joins the pending one. `lease` is set if this node would start the version. */
  locate(call: Call, lease: boolean): void {
    const { pool } = call
    if (pool.locating !== undefined) {
      pool.locating.push(call)
      return
    }

    const waiting = [call]
    pool.locating = waiting
    this.#request(pool, lease, (response) => {
      pool.locating = undefined
      for (const each of waiting) {
        // A peer's call only waited to see whether this node gets the lease. See `Dispatcher.#refuse`.
        if (each.dispatchState.entry) this.#lifecycle.step(each, { _tag: "Located", lease: response })
        else this.#lifecycle.step(each, DispatchState.begin(this.#lifecycle.draining))
      }

      // A peer that was asked to start the version takes the lease over. Until then, it keeps other nodes waiting.
      if (!waiting.some(({ dispatchState }) => dispatchState.isOverflow)) this.#releaseUnused(pool, response)
    })
  }

  /** Parks a call while another node starts its version. Parked calls share the next lookup. */
  wait(call: Call): void {
    const { pool } = call
    pool.waiting.push(call)
    // The first call has set the timer.
    if (pool.waiting.length > 1) return

    this.#options.setTimer(this.#options.waitMs, () => {
      const waiting = pool.waiting
      pool.waiting = []
      for (const each of waiting) {
        if (each.replied) continue
        each.startWaitMs = this.#options.now() - each.arrivedAt
        if (!each.done) this.locate(each, true)
      }
    })
  }

  /** Runs `start` if no node is running or starting the version. */
  ifCold(pool: Pool, start: () => void): void {
    this.#request(pool, true, (response) => {
      if (response === "granted" && pool.isIdle) start()
      this.#releaseUnused(pool, response)
    })
  }

  /** Call it for each forwarded call. Canaries come and go, so an upgrade refreshes rarely used routes too. */
  onForward({ info, pool }: Call, now: number): void {
    const isInUse = RouteCache.recordUse(this.#options.routes, pool.manifest.version)
    if (isInUse || info.canaries !== undefined) this.refresh(pool, now)
  }

  /** Refreshes a stale route in the background. */
  refresh(pool: Pool, now: number): void {
    const { version } = pool.manifest
    if (RouteCache.isStale(this.#options.routes, version, now) && pool.locating === undefined) this.#refresh(pool)
  }

  /** Searches in the background for peers that run a busy or starting version, if the route cache lists none. */
  discover(pool: Pool, now: number): void {
    const { routes } = this.#options
    if (now - pool.discoveredAt < routes.freshMs) return
    if (RouteCache.nodes(routes, pool.manifest.version).length === 0) this.#refresh(pool)
  }

  #refresh(pool: Pool): void {
    this.#request(pool, false, (response) => this.#releaseUnused(pool, response))
  }

  /** Any lookup may be granted the start lease, even one that did not want it. Other nodes wait while it is held. */
  #releaseUnused(pool: Pool, response: Link.Lease): void {
    if (response === "granted" && pool.isIdle) this.#options.link.notify("leaseEnd", pool.manifest.version)
  }

  #request(pool: Pool, lease: boolean, done: (lease: Link.Lease) => void): void {
    const { link, locateMs, metrics, routes, self } = this.#options
    const { version } = pool.manifest
    pool.discoveredAt = this.#options.now()
    metrics.lookups++

    link.request("locate", version, { timeoutMs: locateMs }, (response) => {
      const now = this.#options.now()
      if (response === undefined) {
        metrics.lookupsTimedOut++
        // Calls must not depend on the control plane, so a timeout risks a second start instead of failing them.
        return done("granted")
      }

      pool.isLeased = response.lease === "wait"
      const nodes = response.nodes.filter((node) => node.id !== self)
      // An empty result may just mean that no replica responded, so keep the cached routes. A stale route is removed
      // when its node refuses a call.
      if (lease || nodes.length > 0) RouteCache.set(routes, version, nodes, now)
      done(response.lease)
    })
  }
}
