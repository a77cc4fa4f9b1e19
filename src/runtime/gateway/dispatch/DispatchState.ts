/** The state machine that decides where a call runs. `Dispatcher` carries out its actions. PURE.
 *
 * A call runs on a warm local instance unless a peer is clearly less loaded. If no local instance can take the call, it
 * goes to a peer from the route cache. If the cache has no usable peer, a lookup decides whether to forward the call,
 * start the version locally, or wait for another node to start it. A node without room offers the start to peers that
 * have some, and evicts an instance only if they all refuse. If it cannot evict one, it asks a peer to do so.
 * While the first local instance is starting, calls go to a warm peer as soon as there is one. A forwarded call gets there
 * by way of the node that sent it.
 * After a failed start, here or on a peer, the call fails only if no other node has a running instance.
 * A forwarded call is never forwarded again, so exceeding the hop limit indicates a bug.
 *
 * A call is retried only if its body can be replayed. It must also be idempotent, or be known not to have started.
 *
 * Invariants: F1 (every event produces an action, and each call has a limited number of forwarding attempts and
 * lookups). */
import type * as Link from "../../../contract/protocol/Link.ts"
import type * as CallError from "./CallError.ts"

export const maxHops = 2
/** Maximum nesting depth when functions call other functions. */
export const maxDepth = 16
/** Maximum forwarding attempts per call. */
export const maxForwards = 4
/** Maximum attempts on canary nodes before a call falls back to the baseline. */
export const maxCanaryAttempts = 2
/** Maximum lookups per call. While another node is starting the version, lookups do not count toward this limit and can
 * repeat until the call times out. */
export const maxLookups = 3
/** Maximum retries per call after losing an instance. */
export const maxLosses = 2
/** Request bodies up to this size are buffered for retries. */
export const replayBytes = 64 * 1024

/** The local capacity for a version.
 * - `ready`: an instance can take the call now.
 * - `starting`: an instance will be able to take it shortly.
 * - `grow`: all instances are busy, but another may be started.
 * - `full`: all instances are busy, and the node may not start another.
 * - `overloaded`: the queue time has stayed above its target, so new calls are shed.
 * - `stuck`: the instance limit has been reached, and the instances with spare concurrency are blocked.
 * - `none`: there is no instance.
 * - `failing`: the version recently failed to start.
 * - `unable`: the node cannot start any function right now. */
export type Local = "ready" | "starting" | "grow" | "full" | "overloaded" | "stuck" | "none" | "failing" | "unable"

export interface DispatchState {
  /** True if the call came directly from a client rather than from a peer. */
  readonly entry: boolean
  readonly idempotent: boolean
  /** True if the node that forwarded the call allows this node to start an instance for it. */
  readonly starts: boolean
  /** True if the call should go to a canary node, unless it would wait for a start there and not elsewhere. */
  readonly wantsCanary: boolean
  /** True if it should go there even then. */
  readonly needsCanary: boolean
  /** True while the call is on its way to a canary node. */
  triesCanary: boolean
  /** Number of attempts on canary nodes. */
  canaryAttempts: number
  /** Nodes to skip on the next attempt. */
  readonly tried: Array<string>
  forwards: number
  lookups: number
  /** Number of times the call's instance was lost. */
  losses: number
  /** True if the last peer that was tried had no warm instance. */
  missed: boolean
  /** True if the last lookup showed that another node is starting the version. */
  awaiting: boolean
  /** True once a peer has been asked to start the version because this node cannot. */
  delegated: boolean
  /** True while the call is on its way to a peer that may start the version only if it has room. */
  isOverflow: boolean
  /** True if the call has been offloaded to a less loaded peer. */
  offloaded: boolean
  /** True once any peer has refused the call. */
  refused: boolean
  /** `failed`: a start has failed, so only a running instance can take the call. `searched`: and the call has looked
   * for one since. */
  start: "possible" | "failed" | "searched"
}

