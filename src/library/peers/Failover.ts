/** Tries an RPC on each candidate server in turn, moving on only when it is safe to retry. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { RpcClientError } from "effect/rpc/RpcClientError"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as FrameLimit from "./FrameLimit.ts"
import { type Failure, NoPeer, OtherSchema, PeerLost, TooLarge } from "./PeerFailure.ts"
import type { Server } from "./PeerNetwork.ts"
import * as Peers from "./Peers.ts"
import * as RpcAddress from "./RpcAddress.ts"

export interface Target {
  readonly service: string
  readonly procedure: string
  readonly schema: string
  readonly isIdempotent: boolean
}

interface MethodOptions {
  readonly asQueue?: boolean | undefined
  readonly streamBufferSize?: number | undefined
}

/** An opaque stand-in for the procedure's own errors, which pass through unchanged. */
interface ProcedureError {
  readonly "~shoal/peers/Unread": true
}

type CallError = ProcedureError | Failure | Peers.PeerUnavailable | RpcClientError

/** An RPC client method with its types erased. */
export type Method = (
  payload: unknown,
  options?: MethodOptions
) => Effect.Effect<unknown, CallError, Scope.Scope> | Stream.Stream<unknown, CallError>

/** Reaches the procedure on one server. See `Peers.Clients`. */
export interface Attempt {
  readonly connect: (server: Server) => Effect.Effect<Method, Peers.PeerUnavailable, Scope.Scope>
  readonly call: (server: Server, use: (method: Method) => Unary) => Unary
}

type Unary = Effect.Effect<unknown, CallError>

interface Call {
  readonly target: Target
  readonly candidates: Effect.Effect<ReadonlyArray<Server>>
  readonly attempt: Attempt
  /** All service names in the cluster, for error messages. */
  readonly announced: Effect.Effect<ReadonlyArray<string>>
  /** Set for a call to the owner of a key. */
  readonly ownership?: Ownership | undefined
}

/** A stream's behavior once its key has moved to another server. */
export type OnKeyMoved = "fail" | "continue"

export interface Ownership {
  /** Emits whenever the owner may have changed. */
  readonly changes: Stream.Stream<unknown>
  /** If undefined, the stream continues with a warning. */
  readonly onKeyMoved: OnKeyMoved | undefined
  /** Limits the warning to one for each router. */
  hasWarned: boolean
}

/** Whether a failed attempt ends the call or moves on to the next server. */
type Verdict =
  | { readonly _tag: "Ended"; readonly cause: Cause.Cause<CallError> }
  | { readonly _tag: "Next"; readonly reason: string; readonly failure?: Failure }

const isUnavailable = Schema.is(Peers.PeerUnavailable)
const isBroken = Schema.is(RpcClientError)

const ended = (error: Failure): Verdict => ({ _tag: "Ended", cause: Cause.fail(error) })

const classify = (
  target: Target,
  { peer, rpc, schema }: Server,
  cause: Cause.Cause<CallError>,
  midStream: boolean
): Verdict => {
  const { isIdempotent, procedure, service } = target
  const about = { service, procedure, member: peer.id }
  const error = Result.getOrUndefined(Cause.findError(cause))
  if (isUnavailable(error)) return { _tag: "Next", reason: RpcAddress.explain(rpc, error) }
  // A server interrupts its running calls when it shuts down.
  if (isBroken(error) || Cause.hasInterruptsOnly(cause)) {
    if (midStream) return ended(new PeerLost({ ...about, midStream }))
    const lost = new PeerLost(about)
    return isIdempotent ? { _tag: "Next", reason: "lost", failure: lost } : ended(lost)
  }
  const defect = cause.reasons.find(Cause.isDieReason)?.defect
  if (Schema.isSchemaError(defect)) {
    return ended(new OtherSchema({ ...about, reason: "answer", detail: line(defect.message) }))
  }
  const bytes = FrameLimit.sizeOf(defect)
  if (bytes !== undefined) {
    return ended(new TooLarge({ ...about, what: typeof defect === "string" ? "answer" : "payload", bytes }))
  }
  if (typeof defect !== "string") return { _tag: "Ended", cause }
  const unknown = Peers.unknownProcedure(cause)
  const isUnknown = unknown !== undefined
  if (!isUnknown && schema === target.schema) return { _tag: "Ended", cause }
  const reason = isUnknown ? "procedure-unknown" : "payload"
  const failure = new OtherSchema({ ...about, reason, detail: line(unknown ?? defect) })
  // A rejected payload looks the same as a handler that died with a string, so the call may have run.
  return isUnknown || isIdempotent ? { _tag: "Next", reason, failure } : ended(failure)
}

