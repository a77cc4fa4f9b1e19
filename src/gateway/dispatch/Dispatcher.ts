/** Drives each call from arrival to completion. `DispatchState` picks the next action, and `LocalDispatch`,
 * `RouteLookup` or `Forwarder` carries it out. The hot path uses plain callbacks, with no promise or fiber per
 * call.
 *
 * Invariants: F1 (every call settles exactly once), M5 (at most `maxCalls` are in flight, and every sweep checks
 * their deadlines). */
import * as Executor from "../../functions/protocol/Executor.ts"
import type * as Link from "../../functions/protocol/Link.ts"
import type * as Mux from "../../functions/protocol/Mux.ts"
import { LogThrottle } from "../../membership/LogThrottle.ts"
import type { ControlLink } from "../ControlLink.ts"
import { unsentCode } from "../forward/DataSocket.ts"
import * as Hop from "../forward/Hop.ts"
import type { PeerPool } from "../forward/PeerPool.ts"
import type { GatewayMetrics } from "../metrics/GatewayMetrics.ts"
import type { Tracing } from "../metrics/Telemetry.ts"
import type { Call } from "./Call.ts"
import * as CallError from "./CallError.ts"
import * as Canaries from "./Canaries.ts"
import * as DispatchState from "./DispatchState.ts"
import { InFlightCalls } from "./InFlightCalls.ts"
import * as InstancePool from "./InstancePool.ts"
import * as RouteCache from "./RouteCache.ts"
import type { Slot } from "./Slot.ts"

export interface Options {
  readonly self: string
  readonly executor: Executor.Executor
  readonly link: ControlLink
  readonly peers: PeerPool
  readonly metrics: GatewayMetrics
  readonly now: () => number
  readonly log: InstancePool.Owner["log"]
  readonly locateMs: number
  readonly doubtMs: number
  readonly waitMs: number
  readonly leaseMs: number
  readonly bundleMs: number
  /** Runs after each new call has been dispatched. */
  readonly onBegin?: () => void
  readonly maxCalls: number
  readonly routes: RouteCache.RouteCache
  readonly tracing?: Tracing | undefined
}

/** How long to wait after a stream error for the instance's exit reason. */
const explainMs = 200

/** A longer gap between sweeps means that our own event loop stalled, so ping responses may be waiting unread. */
const lateMs = 120

export class Dispatcher implements InstancePool.Owner {
  readonly executor: Executor.Executor
  readonly now: () => number
  readonly log: InstancePool.Owner["log"]
  readonly calls = new InFlightCalls()
  readonly pools = new Map<string, InstancePool.InstancePool>()
  draining = false
  env: Readonly<Record<string, string>> = {}
  /** Set only while an upgrade sends traffic to canary nodes. */
  canaries: Canaries.Canaries | undefined
  readonly #options: Options
  readonly #complaints = new LogThrottle()
  #load: RouteCache.Load
  #sweptAt = 0
  #wasAble = false

  constructor(options: Options) {
    this.#options = options
    this.executor = options.executor
    this.now = options.now
    this.log = options.log
    this.#load = options.peers.load
  }

  get isFull(): boolean {
    return this.calls.size >= this.#options.maxCalls
  }

  get isUnable(): boolean {
    this.#wasAble ||= this.executor.isAble
    return this.#wasAble && !this.executor.isAble
  }