export const make = (options: {
  readonly entry: boolean
  readonly method: string
  readonly starts?: boolean | undefined
  readonly wantsCanary?: boolean | undefined
  readonly canaries?: { readonly isExclusive: boolean } | undefined
}): DispatchState => ({
  entry: options.entry,
  idempotent: isIdempotent(options.method),
  starts: options.starts === true,
  wantsCanary: options.wantsCanary === true,
  needsCanary: options.canaries?.isExclusive === true,
  triesCanary: false,
  canaryAttempts: 0,
  tried: [],
  forwards: 0,
  lookups: 0,
  losses: 0,
  missed: false,
  awaiting: false,
  delegated: false,
  isOverflow: false,
  offloaded: false,
  refused: false,
  start: "possible"
})

export const isIdempotent = (method: string): boolean =>
  method === "GET" || method === "HEAD" || method === "PUT" || method === "DELETE" || method === "OPTIONS"
  || method === "TRACE"

/** The state machine's view of local capacity and peers. */
export interface RoutingView {
  readonly local: () => Local
  /** Whether a call may wait in the local queue when no node can run it immediately. */
  readonly canQueue?: () => boolean
  /** Picks a peer that would complete the call sooner than the local instances. */
  readonly offload?: () => Link.NodeRef | undefined
  /** Picks a responsive peer with a running instance, unless this node has one too. */
  readonly bypass?: (tried: ReadonlyArray<string>) => Link.NodeRef | undefined
  /** Picks a peer that is known to have a running instance. */
  readonly pick: (tried: ReadonlyArray<string>) => Link.NodeRef | undefined
  /** Picks any available peer, warm or not. */
  readonly pickAny: (tried: ReadonlyArray<string>) => Link.NodeRef | undefined
  /** Picks a peer that may have room for an instance, unless this node has room itself. */
  readonly overflow?: (tried: ReadonlyArray<string>) => Link.NodeRef | undefined
  /** Picks a canary node that is known to have a running instance. */
  readonly warmCanary: (tried: ReadonlyArray<string>) => Link.NodeRef | undefined
  /** Picks the canary node that should start an instance. */
  readonly coldCanary: (tried: ReadonlyArray<string>) => Link.NodeRef | undefined
}

export type Refusal = "busy" | "not-warm" | "draining" | "failing"

export type Action =
  /** Run the call on a local instance now. */
  | { readonly _tag: "Run" }
  /** Queue the call locally, starting another instance if needed. */
  | { readonly _tag: "Join" }
  /** Start the version locally and queue the call. This normally requires a start lease, unless peers have repeatedly
   * refused the call. */
  | { readonly _tag: "Start" }
  /** Look up warm nodes. `lease` is set if this node would start the version. A lease that goes unused is released. */
  | { readonly _tag: "Locate"; readonly lease: boolean }
  /** Repeat the lookup shortly, because another node is starting the version. */
  | { readonly _tag: "Wait" }
  /** Send the call to a peer. `starts` allows a cold start there. */
  | { readonly _tag: "Forward"; readonly node: Link.NodeRef; readonly starts: boolean }
  /** Refuse the call, so that the node that forwarded it can retry elsewhere. */
  | { readonly _tag: "Refuse"; readonly refusal: Refusal }
  | { readonly _tag: "Fail"; readonly reason: CallError.Reason }

export type Event =
  | { readonly _tag: "Begin"; readonly draining: boolean }
  | { readonly _tag: "Located"; readonly lease: Link.Lease }
  | { readonly _tag: "Refused"; readonly node: string; readonly refusal: Refusal; readonly replayable: boolean }
  /** The peer connection failed. `sent` is true if the peer may have received the call. */
  | { readonly _tag: "PeerLost"; readonly node: string; readonly sent: boolean; readonly replayable: boolean }
  /** The call's instance was blocked or killed before it responded. */
  | { readonly _tag: "InstanceLost"; readonly replayable: boolean }
  /** The node had no capacity to start an instance for the queued call. */
  | { readonly _tag: "NoRoom"; readonly replayable: boolean }
  /** The instance that the queued call was waiting for failed to start. */
  | { readonly _tag: "StartFailed" }

