/** Bodies of answers that travel to a gateway piece by piece.
 *
 * Job: at most `window` bytes of each are ahead of its reader; one whose reader has gone, takes nothing for `patience`, or
 * stays when the node leaves, ends.
 * Boundary: knows the messages of the link, not what the bodies say.
 * Invariants: M5 (`window` and one piece per body; how many there are is the gateway's bound). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import type { Reply } from "../admin/AdminHandler.ts"
import type * as Link from "../functions/protocol/Link.ts"

/** Bytes that the reader has not taken yet. */
export const window = 256 * 1024
export const pieceBytes = 64 * 1024
/** How long a reader may take nothing while a piece waits for it. */
export const patience = "1 minute"
/** Bodies that end by themselves do so after the node began to leave; what follows something would hold it up. */
const farewell = "500 millis"

interface Open {
  ahead: number
  /** Set while a piece waits for the reader. */
  waiting: Deferred.Deferred<void> | undefined
  /** The reader takes no more. */
  readonly gone: Deferred.Deferred<void>
}

/** The bodies for one gateway. */
export class ResponseStreams {
  private readonly port: Link.ControlPort
  private readonly leaving: Effect.Effect<void>
  private readonly open = new Map<number, Open>()

  /** `leaving` is done when the node begins to leave. */
  constructor(port: Link.ControlPort, leaving: Effect.Effect<void>) {
    this.port = port
    this.leaving = leaving
  }

  /** The reader has taken so many bytes. */
  taken({ bytes, question }: Link.ToControl & { readonly _tag: "Taken" }): void {
    const body = this.open.get(question)
    if (body === undefined) return
    body.ahead -= bytes
    if (body.waiting !== undefined && body.ahead < window) Deferred.doneUnsafe(body.waiting, Exit.void)
  }

  /** The reader has gone. */
  gone(question: number): void {
    const body = this.open.get(question)
    if (body !== undefined) Deferred.doneUnsafe(body.gone, Exit.void)
  }

  /** Sends head and body of an answer; completes when it has ended, however it did. */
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
        Effect.tapCause((cause) => Effect.logError("an answer broke off", cause)),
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

  /** Waits for the reader to take something. */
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
