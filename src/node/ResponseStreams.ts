/** Streams admin response bodies to the gateway with flow control.
 *
 * Invariants: M5 (each stream buffers at most `window` bytes plus one chunk, and the gateway limits the number of
 * streams). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import type { Reply } from "../admin/AdminHandler.ts"
import type * as Link from "../functions/protocol/Link.ts"

/** The maximum number of unacknowledged bytes. */
export const window = 256 * 1024
export const chunkBytes = 64 * 1024
/** A stream is aborted if its client stops reading for this long. */
export const stallTimeout = "1 minute"
/** How long streams may continue once the node starts leaving. Without this limit, an endless stream would prevent
 * the node from shutting down. */
const leaveGracePeriod = "500 millis"

interface StreamState {
  ahead: number
  /** Set while the window is full. */
  waiting: Deferred.Deferred<void> | undefined
  /** Completes when the client disconnects or stalls. */
  readonly gone: Deferred.Deferred<void>
}

export class ResponseStreams {
  private readonly port: Link.ControlPort
  private readonly leaving: Effect.Effect<void>
  private readonly open = new Map<number, StreamState>()

  /** `leaving` completes when the node starts leaving. */
  constructor(port: Link.ControlPort, leaving: Effect.Effect<void>) {
    this.port = port
    this.leaving = leaving
  }

  /** Records that the client has read more bytes, and resumes sending if the window has room. */
  acknowledge({ bytes, question }: Link.ToControl & { readonly _tag: "Taken" }): void {
    const body = this.open.get(question)
    if (body === undefined) return
    body.ahead -= bytes
    if (body.waiting !== undefined && body.ahead < window) Deferred.doneUnsafe(body.waiting, Exit.void)
  }

  /** Cancels a stream whose client has disconnected. */
  cancel(question: number): void {
    const body = this.open.get(question)
    if (body !== undefined) Deferred.doneUnsafe(body.gone, Exit.void)
  }

  /** Sends a response, and completes when the stream ends for any reason. */
  send(id: number, head: Omit<Reply, "body">, body: Stream.Stream<Uint8Array>): Effect.Effect<void> {
    return Effect.suspend(() => {
      const open: StreamState = { ahead: 0, waiting: undefined, gone: Deferred.makeUnsafe() }
      this.open.set(id, open)
      this.port.post({ _tag: "AdminReply", id, ...head, body: emptyBody, continues: true })
      return Effect.raceAllFirst([
        Effect.as(Stream.runForEach(body, (bytes) => this.sendChunks(id, open, bytes)), true),
        Effect.as(Effect.andThen(this.leaving, Effect.sleep(leaveGracePeriod)), true),
        Effect.as(Deferred.await(open.gone), false)
      ]).pipe(
        Effect.onExit((exit) =>
          Effect.sync(() => {
            this.open.delete(id)
            this.port.post({ _tag: "AdminEnd", id, whole: Exit.isSuccess(exit) && exit.value })
          })
        ),
        Effect.tapCause((cause) => Effect.logError("a streaming admin response failed", cause)),
        Effect.ignoreCause
      )
    })
  }

  private sendChunks(id: number, open: StreamState, bytes: Uint8Array): Effect.Effect<void> {
    const piece = (at: number): Effect.Effect<void> =>
      Effect.suspend(() => {
        if (at >= bytes.length) return Effect.void
        if (open.ahead >= window) return Effect.andThen(this.awaitCredit(open), piece(at))
        const body = bytes.slice(at, at + chunkBytes)
        open.ahead += body.length
        this.port.post({ _tag: "AdminPart", id, body })
        return piece(at + chunkBytes)
      })
    return piece(0)
  }

  private awaitCredit(open: StreamState): Effect.Effect<void> {
    return Effect.suspend(() => {
      open.waiting = Deferred.makeUnsafe()
      return Effect.timeoutOrElse(Deferred.await(open.waiting), {
        duration: stallTimeout,
        orElse: () => Deferred.succeed(open.gone, undefined)
      })
    })
  }
}

const emptyBody = new Uint8Array(0)