const run: Action = { _tag: "Run" }
const join: Action = { _tag: "Join" }
const start: Action = { _tag: "Start" }
const wait: Action = { _tag: "Wait" }
const locateToStart: Action = { _tag: "Locate", lease: true }
const locateToForward: Action = { _tag: "Locate", lease: false }
const fail = (reason: CallError.Reason): Action => ({ _tag: "Fail", reason })
const refuse = (refusal: Refusal): Action => ({ _tag: "Refuse", refusal })
const refusals = {
  busy: refuse("busy"),
  "not-warm": refuse("not-warm"),
  draining: refuse("draining"),
  failing: refuse("failing")
}

export const begin = (draining: boolean): Event => draining ? beginDraining : beginServing
const beginDraining: Event = { _tag: "Begin", draining: true }
const beginServing: Event = { _tag: "Begin", draining: false }

/** Returns `loop` if a call exceeds the hop or depth limit, or has already visited this node. */
export const detectLoop = (call: {
  readonly self: string
  readonly hops: number
  readonly depth: number
  readonly path: ReadonlyArray<string>
}): CallError.Reason | undefined =>
  call.hops > maxHops || call.depth > maxDepth || call.path.includes(call.self) ? "loop" : undefined

export const step = (self: DispatchState, event: Event, routing: RoutingView): Action => {
  // These flags describe one attempt, which any event ends.
  const { isOverflow: wasOverflow, triesCanary: triedCanary } = self
  self.isOverflow = false
  self.triesCanary = false

  switch (event._tag) {
    case "Begin":
      return self.entry ? place(self, routing) : acceptFromPeer(self, routing.local(), event.draining)
    case "Located":
      return onLocated(self, event.lease, routing)
    case "Refused":
      // A canary's refusal says nothing about the other nodes, so the call is routed as if it were new.
      if (triedCanary && event.replayable) {
        self.tried.push(event.node)
        return place(self, routing)
      }
      // The peer only lacked room. It is not marked as tried, because it may still be asked to evict an instance.
      if (wasOverflow && event.replayable && event.refusal !== "failing") return place(self, routing)
      return onRefused(self, event, routing)
    case "PeerLost":
      self.tried.push(event.node)
      return mayResend(self, event) ? place(self, routing) : fail("peer-lost")
    case "InstanceLost":
      if (!event.replayable) return fail("crashed")
      self.losses++
      if (self.losses > maxLosses) return fail("crashed")
      return self.entry ? place(self, routing) : acceptFromPeer(self, routing.local(), false)
    case "NoRoom":
      if (!self.entry) return refusals.busy
      return event.replayable ? delegate(self, routing) : fail("no-capacity")
    case "StartFailed":
      return self.entry ? findWarm(self, routing) : fail("start-failed")
  }
}

/** A peer that may have received a call may also have run it, so only an idempotent call can then be sent again. */
const mayResend = (self: DispatchState, { replayable, sent }: Event & { readonly _tag: "PeerLost" }): boolean =>
  replayable && (!sent || self.idempotent)

/** Decides whether an event fails a sticky call, which cannot move to another node. Returns the error reason, or
 * undefined if the call can be retried. */
export const findStickyFailure = (self: DispatchState, event: Event): CallError.Reason | undefined => {
  switch (event._tag) {
    case "Refused":
      if (event.refusal === "failing") return "start-failed"
      return event.replayable ? undefined : "no-capacity"
    case "PeerLost":
      return mayResend(self, event) ? undefined : "peer-lost"
    case "InstanceLost":
      if (!event.replayable) return "crashed"
      self.losses++
      return self.losses > maxLosses ? "crashed" : undefined
    case "NoRoom":
      return "no-capacity"
    case "StartFailed":
      return "start-failed"
    default:
      return undefined
  }
}

/** Runs, queues or refuses a call forwarded by a peer. */
const acceptFromPeer = (self: DispatchState, local: Local, draining: boolean): Action => {
  switch (local) {
    case "ready":
      return draining ? refusals.draining : run
    case "starting":
    case "grow":
      return draining ? refusals.draining : join
    case "overloaded":
    case "full":
    case "stuck":
      return draining ? refusals.draining : refusals.busy
    case "failing":
      return refusals.failing
    case "none":
      // The peer's route is stale, and this refusal removes it.
      if (!self.starts) return refusals["not-warm"]
      return draining ? refusals.draining : join
    case "unable":
      return self.starts ? refusals.busy : refusals["not-warm"]
  }
}

