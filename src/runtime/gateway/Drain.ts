/** Shuts a gateway down gracefully.
 *
 * A node whose calls can go elsewhere tells its peers to stop forwarding, and serves clients a little longer, with
 * `Connection: close`, so that load balancers notice. It then closes its listeners, finishes its calls and `waitUntil`
 * tasks, and stops its instances.
 *
 * Some calls have nowhere else to go: those on a socket that stays open for the next process, and those to the node's
 * volumes. Such a node first winds down: it keeps serving while its slow work ends, and stops at a `QuietMoment`.
 *
 * Invariants: F3 (no accepted call is lost), M5 (every wait is bounded). */
import * as Lifecycle from "../../contract/Lifecycle.ts"
import * as Clock from "../../os/Clock.ts"
import type { Call } from "./dispatch/Call.ts"
import type { Dispatcher } from "./dispatch/Dispatcher.ts"
import type { PeerListener } from "./forward/PeerListener.ts"
import type { PeerPool } from "./forward/PeerPool.ts"
import type { ConnectionLimit } from "./http/ConnectionLimit.ts"
import { advertisedKeepAliveMs } from "./http/HttpServer.ts"
import type { Listeners } from "./http/Listeners.ts"
import * as InstanceStop from "./instances/InstanceStop.ts"
import type { Log } from "./Log.ts"
import { PendingWork } from "./PendingWork.ts"
import * as QuietMoment from "./QuietMoment.ts"

/** How long to wait for peers to confirm that they have stopped forwarding. */
export const announceMs = 2000
/** Grace periods for idle connections, while winding down and after another process has taken over the socket. Both are
 * longer than the advertised keep-alive timeout, so clients stop reusing a connection before it is closed. */
const windDownIdleMs = advertisedKeepAliveMs + QuietMoment.requestMs
const handoverIdleMs = 2 * advertisedKeepAliveMs
/** How long to wait for instances to exit before going on. The node would wait for their exit anyway. */
const exitMs = Lifecycle.maxGraceMs + 5000
/** How long clients have to read their responses after the last call ends. */
export const responsesMs = 30_000
/** How long to look for a quiet moment if the socket stays open, and if only the calls to volumes depend on it. */
export const searchMs = 60_000
const volumeSearchMs = 5000
/** An app that has had no call for this long is unlikely to get one while it stops. */
const unusedMs = 5000
/** How long a busy gateway may take to accept the connections that are waiting. */
const acceptMs = 20_000
const pollMs = 20
const maxNamed = 10

export interface Parts extends Clock.Clock {
  readonly listeners: Listeners
  readonly dispatcher: Dispatcher
  readonly peers: PeerPool
  readonly listener: PeerListener
  readonly connectionLimit: ConnectionLimit
  readonly log: Log
}

export interface Plan {
  readonly lingerMs: number
  /** Whether the process restarts in place, and keeps its sockets open. */
  readonly isRestart: boolean
}

/** When the node should leave the cluster. Peers send calls to its volumes only while it is a member. */
export type Departure = "before-drain" | "after-drain"

export class Drain {
  readonly #parts: Parts
  readonly #work: PendingWork
  /** Set once the node has wound down. */
  #search: { readonly since: number; readonly departure: Departure } | undefined
  /** A subscription that opens after this time gets no drain time, or its client could reconnect forever. */
  #lateAt = Infinity
  #idleMs = windDownIdleMs

  constructor(parts: Parts) {
    this.#parts = parts
    this.#work = new PendingWork(parts)
  }