  pool(manifest: Link.Version): InstancePool.InstancePool {
    const known = this.pools.get(manifest.version)
    if (known !== undefined) return known
    const { peers, routes } = this.#options
    const pool = new InstancePool.InstancePool(manifest, this, {
      pick: (tried) => RouteCache.pick(routes, manifest.version, { load: this.#load, tried }),
      helper: (tried) => peers.helper(tried),
      canary: (tried) => this.#canary(manifest.version, tried)
    })
    pool.usedAt = this.now()
    this.pools.set(manifest.version, pool)
    return pool
  }

  /** Updates the traffic split between baseline and canary nodes. Pass undefined when no upgrade is in progress. */
  divide(told: Link.Canaries | undefined, members: ReadonlyArray<Link.Member>): void {
    const { peers, self } = this.#options
    const before = this.canaries
    const canaries = this.canaries = told && Canaries.make(told, { self, members })
    this.#load = canaries === undefined ? peers.load : (node) => canaries.avoids(node.id) ? -1 : peers.load(node)
    if (canaries !== undefined) canaries.owed = before?.owed ?? 0
  }

  #canary(version: string, tried: ReadonlyArray<string>): Link.Warm | undefined {
    const { canaries } = this
    if (canaries === undefined) return undefined
    const { peers, routes } = this.#options
    // Prefer a warm canary to avoid a cold start.
    const warm = RouteCache.pick(routes, version, {
      load: (node) => canaries.nodes.has(node.id) ? peers.load(node) : -1,
      tried
    })
    if (warm !== undefined) return warm
    const load = (id: string): number => {
      const node = peers.find(id)
      return node === undefined ? -1 : peers.load(node)
    }
    const id = Canaries.pick(canaries, version, { load, tried })
    return id === undefined ? undefined : peers.find(id)
  }

  /** Whether any call or instance has a pending timeout. */
  get isBusy(): boolean {
    if (this.calls.size > 0) return true
    for (const pool of this.pools.values()) if (pool.isBusy) return true
    return false
  }

  begin(call: Call): void {
    this.calls.add(call)
    this.#options.tracing?.arrived(call)
    this.#step(call, DispatchState.begin(this.draining))
    // Runs last so that it adds no latency to the call.
    this.#options.onBegin?.()
  }

  /** Finishes a call and records its metrics. */
  settle(call: Call, outcome: string): void {
    if (call.done) return
    call.done = true
    this.calls.remove(call)
    this.#options.tracing?.ended(call, outcome)
    const now = this.now()
    this.#leave(call, now)
    const { metrics } = this.#options
    const ms = now - call.arrivedAt
    metrics.call(outcome, call.start, ms / 1000)
    const { canaries, counted, entry } = call.asked
    if (!entry) return
    const isError = (call.status ?? 0) >= 500 || (outcome !== "ok" && outcome !== "aborted")
    metrics.functions.count(call.pool.manifest.name, ms, isError)
    if (counted !== undefined) metrics.functions.count(counted, ms, isError)
    const side = call.isOnCanary ? canaries?.next : canaries?.former
    if (side !== undefined) metrics.functions.count(side, ms, isError)
  }

  #again(call: Call, event: DispatchState.Event, isFault: boolean): void {
    const { arrivedAt, asked: { canaries }, isOnCanary } = call
    this.#options.metrics.retried++
    this.#leave(call)
    this.#step(call, event)
    // If the retry ended the call, `settle` has already counted it.
    if (!isFault || !isOnCanary || canaries?.next === undefined || call.done) return
    this.#options.metrics.functions.count(canaries.next, this.now() - arrivedAt, true)
  }

  fail(call: Call, reason: CallError.Reason, detail: CallError.Detail = {}): void {
    if (call.done) return
    call.upstream?.cancel()
    const idempotent = call.invocation.idempotent
    call.fail(reason, { ...detail, idempotent })
    this.settle(call, reason)
  }

  /** Cancels a call whose client or entry node has disconnected. */
  abandon(call: Call): void {
    if (call.done) return
    call.upstream?.cancel()
    // The handler may be stuck in a loop, so check the instance at the call's deadline.
    if (call.slot !== undefined) call.slot.checkAt = Math.min(call.slot.checkAt, call.deadline)
    this.settle(call, "aborted")
  }