const maxDetail = 200
const line = (text: string): string => text.replaceAll(/\s+/g, " ").slice(0, maxDetail)

/** Tracks which servers a call has tried. */
class Attempts {
  private readonly tried: Array<{ readonly member: Server["peer"]["id"]; readonly reason: string }> = []
  private failure: Failure | undefined
  private readonly call: Call
  private readonly servers: ReadonlyArray<Server>

  constructor(call: Call, servers: ReadonlyArray<Server>) {
    this.call = call
    this.servers = servers
  }

  next(): Server | undefined {
    return this.servers[this.tried.length]
  }

  /** Records a failed attempt. Succeeds if the next server may be tried, and fails otherwise. */
  failed(server: Server, cause: Cause.Cause<CallError>, midStream = false): Effect.Effect<void, CallError> {
    const verdict = classify(this.call.target, server, cause, midStream)
    if (verdict._tag === "Ended") return Effect.failCause(verdict.cause)
    this.tried.push({ member: server.peer.id, reason: verdict.reason })
    // Prefer `PeerLost`, because the caller needs to know that the call may have run.
    if (this.failure === undefined || verdict.failure?._tag === "PeerLost") this.failure = verdict.failure
    return Effect.void
  }

  get exhausted(): Effect.Effect<never, Failure> {
    const { announced, target: { service } } = this.call
    if (this.failure !== undefined) return Effect.fail(this.failure)
    const reason = this.tried.length === 0 ? "unserved" : "unreachable"
    return Effect.flatMap(
      announced,
      (names) => Effect.fail(new NoPeer({ service, reason, announced: names, tried: this.tried }))
    )
  }
}

/** Adds failover to a unary procedure. */
export const makeUnary = (call: Call): Method => (payload, options) => {
  const from = (attempts: Attempts): Unary => {
    const server = attempts.next()
    if (server === undefined) return attempts.exhausted

    return Effect.catchCause(
      call.attempt.call(server, (method) => method(payload, options) as Unary),
      (cause) => Effect.flatMap(attempts.failed(server, cause), () => from(attempts))
    )
  }
  return Effect.flatMap(call.candidates, (servers) => from(new Attempts(call, servers)))
}

const defaultBuffer = 16

/** Applies `onKeyMoved` once `server` no longer owns the call's key. It never succeeds. */
const watchOwner = Effect.fnUntraced(function*({ candidates, target }: Call, ownership: Ownership, { peer }: Server) {
  yield* ownership.changes.pipe(
    Stream.mapEffect(() => candidates),
    Stream.filter(([owner]) => owner !== undefined && (owner.peer.id !== peer.id || owner.peer.bootId !== peer.bootId)),
    Stream.concat(Stream.never),
    Stream.runHead
  )
  const about = { service: target.service, procedure: target.procedure, member: peer.id }
  if (ownership.onKeyMoved === "fail") return yield* new PeerLost({ ...about, keyMoved: true })
  if (!ownership.hasWarned) {
    ownership.hasWarned = true
    yield* Effect.annotateLogs(Effect.logWarning("a stream is still open on its key's former owner"), {
      ...about,
      remedy:
        "Create the router with `onKeyMoved: \"fail\"` and retry the stream, or with `\"continue\"` to accept this."
    })
  }
  return yield* Effect.never
})

/** Adds failover to a streaming procedure. A stream is never retried after its first element. */
export const makeStreaming = (call: Call): Method => (payload, options) => {
  const from = (attempts: Attempts): Stream.Stream<unknown, CallError> => {
    const server = attempts.next()
    if (server === undefined) return Stream.fromEffect(attempts.exhausted)
    let begun = false
    return Stream.unwrap(
      Effect.map(
        call.attempt.connect(server),
        (method) => method(payload, { ...options, asQueue: false }) as Stream.Stream<unknown, CallError>
      )
    ).pipe(
      Stream.tap(() =>
        Effect.sync(() => {
          begun = true
        })
      ),
      Stream.catchCause((cause) =>
        Stream.unwrap(
          Effect.as(attempts.failed(server, cause, begun), undefined).pipe(
            Effect.map(() => begun ? Stream.fromEffect(attempts.exhausted) : from(attempts))
          )
        )
      )
    )
  }
  const stream = Stream.unwrap(Effect.map(call.candidates, (servers) => {
    const { ownership } = call
    const [owner] = servers
    const opened = from(new Attempts(call, servers))
    return ownership === undefined || ownership.onKeyMoved === "continue" || owner === undefined
      ? opened
      : Stream.interruptWhen(opened, watchOwner(call, ownership, owner))
  }))
  return options?.asQueue === true
    ? Stream.toQueue(stream, { capacity: options.streamBufferSize ?? defaultBuffer })
    : stream
}