/** Forwards to a canary node, or returns undefined to fall back to normal routing. `isCold` means that the version runs
 * nowhere, so that a canary with room may as well start it. */
const forwardToCanary = (self: DispatchState, routing: RoutingView, isCold = false): Action | undefined => {
  if (!self.wantsCanary || self.canaryAttempts >= maxCanaryAttempts) return undefined

  const starts = isCold || self.needsCanary
  const node = routing.warmCanary(self.tried) ?? (starts ? routing.coldCanary(self.tried) : undefined)
  if (node === undefined) return undefined

  self.canaryAttempts++
  self.triesCanary = true
  self.isOverflow = isCold && !self.needsCanary
  return { _tag: "Forward", node, starts }
}

/** Only a call's first placement may be an offload, so that it does not bounce between loaded nodes. */
export const mayOffload = (self: DispatchState): boolean => self.entry && self.forwards === 0 && self.losses === 0

/** Sends a call that could have run locally to a less loaded peer. */
export const offload = (self: DispatchState, node: Link.NodeRef): Action & { readonly _tag: "Forward" } => {
  self.forwards++
  self.offloaded = true
  return { _tag: "Forward", node, starts: false }
}

/** Sends a call to a warm peer instead of letting it wait for a cold start. Returns undefined if it has to wait. */
export const bypass = (
  self: DispatchState,
  routing: RoutingView,
  tried: ReadonlyArray<string>
): Action & { readonly _tag: "Forward" } | undefined => {
  const mayBypass = self.entry && !self.refused && self.forwards < maxForwards
  const node = mayBypass ? routing.bypass?.(tried) : undefined
  return node === undefined ? undefined : offload(self, node)
}

/** Whether a peer's call that is waiting for a cold start should go back, because a warm instance can take it. */
export const returns = (self: DispatchState, routing: RoutingView): boolean =>
  !self.entry && !self.starts && routing.bypass?.([]) !== undefined

/** Routes a client's call, preferring a local instance to a warm peer. */
const place = (self: DispatchState, routing: RoutingView): Action => {
  const canary = forwardToCanary(self, routing)
  if (canary !== undefined) return canary

  const peer = mayOffload(self) ? routing.offload?.() : undefined
  if (peer !== undefined) return offload(self, peer)

  const local = routing.local()
  if (cannotStart(self, local)) return findWarm(self, routing)
  const here = runHere(local)
  // The queue may be waiting for a cold start, which a warm peer would beat.
  if (here === join) return bypass(self, routing, self.tried) ?? join
  if (here !== undefined) return here

  const there = forward(self, routing)
  if (there !== undefined) return there

  if (self.lookups >= maxLookups) return fallBack(self, local, routing)
  self.lookups++
  // A lease makes other nodes wait, so only a node that could start the version asks for one.
  const wouldStart = local !== "full" && local !== "stuck" && local !== "unable"
  return wouldStart ? locateToStart : locateToForward
}

/** Whether the call would need a start, although one has just failed here or on a peer. */
const cannotStart = ({ start }: DispatchState, local: Local): boolean =>
  local === "failing" || (start !== "possible" && (local === "none" || local === "unable"))

/** Forwards a call whose version does not start. An instance that is already running may still work. */
const findWarm = (self: DispatchState, routing: RoutingView): Action => {
  if (self.start === "possible") self.start = "failed"
  const there = forward(self, routing)
  if (there !== undefined) return there

  // The route cache may not know every running instance, so look once before failing.
  if (self.start === "searched" || self.lookups >= maxLookups) return fail("start-failed")
  self.start = "searched"
  self.lookups++
  return locateToForward
}

/** Offers a cold start to a peer, so that this node need not evict an instance. Each offer follows a lookup, so
 * `maxLookups` limits them. */