  sweep(): void {
    const now = this.now()
    const late = now - this.#sweptAt > lateMs
    this.#sweptAt = now
    this.calls.forEach((call) => {
      if (call.deadline > now) return
      if (call.slot !== undefined) call.pool.check(call.slot)
      this.fail(call, "timeout")
    })
    for (const [version, pool] of this.pools) {
      pool.sweep(now, late)
      if (pool.isIdle && (pool.retired || now - pool.usedAt > pool.manifest.limits.idleMs)) this.pools.delete(version)
    }
  }

  /** Marks versions that have left the catalog. Their instances stop once they are idle. */
  retire(kept: Pick<ReadonlySet<string>, "has">): void {
    for (const [version, pool] of this.pools) pool.retired = !kept.has(version)
  }

  readonly makeRoom = async (): Promise<boolean> => {
    while (true) {
      let found: { readonly pool: InstancePool.InstancePool; readonly slot: Slot } | undefined
      for (const pool of this.pools.values()) {
        const slot = pool.idlest()
        if (slot !== undefined && (found === undefined || slot.idleSince < found.slot.idleSince)) found = { pool, slot }
      }
      if (found === undefined) return false
      if (await found.pool.dismiss(found.slot, "another function needs its place")) return true
    }
  }

  full({ message }: Executor.StartError): void {
    if (!this.#complaints.due("capacity", this.now())) return
    const remedy = "add a node, or let each instance take more calls (--concurrency)"
    this.log("warn", "node is at capacity; refusing new instances", { cause: message, remedy })
  }

  #step(call: Call, event: DispatchState.Event): void {
    if (call.done) return
    const { pool } = call
    const action = DispatchState.step(call.invocation, event, pool.around)
    switch (action._tag) {
      case "Run": {
        const slot = pool.place()
        call.placedAt = this.now()
        return slot === undefined ? pool.join(call) : this.run(call, slot)
      }
      case "Join":
      case "Start":
        call.placedAt = this.now()
        call.isOnCanary = call.asked.canaries?.isHere === true
        return pool.join(call)
      case "Locate":
        return this.#locate(call, action.lease)
      case "Wait":
        return this.#wait(call)
      case "Forward":
        return this.#forward(call, action.node, action.starts)
      case "Refuse":
        return this.#refuse(call, action.refusal)
      case "Fail":
        return this.fail(call, action.reason, {
          message: event._tag === "PeerLost"
            ? `the connection to ${event.node}, which had the call, was lost`
            : undefined
        })
    }
  }

