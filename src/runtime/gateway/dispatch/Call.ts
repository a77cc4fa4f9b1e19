/** The state of one in-flight call. `HttpCall` and `PeerCall` extend it to respond to a client or a peer.
 *
 * The fields are flat for speed. They are grouped by the stage that writes them, and a retry repeats the placement and
 * the attempt.
 *
 * Invariants: F1 (`Dispatcher.settle` finishes each call exactly once). */
import type { HeaderBlock } from "../../../contract/protocol/HeaderBlock.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import type * as Mux from "../../mux/Mux.ts"
import type * as Hop from "../forward/Hop.ts"
import type { InstancePool } from "../instances/InstancePool.ts"
import type * as ScalingPolicy from "../instances/ScalingPolicy.ts"
import type { Slot } from "../instances/Slot.ts"
import type * as Body from "./Body.ts"
import type * as CallError from "./CallError.ts"
import type { Canaries } from "./Canaries.ts"
import * as DispatchState from "./DispatchState.ts"
import * as Lifetime from "./Lifetime.ts"
import type * as SessionTag from "./SessionTag.ts"

export type Pool = InstancePool<Call>

export interface CallInfo {
  readonly callId: string
  readonly method: string
  readonly url: string
  headers: HeaderBlock
  readonly depth: number
  readonly hops: number
  readonly path: ReadonlyArray<string>
  /** True if the call came directly from a client rather than from a peer. */
  readonly entry: boolean
  /** The path and query as the client sent them. Set only on the entry node. */
  readonly requestUrl?: string | undefined
  /** True if the client used one of the function's domains. Set only on the entry node. */
  readonly isDomain?: boolean | undefined
  /** See `Executor.CallHead`. */
  readonly origin?: string | undefined
  readonly base?: string | undefined
  readonly client?: string | undefined
  /** During a rollout, the statistics key of the version (baseline or canary) that the call counts toward. */
  readonly counted?: string | undefined
  /** True for a WebSocket handshake. */
  readonly upgrade?: boolean | undefined
  /** The alias or version that the client asked for. Set only on the entry node. */
  readonly ref?: string | undefined
  /** True if the gateway made the call itself, so that it counts in no statistics. */
  readonly isProbe?: boolean | undefined
  /** See `Hop.Request`. */
  readonly starts?: boolean | undefined
  /** The canary nodes at the time the call arrived. `wantsCanary` is true if the call was assigned to them. */
  readonly canaries?: Canaries | undefined
  readonly wantsCanary?: boolean | undefined
}

/** A call's run on an unresponsive peer, which continues while the call is tried elsewhere. */
export interface EarlierRun extends Pick<Call, "isOnCanary" | "offered" | "placedAt" | "startedAt" | "startWaitMs"> {
  readonly node: Link.NodeRef
  readonly stream: Mux.MuxStream
}

/** Clears a stream's callbacks so that the call can be garbage collected. */
export const clearCallbacks = (stream: Mux.MuxStream): void => {
  stream.onHead = undefined
  stream.onData = undefined
  stream.onEnd = undefined
  stream.onError = undefined
  stream.onCancel = undefined
  stream.onWritable = undefined
}

export abstract class Call implements Lifetime.View {
  // Arrival: written by the constructors, unless noted.

  readonly info: CallInfo
  /** Advanced by `DispatchState` at each event. */
  readonly dispatchState: DispatchState.DispatchState
  readonly arrivedAt: number
  /** Advanced by `Lifetime` as the call proceeds. */
  readonly lifetime: Lifetime.Lifetime
  /** `StickyRouting` changes it for a call that is waiting for a volume, when its version is replaced. */
  pool: Pool
  body: Body.Body | undefined
  /** Position in `InFlightCalls`, which writes it. */
  index = 0

  // Placement: written while the call looks for an instance.