const overflow = (self: DispatchState, routing: RoutingView): Action | undefined => {
  const node = routing.overflow?.(self.tried)
  self.isOverflow = node !== undefined
  return node && { _tag: "Forward", node, starts: true }
}

/** Asks a peer to start the version and run the call. */
const delegate = (self: DispatchState, routing: RoutingView): Action => {
  const node = self.forwards < maxForwards ? routing.pickAny(self.tried) : undefined
  if (node === undefined) return fail("no-capacity")

  self.forwards++
  self.delegated = true
  return { _tag: "Forward", node, starts: true }
}

/** The fallback when no warm peer can take the call. */
const fallBack = (self: DispatchState, local: Local, routing: RoutingView): Action => {
  switch (local) {
    case "full":
      return routing.canQueue?.() === true ? join : fail("concurrency")
    case "stuck":
      // A blocked instance either recovers or is killed and replaced.
      return join
    case "unable":
      return delegate(self, routing)
    default:
      return start
  }
}

/** Returns undefined if the call should look for a peer. */
const runHere = (local: Local): Action | undefined => {
  switch (local) {
    case "ready":
      return run
    case "starting":
    case "grow":
      return join
    case "overloaded":
      return fail("concurrency")
    default:
      return undefined
  }
}

/** Sends the call to a peer that the route cache lists as warm, if there is one. */
const forward = (self: DispatchState, routing: RoutingView): Action | undefined => {
  if (self.forwards >= maxForwards) return undefined
  const node = routing.pick(self.tried)
  if (node === undefined) return undefined

  self.forwards++
  self.missed = false
  return { _tag: "Forward", node, starts: false }
}

const onLocated = (self: DispatchState, lease: Link.Lease, routing: RoutingView): Action => {
  // The local capacity may have changed during the lookup.
  const local = routing.local()
  if (cannotStart(self, local)) return findWarm(self, routing)
  const here = runHere(local)
  if (here !== undefined) return here

  // This node may start the version, but a canary or a peer with room may be the better place.
  if (lease === "granted" && local === "none") {
    return forwardToCanary(self, routing, true) ?? overflow(self, routing) ?? start
  }

  // A start may take longer than `maxLookups` lookups, and giving up would start the version twice.
  self.awaiting = lease === "wait"
  if (self.awaiting) self.lookups = Math.max(0, self.lookups - 1)
  // The lease holder may not know yet that it has the lease, so wait before forwarding to it again.
  if (lease === "wait" && self.missed) {
    self.missed = false
    return wait
  }

  // The lookup may have found the version running on a canary.
  const canary = lease === "none" ? forwardToCanary(self, routing) : undefined
  const there = canary ?? forward(self, routing)
  if (there !== undefined) return there

  const hasNoInstance = local === "none" || local === "unable"
  return lease === "wait" && hasNoInstance ? wait : fallBack(self, local, routing)
}

const onRefused = (self: DispatchState, event: Event & { readonly _tag: "Refused" }, routing: RoutingView): Action => {
  self.refused = true
  if (!event.replayable) return fail(event.refusal === "failing" ? "start-failed" : "no-capacity")

  // After a failed start, only a running instance may take the call. An offloaded call is exempt, because this node
  // could have run it.
  if (event.refusal === "failing" && !self.offloaded && self.start === "possible") self.start = "failed"
  if (event.refusal === "failing" || self.start !== "possible") {
    self.tried.push(event.node)
    return place(self, routing)
  }

  // This node cannot start the version, so the next peer is asked to.
  if (self.delegated) {
    self.tried.push(event.node)
    return delegate(self, routing)
  }

  // The peer is not marked as tried, because it may hold the lease and be about to start the version.
  if (event.refusal === "not-warm") {
    self.missed = true
    // The lease holder has not begun to start the version yet, so this attempt does not count toward the limit.
    if (self.awaiting) self.forwards--
    return place(self, routing)
  }

  self.tried.push(event.node)
  const action = place(self, routing)
  if (action._tag !== "Locate" || event.refusal !== "busy") return action
  // All peers known to run the version are busy, so try to run the call on this node.
  return fallBack(self, routing.local(), routing)
}