  /** Keeps serving until the slow work has ended. Returns at once if the node's calls can go elsewhere. */
  async windDown({ isRestart, lingerMs }: Plan): Promise<Departure> {
    const { dispatcher, listeners, now } = this.#parts
    const hasVolumes = dispatcher.local.volumes.hasAny && !dispatcher.moves.hasTwin
    listeners.isShared ||= isRestart
    if (listeners.isYielded || !(listeners.isShared || hasVolumes)) return "before-drain"
    dispatcher.draining = true
    dispatcher.closingUntil = this.#lateAt = now()
    this.#work.watch()
    await this.#linger(lingerMs)
    // Clients cannot reconnect to a socket that closes, so all of their streams get the drain time.
    if (!listeners.isShared) dispatcher.closingUntil = this.#lateAt = now()
    this.#logPending()
    if (!listeners.isShared) await this.#closeListeners(lingerMs)
    await this.#finishClosing()
    const since = now()
    this.#search = { since, departure: hasVolumes ? "after-drain" : "before-drain" }
    if (!await this.#awaitQuiet(since) && listeners.isShared) {
      // A single long call or transfer may be in the way.
      dispatcher.closingUntil = now()
      this.#logPending()
      await this.#finishClosing(() => QuietMoment.isQuiet(this.#work.describe(undefined), searchMs))
      this.#search = { ...this.#search, since: now() }
    }
    return this.#search.departure
  }

  /** Stops accepting calls, finishes the accepted ones, and stops the instances. */
  async run(lingerMs: number): Promise<void> {
    const { dispatcher, listeners, now } = this.#parts
    dispatcher.draining = true
    if (this.#search === undefined) {
      dispatcher.closingUntil = Infinity
      this.#work.watch()
      await this.#announce()
      await this.#linger(lingerMs)
      this.#logPending()
      await this.#closeListeners(lingerMs)
    } else {
      const searchedMs = now() - this.#search.since
      if (this.#search.departure === "before-drain") await this.#announce()
      await this.#stopEarly()
      if (!await this.#awaitQuiet(now() - Math.min(searchedMs, searchMs / 2))) this.#logBusy()
      listeners.stop()
      dispatcher.closingUntil = Infinity
      this.#idleMs = Math.min(this.#idleMs, QuietMoment.requestMs)
      await this.#announce()
    }
    await this.#finishClosing()
    // A timer may call the node for as long as its instance runs, so later calls are not awaited.
    const endedAt = now()
    await this.#until(() =>
      this.#work.listCalls().every((call) => call.arrivedAt > endedAt || this.#work.isSubscription(call))
    )
    await this.#awaitExits([])
    await this.#stopInstances()
  }

  /** Closing the executor terminates the instances by process, which is faster than stopping each one. */
  async #stopInstances(): Promise<void> {
    const { dispatcher: { local }, log } = this.#parts
    const onWait = (names: ReadonlyArray<string>): void => {
      const fields = { functions: names.slice(0, maxNamed).join(", ") }
      log({ level: "info", message: "draining; waiting for waitUntil tasks to finish", fields })
    }
    await InstanceStop.finish(local, local.running, { reason: "the node is stopping", awaited: "tasks", onWait })
    await local.executor.close()
  }

