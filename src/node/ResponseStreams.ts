/** Streams admin response bodies to the gateway with flow control.
 *
 * Invariants: M5 (each stream buffers at most `window` plus one chunk, and the gateway limits the number of
 * streams). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import type { Reply } from "../admin/AdminHandler.ts"
import type * as Link from "../functions/protocol/Link.ts"

/** The maximum number of unacknowledged bytes. */
export const window = 256 * 1024
export const pieceBytes = 64 * 1024
/** A stream is aborted if its client stops reading for this long. */
export const patience = "1 minute"
/** How long streams may continue once the node starts leaving. An endless stream would otherwise block the leave. */
const farewell = "500 millis"

interface Open {
  ahead: number
  /** Set while the window is full. */
  waiting: Deferred.Deferred<void> | undefined
  /** Completes when the client disconnects or stalls. */
  readonly gone: Deferred.Deferred<void>
}

export class ResponseStreams {
  private readonly port: Link.ControlPort
  private readonly leaving: Effect.Effect<void>
  private readonly open = new Map<number, Open>()

  /** `leaving` completes when the node starts leaving. */
  constructor(port: Link.ControlPort, leaving: Effect.Effect<void>) {
    this.port = port
    this.leaving = leaving
  }

  /** Acknowledges bytes that the client has read. */
  taken({ bytes, question }: Link.ToControl & { readonly _tag: "Taken" }): void {
    const body = this.open.get(question)
    if (body === undefined) return
    body.ahead -= bytes
    if (body.waiting !== undefined && body.ahead < window) Deferred.doneUnsafe(body.waiting, Exit.void)
  }

  /** Cancels a stream whose client has disconnected. */
  gone(question: number): void {
    const body = this.open.get(question)
    if (body !== undefined) Deferred.doneUnsafe(body.gone, Exit.void)
  }

  /** Sends a response, and completes when the stream ends for any reason. */
  send(id: number, head: Omit<Reply, "body">, body: Stream.Stream<Uint8Array>): Effect.Effect<void> {
    return Effect.suspend(() => {
      const open: Open = { ahead: 0, waiting: undefined, gone: Deferred.makeUnsafe() }
      this.open.set(id, open)
      this.port.post({ _tag: "AdminReply", id, ...head, body: nothing, continues: true })
      return Effect.raceAllFirst([
        Effect.as(Stream.runForEach(body, (bytes) => this.pieces(id, open, bytes)), true),
        Effect.as(Effect.andThen(this.leaving, Effect.sleep(farewell)), true),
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

  private pieces(id: number, open: Open, bytes: Uint8Array): Effect.Effect<void> {
    const piece = (at: number): Effect.Effect<void> =>
      Effect.suspend(() => {
        if (at >= bytes.length) return Effect.void
        if (open.ahead >= window) return Effect.andThen(this.reader(open), piece(at))
        const body = bytes.slice(at, at + pieceBytes)
        open.ahead += body.length
        this.port.post({ _tag: "AdminPart", id, body })
        return piece(at + pieceBytes)
      })
    return piece(0)
  }

  private reader(open: Open): Effect.Effect<void> {
    return Effect.suspend(() => {
      open.waiting = Deferred.makeUnsafe()
      return Effect.timeoutOrElse(Deferred.await(open.waiting), {
        duration: patience,
        orElse: () => Deferred.succeed(open.gone, undefined)
      })
    })
  }
}

const nothing = new Uint8Array(0)