  /** Set by `StickyRouting` if the function uses session affinity. */
  session: SessionTag.Session | undefined
  /** Set by `StickyRouting`. Returns the instance that holds the call's session. */
  findSlot: (() => Slot | undefined) | undefined
  /** When `Dispatcher` queued or ran the call, or `Forwarder` forwarded it. */
  placedAt = 0
  /** Set by `InstancePool` on the call that caused a start, or by `ranRemotely`. */
  start: Hop.Start = "warm"
  /** How long that start took. Set by `InstancePool`. */
  initMs = 0
  /** How long the call waited for an instance to start, whether or not it caused the start. `InstancePool` and
   * `RouteLookup` set it, and `ranRemotely` adds the wait on the peer. */
  startWaitMs = 0
  /** Explains the failure of a start that the call waited for. Set by `LocalDispatch`. */
  startFailure: string | undefined

  // Attempt: written by `LocalDispatch` or `Forwarder`. `Dispatcher.release` lets go of the stream, slot and peer.

  startedAt = 0
  /** The stream to the instance or the peer. */
  upstream: Mux.MuxStream | undefined
  /** `Dispatcher` sets it too, for a call that it queues. */
  isOnCanary = false
  /** The local instance that runs the call. */
  slot: Slot | undefined
  /** True if the slot counts the call among its `connections` instead of `inflight`. Set by `yieldSlot`. */
  hasYielded = false
  /** The peer that the call was forwarded to. */
  node: string | undefined
  /** The load report for that peer. Its `inflight` count includes the call, until `OpenConnections` takes it over. */
  report: ScalingPolicy.Report | undefined
  /** True if the body is withheld until the peer accepts the call. */
  offered = false
  /** Written by `Forwarder`. It has at most one run per peer, and is undefined once the response has begun. */
  earlierRuns: Set<EarlierRun> | undefined

  // Response: written from the response head onward.

  /** When the response began. Set by `Dispatcher.replied`. */
  respondedAt = 0
  /** How long the function had taken by then. Set by `LocalDispatch` or `ranRemotely`. */
  execMs = 0
  /** The first line of the function's exception, with its secrets masked. A job stores it, and no client may see it. Set by
   * `LocalDispatch`, or from a peer's word by `Forwarder` or `ranRemotely`. */
  exception: string | undefined
  /** How long the client's upload had taken by then. Set by `Dispatcher.replied`. */
  uploadMs = 0
  /** Set by `OpenConnections` while it tracks the call. A WebSocket is `reserved` from its arrival. */
  connection: "reserved" | "open" | undefined
  /** Counted by `deliver`. */
  deliveredBytes = 0
  /** The bytes that `deliver` has not acknowledged, because the destination was full. */
  #owed = 0
  /** Set once, by `Dispatcher.settle`. */
  done = false

  constructor(
    info: CallInfo,
    pool: Pool,
    times: { readonly arrivedAt: number; readonly deadline: number }
  ) {
    this.info = info
    this.pool = pool
    this.arrivedAt = times.arrivedAt
    this.lifetime = Lifetime.make(times.arrivedAt, times.deadline)
    this.dispatchState = DispatchState.make(info)
  }

  get deadline(): number {
    return Lifetime.deadlineOf(this.lifetime)
  }

  /** When a sweep next has to look at the call. Once data moves, its client's pace is watched all the time. */
  get dueAt(): number {
    return this.replied || this.body?.hasEnded === false ? 0 : this.deadline
  }

  /** True once the response head has arrived. The call can no longer be retried. */
  get replied(): boolean {
    return this.lifetime.phase !== "waiting"
  }

  get isEntry(): boolean {
    return this.info.entry
  }

  get content(): Lifetime.Content {
    return this.status === 101 ? "websocket" : "other"
  }

  /** Events in response to a POST are its result, such as the answer of a language model, and come to an end. */
  get isSubscription(): boolean {
    return this.info.method === "GET" && (this.content === "events" || this.content === "websocket")
  }