  async #announce(): Promise<void> {
    const { dispatcher, peers } = this.#parts
    if (dispatcher.hasLeft) return
    dispatcher.hasLeft = true
    dispatcher.checkPinned()
    await peers.announceLeave(announceMs)
  }

  /** Keeps serving for `lingerMs`. If another process has taken over the socket, stops as soon as the last client
   * disconnects. */
  async #linger(lingerMs: number): Promise<void> {
    const { connectionLimit, listeners, now } = this.#parts
    // This closes no connections. It only starts measuring how long each has been idle.
    connectionLimit.closeIdle(Infinity)
    if (!listeners.isYielded) return lingerMs > 0 ? Clock.sleep(this.#parts, lingerMs) : undefined
    const until = now() + lingerMs
    await this.#until(() => this.#work.listClients().length === 0 || now() >= until)
  }

  async #closeListeners(lingerMs: number): Promise<void> {
    const { dispatcher, listeners, now } = this.#parts
    if (!listeners.isShared) {
      // The kernel resets the connections that a closing socket has not accepted.
      await dispatcher.admission.awaitEmptyQueues(acceptMs)
      this.#lateAt = Math.min(this.#lateAt, now())
    }
    listeners.stop()
    const sharedMs = listeners.isYielded ? handoverIdleMs : QuietMoment.requestMs
    this.#idleMs = listeners.isShared ? sharedMs : Math.min(lingerMs, QuietMoment.requestMs)
  }

  #isLate(call: Call): boolean {
    return call.arrivedAt > this.#lateAt && this.#work.isSubscription(call)
  }

  /** An app may take long to exit, so those that no visitor needs here stop while the listeners are still open. */
  async #stopEarly(): Promise<void> {
    const { dispatcher, now } = this.#parts
    const apps = [...dispatcher.pools.values()].filter(({ isApp }) => isApp)
    const exits = apps.flatMap((pool) => {
      const isCovered = !pool.isSticky && pool.queue.size === 0 && pool.balancer.pickHealthy([]) !== undefined
      // `Moves.vacate` stops a single instance once it belongs on another node, and then starts it there.
      const isUnused = now() - pool.usedAt >= unusedMs && pool.manifest.options?.singleInstance !== true
      return pool.slots.filter((slot) => slot.connections === 0)
        .filter((slot) => isCovered || (isUnused && slot.inflight === 0))
        .map((slot) => pool.retire(slot, "the node is stopping"))
    })
    await this.#awaitExits(exits)
  }

  async #awaitExits(exits: ReadonlyArray<Promise<void>>): Promise<void> {
    const { dispatcher } = this.#parts
    dispatcher.checkPinned()
    dispatcher.sweep(0)
    const exited = Promise.all([...exits, dispatcher.moves.awaitVacated()])
    await Promise.race([exited, Clock.sleep(this.#parts, exitMs, { ref: false })])
  }

  /** Waits for the requests that arrived until `closingUntil`, and for their clients to read the responses, unless
   * `isNeedless` first. */
  async #finishClosing(isNeedless = (): boolean => false): Promise<void> {
    const { dispatcher, listener, now } = this.#parts
    const isFinal = dispatcher.closingUntil === Infinity
    const awaited = new Set<unknown>(this.#work.listClients())
    const listAwaited = () => this.#work.listClients().filter((client) => isFinal || awaited.has(client))
    let until = now() + responsesMs
    await this.#until(() => {
      this.#work.closeIdle(this.#idleMs)
      for (const call of isFinal ? this.#work.listCalls() : []) {
        if (this.#isLate(call)) dispatcher.fail(call, "draining", { begun: true })
      }
      let isBusy = false
      for (const { arrivedAt, client } of this.#work.listRequests()) {
        if (arrivedAt > dispatcher.closingUntil) awaited.delete(client)
        else isBusy ||= client?.isLocal !== true
      }
      if (isBusy) until = now() + responsesMs
      const hasEnded = !isBusy && listAwaited().length === 0 && (!isFinal || listener.inflight === 0)
      return hasEnded || now() > until || isNeedless()
    })
    for (const client of now() > until ? listAwaited() : []) client.close()
  }

  /** Resolves to false if the search that began at `since` has run out of time. */
  async #awaitQuiet(since: number): Promise<boolean> {
    const { listeners, now } = this.#parts
    let ended: Call | undefined
    while (true) {
      this.#work.closeIdle(this.#idleMs)
      if (QuietMoment.isQuiet(this.#work.describe(ended), now() - since)) return true
      if (now() - since >= (listeners.isShared ? searchMs : volumeSearchMs)) return false
      ended = await this.#work.awaitSlowCall(pollMs)
    }
  }

  async #until(holds: () => boolean): Promise<void> {
    while (!holds()) await Clock.sleep(this.#parts, pollMs)
  }

  #nameFunctions(): string {
    return [...new Set(this.#work.listRequests().map(({ name }) => name))].slice(0, maxNamed).join(", ")
  }

  #logPending(): void {
    const { dispatcher: { calls, connections }, log, now } = this.#parts
    const functions = this.#nameFunctions()
    let last = now()
    calls.forEach(({ deadline }) => {
      last = Math.max(last, deadline)
    })
    if (calls.size > 0) {
      const fields = { calls: calls.size, withinSeconds: Math.ceil((last - now()) / 1000), functions }
      log({ level: "info", message: "draining; waiting for in-flight calls to finish", fields })
    }
    if (connections.size > 0) {
      const fields = { connections: connections.size, functions }
      log({ level: "info", message: "draining; waiting for open connections to close", fields })
    }
  }

  #logBusy(): void {
    const fields = { functions: this.#nameFunctions() }
    this.#parts.log({ level: "warn", message: "slow calls keep overlapping; new calls wait until they finish", fields })
  }
}
