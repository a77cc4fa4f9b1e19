/** Sends admin responses to the gateway, and streams their bodies with flow control.
 *
 * Invariants: M5 (each stream buffers at most `window` bytes plus one chunk, and the gateway limits the number of
 * streams). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import type { ControlApi } from "../../contract/LinkApi.ts"
import type * as Channel from "../../os/Channel.ts"
import type * as AdminHandler from "../../platform/api/AdminHandler.ts"

/** The maximum number of unacknowledged bytes. */
export const window = 256 * 1024
export const chunkBytes = 64 * 1024
/** A stream is aborted if its client stops reading for this long. */
export const stallTimeout = "1 minute"
/** How long streams may continue once the node starts leaving. Without this limit, an endless stream would prevent
 * the node from shutting down. */
const leaveGracePeriod = "500 millis"

type Reply = Channel.Reply<ControlApi["admin"]>

/** Returns an effect that completes when the client disconnects. It replaces any earlier watch on the same request. */
export const watchClient = (reply: Reply): Effect.Effect<void> => {
  const gone = Deferred.makeUnsafe<void>()
  reply.onCancel = () => Deferred.doneUnsafe(gone, Exit.void)
  return reply.isCanceled ? Effect.void : Deferred.await(gone)
}

/** Sends a response, and completes when it ends for any reason. `leaving` completes when the node starts leaving. */
export const send = (
  reply: Reply,
  { body, ...head }: AdminHandler.Reply,
  leaving: Effect.Effect<void>
): Effect.Effect<void> =>
  Effect.suspend(() => {
    if (body instanceof Uint8Array) return Effect.sync(() => reply.end({ ...head, body }))
    const hasRoom = Latch.makeUnsafe(true)
    let unread = 0
    const count = (bytes: number) => (unread += bytes) < window ? hasRoom.openUnsafe() : hasRoom.closeUnsafe()
    const write = Effect.fnUntraced(function*(bytes: Uint8Array) {
      for (let at = 0; at < bytes.length; at += chunkBytes) {
        if (unread >= window) yield* Effect.timeout(hasRoom.await, stallTimeout)
        const chunk = bytes.slice(at, at + chunkBytes)
        const { length } = chunk
        count(length)
        reply.write(chunk, () => count(-length))
      }
    })
    reply.write(head)
    return Effect.raceAllFirst([
      Effect.isSuccess(Stream.runForEach(body, write)),
      Effect.as(Effect.andThen(leaving, Effect.sleep(leaveGracePeriod)), true),
      Effect.as(watchClient(reply), false)
    ]).pipe(
      Effect.onExit((exit) => Effect.sync(() => reply.end(Exit.isSuccess(exit) && exit.value))),
      Effect.tapCause((cause) => Effect.logError("a streaming admin response failed", cause)),
      Effect.ignoreCause
    )
  })