  /** The client's connection, unless the call is a job or came from a peer. */
  get client(): { readonly isLocal?: boolean } | undefined {
    return undefined
  }

  get uploadProgress(): number {
    return this.body?.received ?? 0
  }

  get awaited(): "upload" | "download" | undefined {
    if (this.#owed > 0 || this.isFlushing) return "download"

    const { body } = this
    const isReceiving = body !== undefined && !body.hasEnded && !body.isPaused
    return isReceiving && this.info.upgrade !== true ? "upload" : undefined
  }

  /** Whether the function has finished, but part of its response is still buffered. */
  get isFlushing(): boolean {
    return false
  }

  get sentBytes(): number {
    return this.deliveredBytes
  }

  /** A counter that grows while the client reads. */
  get downloadProgress(): number {
    return this.sentBytes
  }

  /** Called when the client turns out to read more slowly than the function writes. */
  bufferResponse(): void {}

  /** Stops counting the call toward its instance's concurrency limit. It still keeps the instance running. */
  yieldSlot(now: number): void {
    if (this.slot === undefined || this.hasYielded) return
    this.hasYielded = true
    this.slot.connections++
    this.pool.release(this.slot, now)
  }

  /** Frees the call's buffers once it has ended. */
  close(): void {
    this.body?.close()
  }

  /** The response status, once known. */
  get status(): number | undefined {
    return undefined
  }

  /** Whether the function reported a failure that its status does not show. */
  get hasHiddenFailure(): boolean {
    return false
  }

  get replayable(): boolean {
    return this.body === undefined || this.body.replayable
  }

  /** Disconnects the call from its stream and its peer, without canceling the stream. */
  detach(): void {
    const stream = this.upstream
    this.body?.detach()
    this.upstream = undefined
    this.node = undefined
    if (this.report !== undefined) this.report.inflight--
    this.report = undefined
    if (stream !== undefined) clearCallbacks(stream)
  }

  /** Sends the request body. The stream of a WebSocket handshake stays open for the data that follows. */
  sendBody(stream: Mux.MuxStream): void {
    if (this.body !== undefined) this.body.attach(stream)
    else if (this.info.upgrade !== true) stream.end()
  }

  /** Records how the peer that ran the call started it. */
  protected ranRemotely({ exception, exec, start, wait = 0 }: Hop.ExecutionInfo): void {
    this.start = start
    this.execMs = exec
    this.exception = exception
    this.startWaitMs += wait
  }

  /** Called when the call is assigned to a local instance. */
  accept(): void {}

  /** Writes response data. While the destination's buffer is full, acknowledgments are withheld to slow down the
   * sender. */
  deliver(chunk: Uint8Array, release?: Mux.Release): void {
    if (this.done) return
    this.deliveredBytes += chunk.length
    if (this.data(chunk, release)) this.upstream?.consumed(chunk.length)
    else this.#owed += chunk.length
  }

  /** Acknowledges outstanding response data once the destination is writable again, so that the sender resumes. */
  drained(): void {
    const owed = this.#owed
    this.#owed = 0
    if (owed > 0) this.upstream?.consumed(owed)
  }

  /** Handles an early hint. */
  hint(_raw: Uint8Array): void {}

  /** Handles a response head from a local instance. Returns false if it is invalid. */
  abstract localHead(raw: Uint8Array, execution: Hop.ExecutionInfo): boolean
  /** Handles a response head from a peer. Returns false if it is invalid. */
  abstract remoteHead(raw: Uint8Array): boolean
  /** Returns false to signal backpressure, which lasts until `drained` is called. */
  protected abstract data(chunk: Uint8Array, release?: Mux.Release): boolean
  abstract finish(trailer: Uint8Array): void
  /** Responds with a platform error, or aborts the response if it has already started. */
  abstract fail(reason: CallError.Reason, detail: CallError.Detail): void
  /** Tells the node that forwarded the call that this node will not run it. */
  abstract refuse(refusal: DispatchState.Refusal): void
}