  #leave(call: Call, now?: number): void {
    const { pool, slot } = call
    call.detach()
    if (pool.queue.size > 0) pool.queue.delete(call)
    if (slot === undefined) return
    call.slot = undefined
    pool.release(slot, now)
  }

  #refuse(call: Call, refusal: DispatchState.Refusal): void {
    // A forwarded call can arrive before our own lease does, so wait for the pending lookup.
    if (refusal === "not-warm" && call.pool.locating !== undefined) {
      call.pool.locating.push(call)
      return
    }
    this.#options.metrics.refused++
    call.refuse(refusal)
    this.settle(call, "refused")
  }


  run(call: Call, slot: Slot): void {
    const now = this.now()
    if (slot.isQuiet(now)) void call.pool.ask(slot, now)
    slot.inflight++
    call.slot = slot
    call.isOnCanary = call.asked.canaries?.isHere === true
    call.accept()
    call.startedAt = now
    this.#options.tracing?.runs(call)
    const { base, callId, client, depth, headers, method, origin, url } = call.asked
    const timeoutMs = Math.max(1, Math.ceil(call.deadline - now))
    const stream = slot.instance.call({
      callId,
      method,
      url,
      headers,
      timeoutMs,
      depth,
      origin,
      base,
      client,
      hasBody: call.body !== undefined
    })
    call.upstream = stream
    stream.onHead = (raw) => this.#localHead(call, raw)
    stream.onData = (chunk) => call.deliver(chunk)
    stream.onEnd = (trailer) => this.#ended(call, trailer)
    stream.onError = (code, message) => this.#localError(call, slot, { code, message })
    if (call.body === undefined) stream.end()
    else call.body.attach(stream)
  }

  /** Retries the idempotent calls that a blocked instance has not read. Other calls wait until it recovers or is
   * killed. */
  stuck(slot: Slot): void {
    this.calls.forEach((call) => {
      const { idempotent, losses } = call.invocation
      if (call.slot !== slot || call.replied || !slot.ignored(call.startedAt)) return
      if (!idempotent || !call.replayable || losses >= DispatchState.maxLosses) return
      call.upstream?.cancel()
      this.#lost(call)
    })
  }

  #lost(call: Call): void {
    this.#options.metrics.retried++
    this.#options.tracing?.ran(call, "lost")
    const { replayable } = call
    this.#leave(call)
    this.#step(call, { _tag: "InstanceLost", replayable })
  }

  #localHead(call: Call, raw: Uint8Array): void {
    if (call.done) return
    const now = this.now()
    if (call.slot !== undefined) call.pool.heard(call.slot, now)
    const told = {
      start: call.start,
      node: this.#options.self,
      queue: Math.max(0, call.startedAt - call.placedAt - call.initMs),
      init: call.initMs,
      exec: now - call.startedAt
    }
    if (call.localHead(raw, told)) call.replied = true
    else this.fail(call, "bad-reply", { message: "the function's status or headers cannot be sent" })
  }

  #ended(call: Call, trailer: Uint8Array): void {
    if (call.done) return
    if (!call.replied) return this.fail(call, "bad-reply", { message: "the answer has no head" })
    call.finish(trailer)
    this.settle(call, "ok")
  }

  #localError(call: Call, slot: Slot, error: { readonly code: string; readonly message: string }): void {
    if (call.done) return
    if (error.code === "handler-error") {
      const { name, version } = call.pool.manifest
      const { callId } = call.asked
      this.log("error", Executor.logged.failure, { function: name, version, callId, cause: error.message })
      return this.fail(call, "handler-error")
    }
    if (error.code === "head-too-large") return this.fail(call, "bad-reply")
    if (error.code === "capacity") return this.fail(call, "no-capacity")
    const unread = slot.killed && slot.ignored(call.startedAt)
    if (!call.replied && (unread || (slot.killed && call.invocation.idempotent))) return this.#lost(call)
    if (CallError.isReason(error.code)) return this.fail(call, error.code)
    if (slot.ended !== undefined) return this.#crashed(call, slot.ended)
    const timer = setTimeout(() => this.fail(call, "crashed"), explainMs)
    void slot.instance.exited.then((reason) => {
      clearTimeout(timer)
      this.#crashed(call, reason)
    })
  }

  #crashed(call: Call, reason: Executor.ExitReason): void {
    this.fail(call, reason.kind === "stopped" ? "crashed" : reason.kind)
  }

  failed(call: Call, error: Executor.StartError): void {
    const full = error.reason === "capacity" || error.reason === "closed"
    if (full || this.isUnable) {
      const { replayable } = call
      this.#leave(call)
      return this.#step(call, { _tag: "NoRoom", replayable })
    }
    const message = `the function does not start (${error.reason}); the log of ${this.#options.self} says why`
    this.fail(call, "start-failed", { message })
  }


  async bundle(manifest: Link.Version): Promise<string> {
    const { link, bundleMs } = this.#options
    const answer = await new Promise<Link.ToGateway | undefined>((done) =>
      link.ask({ _tag: "Bundle", digest: manifest.bundle }, bundleMs, done)
    )
    if (answer?._tag === "Bundled" && answer.path !== undefined) return answer.path
    throw new TypeError(answer?._tag === "Bundled" ? answer.message : "the bundle could not be had in time")
  }

  async repair(manifest: Link.Version): Promise<boolean> {
    const { link, bundleMs } = this.#options
    const answer = await new Promise<Link.ToGateway | undefined>((done) =>
      link.ask({ _tag: "Repair", digest: manifest.bundle }, bundleMs, done)
    )
    return answer?._tag === "Repaired" && answer.repaired
  }

  post(message: Parameters<InstancePool.Owner["post"]>[0]): void {
    this.#options.link.post(message)
  }

  #locate(call: Call, lease: boolean): void {
    const { pool } = call
    if (pool.locating !== undefined) {
      pool.locating.push(call)
      return
    }
    const waiting = pool.locating = [call]
    this.#ask(pool, lease, (answer) => {
      pool.locating = undefined
      const granted = lease && answer === "granted"
      for (const each of waiting) {
        if (each.invocation.entry) this.#step(each, { _tag: "Located", lease: answer })
        else this.#step(each, DispatchState.begin(this.draining))
      }
      // No call needs the lease anymore, so release it for other nodes.
      if (granted && pool.isIdle) this.post({ _tag: "LeaseEnd", version: pool.manifest.version })
    })
  }

  #ask(pool: InstancePool.InstancePool, lease: boolean, done: (lease: Link.Lease) => void, again = false): void {
    const { doubtMs, link, locateMs, metrics, routes, self } = this.#options
    const { version } = pool.manifest
    const askedAt = this.now()
    metrics.lookups++
    link.ask({ _tag: "Locate", version, lease }, locateMs, (answer) => {
      const now = this.now()
      if (answer?._tag !== "Located") {
        metrics.lookupsTimedOut++
        // The lookup timed out. Start locally unless another node is known to hold the lease.
        return done(now < pool.leasedUntil ? "wait" : "granted")
      }
      // A slow grant usually means that the control plane reached no peer in time, as when all nodes make their first
      // lookup at once. It should be connected by now, and one retry avoids a cold start on every node.
      if (answer.lease === "granted" && lease && !again && now - askedAt >= doubtMs) {
        return this.#ask(pool, lease, done, true)
      }
      if (answer.lease === "wait") pool.leasedUntil = now + this.#options.leaseMs
      const nodes = answer.nodes.filter((node) => node.id !== self)
      // An empty result may only mean that no replica responded, so keep the cached routes. Stale ones are evicted on
      // refusal.
      if (lease || nodes.length > 0) RouteCache.set(routes, version, nodes, now)
      done(answer.lease)
    })
  }

  /** Parks a call while another node starts its version. Parked calls share the next lookup. */
  #wait(call: Call): void {
    const { pool } = call
    pool.waiting.push(call)
    if (pool.waiting.length > 1) return
    setTimeout(() => {
      const waiting = pool.waiting
      pool.waiting = []
      for (const each of waiting) if (!each.done) this.#locate(each, true)
    }, this.#options.waitMs)
  }


  #forward(call: Call, node: Link.Warm, starts: boolean): void {
    const { metrics, peers, routes, self } = this.#options
    const { pool } = call
    const { version } = pool.manifest
    const now = this.now()
    if (RouteCache.isStale(routes, version, now) && pool.locating === undefined) this.#refresh(pool)
    call.node = node.id
    call.isOnCanary = call.asked.canaries?.nodes.has(node.id) === true
    call.startedAt = call.placedAt = now
    call.offered = call.body?.large === true
    metrics.forwarded++
    this.#options.tracing?.leaves(call)
    const { base, callId, client, depth, headers, hops, method, origin, path, url } = call.asked
    const head = Hop.encodeRequest({
      callId,
      version,
      method,
      url,
      headers,
      timeoutMs: Math.max(1, Math.ceil(call.deadline - now)),
      depth,
      hops: hops + 1,
      path: [...path, self],
      large: call.offered,
      origin,
      base,
      client,
      starts: starts || undefined
    })
    peers.open(node, head, (stream) => this.#opened(call, node, stream))
  }

  #refresh(pool: InstancePool.InstancePool): void {
    const { version } = pool.manifest
    this.#ask(pool, false, (lease) => {
      if (lease === "granted" && pool.isIdle) this.post({ _tag: "LeaseEnd", version })
    })
  }

  #opened(call: Call, node: Link.Warm, stream: Mux.MuxStream | undefined): void {
    if (call.done || call.node !== node.id) {
      stream?.cancel()
      return
    }
    if (stream === undefined) return this.#peerLost(call, node, { sent: false })
    call.upstream = stream
    stream.onHead = (raw) => this.#remoteHead(call, raw)
    stream.onData = (chunk) => call.deliver(chunk)
    stream.onEnd = (trailer) => this.#ended(call, trailer)
    stream.onCancel = () => this.#peerLost(call, node, { sent: true })
    stream.onError = (code, message) => this.#remoteError(call, node, { code, message })
    if (call.body === undefined) stream.end()
    else if (call.offered) this.#offer(call, stream)
    else call.body.attach(stream)
  }

  /** Holds back a large body until the peer accepts the call. The response head then arrives at the start of the
   * data. */
  #offer(call: Call, stream: Mux.MuxStream): void {
    const reader = new Hop.PrefixReader()
    stream.onHead = () => call.body?.attach(stream)
    stream.onData = (chunk) => {
      if (call.done) return
      const read = reader.push(chunk)
      if (read === "more") return stream.consumed(chunk.length)
      if (read === "broken") return this.fail(call, "bad-reply")
      stream.consumed(chunk.length - read.rest.length)
      stream.onData = (next) => call.deliver(next)
      this.#remoteHead(call, read.head)
      if (read.rest.length > 0) call.deliver(read.rest)
    }
  }

  #remoteHead(call: Call, raw: Uint8Array): void {
    if (call.done) return
    if (call.remoteHead(raw)) call.replied = true
    else this.fail(call, "bad-reply")
  }

  #remoteError(call: Call, node: Link.Warm, error: { readonly code: string; readonly message: string }): void {
    if (call.done) return
    const verdict = Hop.readCode(error.code)
    switch (verdict._tag) {
      case "Lost":
        return this.#peerLost(call, node, { sent: error.code !== unsentCode })
      case "Failed":
        // The peer shut down during the call, which is equivalent to a lost connection.
        if (verdict.reason === "draining") return this.#peerLost(call, node, { sent: true })
        // The canary never ran the call, so it is safe to retry on another node.
        if (verdict.reason === "start-failed" && call.invocation.isAhead) return this.#refused(call, node, "failing")
        return this.fail(call, CallError.isReason(verdict.reason) ? verdict.reason : "peer-lost", {
          path: verdict.reason === "loop" ? error.message.split(" ").slice(0, 16) : undefined
        })
      case "Refused":
        return this.#refused(call, node, verdict.refusal)
    }
  }

  #refused(call: Call, node: Link.Warm, refusal: DispatchState.Refusal): void {
    if (refusal === "not-warm") RouteCache.forget(this.#options.routes, call.pool.manifest.version, node.id)
    const { replayable } = call
    this.#again(call, { _tag: "Refused", node: node.id, refusal, replayable }, refusal === "failing")
  }

  /** Retries idempotent calls that are waiting on an unresponsive peer. Other calls wait until it recovers or
   * disconnects. */
  silent(node: string): void {
    this.calls.forEach((call) => {
      if (call.node !== node || call.upstream === undefined || call.replied) return
      if (!call.invocation.idempotent || !call.replayable) return
      call.upstream.cancel()
      // An overloaded machine is unresponsive too, so this does not count against a canary. Crashes are detected
      // separately.
      this.#peerLost(call, { id: node }, { sent: true, isFault: false })
    })
  }

  #peerLost(call: Call, { id: node }: Pick<Link.Warm, "id">, { isFault, sent }: {
    readonly sent: boolean
    readonly isFault?: boolean
  }): void {
    if (call.done) return
    if (call.replied) return this.fail(call, "peer-lost")
    const { replayable } = call
    this.#again(call, { _tag: "PeerLost", node, sent, replayable }, isFault ?? sent)
  }
}
