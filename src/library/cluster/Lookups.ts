/** A fast path for route lookups. Function calls wait for these lookups, so their latency matters.
 *
 * The fast path bypasses Effect's RPC client and server, but stays wire-compatible with both. The peer is not notified
 * when a lookup is canceled. */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Rpc from "effect/rpc/Rpc"
import type * as RpcClientError from "effect/rpc/RpcClientError"
import type * as RpcMessage from "effect/rpc/RpcMessage"
import type * as RpcSerialization from "effect/rpc/RpcSerialization"
import type * as RpcServer from "effect/rpc/RpcServer"
import * as Schema from "effect/Schema"
import * as FrameParser from "../peers/FrameParser.ts"
import * as LookupFrames from "../peers/LookupFrames.ts"
import type * as Peers from "../peers/Peers.ts"
import type { Busy } from "./ClusterError.ts"
import { type Found, Query } from "./ClusterRpc.ts"

export type Payload = typeof Query.payloadSchema.Type

export type Answer = Exit.Exit<Found, Busy | RpcClientError.RpcClientError>

/** Sends a lookup and returns a function that cancels it. Calls `done` once, possibly synchronously. */
export type LookupClient = (payload: Payload, done: (answer: Answer) => void) => () => void

/** Wraps a callback-based lookup in an effect. */
export const toEffect =
  (ask: LookupClient) => (payload: Payload): Effect.Effect<Found, Busy | RpcClientError.RpcClientError> =>
    Effect.callback((resume) => Effect.sync(ask(payload, resume)))

const exitSchema = Rpc.exitSchema(Query)

// Synchronous codecs avoid an effect per message, and the types guarantee that encoding succeeds.
/* oxlint-disable effecttsgo/schema-sync */
const makeCodecs = (codecFor: RpcSerialization.CodecFor) => {
  const payload = codecFor(Query.payloadSchema)
  const exit = codecFor(exitSchema)
  return {
    encodePayload: Schema.encodeSync(payload),
    decodePayload: Schema.decodeUnknownExit(payload),
    encodeExit: Schema.encodeSync(exit),
    decodeExit: Schema.decodeUnknownExit(exit)
  }
}

/** Caches the compiled codecs for each serialization format. */
const codecs = new WeakMap<RpcSerialization.CodecFor, ReturnType<typeof makeCodecs>>()
const codecsOf = (codecFor: RpcSerialization.CodecFor): ReturnType<typeof makeCodecs> => {
  const known = codecs.get(codecFor)
  if (known !== undefined) return known
  const made = makeCodecs(codecFor)
  codecs.set(codecFor, made)
  return made
}

/** These IDs count down so that they cannot collide with the RPC library's client IDs, which count up from 0. */
let lastClient = 0

/** Creates a lookup client for the lifetime of the connection. */
export const makeClient = Effect.fnUntraced(function*(connection: Peers.Connection): Effect.fn.Return<LookupClient> {
  const { codecFor, run, send } = connection.protocol
  const fork = Effect.runForkWith(yield* Effect.context<never>())
  const clientId = --lastClient
  const { decodeExit, encodePayload } = codecsOf(codecFor)
  const toPayload = (id: string | number, payload: Payload): unknown => {
    const frame = connection.hasShortFrames ? LookupFrames.encodeLookup(id, payload) : undefined
    return frame === undefined ? encodePayload(payload) : new FrameParser.Framed(frame)
  }
  const toAnswer = (exit: unknown): Answer => {
    if (exit instanceof LookupFrames.ResponseFrame) return Exit.succeed(exit.known)
    const decoded = decodeExit(exit)
    return Exit.isSuccess(decoded) ? decoded.value : Exit.die(decoded.cause)
  }
  const waiting = new Map<string | number, (answer: Answer) => void>()
  const endAll = (exit: Exit.Exit<never, RpcClientError.RpcClientError>): void => {
    const all = [...waiting.values()]
    waiting.clear() // Clear first: a callback may start another lookup.
    for (const done of all) done(exit)
  }
  const end = (id: string | number, answer: () => Answer): void => {
    const done = waiting.get(id)
    if (done === undefined) return
    waiting.delete(id)
    done(answer())
  }
  const receive = (message: RpcMessage.FromServerEncoded): void => {
    if (message._tag === "Exit") return end(message.requestId, () => toAnswer(message.exit))
    if (message._tag === "ClientProtocolError") return endAll(Exit.fail(message.error))
    if (message._tag === "Defect") return endAll(Exit.die(message.defect))
  }
  yield* run(clientId, (message) => Effect.sync(() => receive(message))).pipe(
    Effect.ensuring(Effect.sync(() => endAll(Exit.interrupt()))),
    Effect.forkIn(connection.scope, { startImmediately: true })
  )
  return (payload, done) => {
    const id = connection.nextRequestId()
    waiting.set(id, done)
    const sending = fork(
      send(clientId, { _tag: "Request", id, tag: Query._tag, payload: toPayload(id, payload), headers: [] })
    )
    sending.addObserver((sent) => {
      if (Exit.isFailure(sent)) end(id, () => Exit.failCause(sent.cause))
    })
    return () => {
      waiting.delete(id)
      sending.interruptUnsafe()
    }
  }
})

/** Resolves a lookup synchronously, or returns undefined to leave it to the RPC server. */
export type SyncResolver = (payload: Payload, context: Context.Context<never>) => Found | undefined

/** Wraps a server protocol to intercept lookups that can be resolved synchronously. */
export const withFastPath = (
  protocol: RpcServer.Protocol["Service"],
  tryLookup: SyncResolver
): RpcServer.Protocol["Service"] => {
  const { decodePayload, encodeExit, encodePayload } = codecsOf(protocol.codecFor)
  const toExit = (request: string | number, found: Found, isShort: boolean): unknown => {
    const frame = isShort && found._tag === "Known" ? LookupFrames.encodeKnown(request, found) : undefined
    return frame === undefined ? encodeExit(Exit.succeed(found)) : new FrameParser.Framed(frame)
  }
  const toPayload = (encoded: unknown): Payload | undefined => {
    const decoded = decodePayload(encoded)
    return Exit.isSuccess(decoded) ? decoded.value : undefined
  }
  return {
    ...protocol,
    run: (serve) =>
      protocol.run((client, request) => {
        if (request._tag !== "Request" || request.tag !== Query._tag) return serve(client, request)
        return Effect.contextWith((context: Context.Context<never>) => {
          const isShort = request.payload instanceof LookupFrames.RequestFrame
          const payload = isShort ? request.payload.lookUp : toPayload(request.payload)
          const found = payload === undefined ? undefined : tryLookup(payload, context)
          if (found !== undefined) {
            const exit = toExit(request.id, found, isShort) as RpcMessage.ResponseExitEncoded["exit"]
            return protocol.send(client, { _tag: "Exit", requestId: request.id, exit })
          }
          return serve(client, isShort ? { ...request, payload: encodePayload(request.payload.lookUp) } : request)
        })
      })
  }
}
