/** Whether a version starts, found out before it becomes live.
 *
 * Job: asks the gateway through which a deploy came to start its version, and reports to it what became of the deploy: the
 * instance stays as the first warm one, or ends.
 * Boundary: the gateway bounds how many start at once. A client that goes away ends the wait for a start, but never a
 * deploy that has begun to take effect.
 * Invariants: M5 (a trial is open as long as its administration request, and those are bounded). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Manifest from "./Manifest.ts"
import type * as Link from "./protocol/Link.ts"

/** The version did not start. Fault: the function's, or with `capacity` and `closed` the node's. State: unchanged.
 * Retry: safe, and of use where it was the node's. */
export class NotStarted extends Schema.TaggedError<NotStarted>()("NotStarted", {
  manifest: Manifest.Manifest,
  /** as in `Executor.StartReason` */
  reason: Schema.String,
  /** the error with its stack, as the function's process described it */
  detail: Schema.String,
  /** the last lines the function wrote, oldest first */
  lines: Schema.Array(Schema.String),
  tookMs: Schema.Finite
}) {}

/** Starts the version, then makes it live by `publish`, which is given how long the start took, milliseconds. */
export type Starter = <A, E, R>(
  manifest: Manifest.Manifest,
  publish: (tookMs: number) => Effect.Effect<A, E, R>
) => Effect.Effect<A, E | NotStarted, R>

/** Longer than the executor gives a function to load; what a client waits for beside this is the master. */
const patience = "18 seconds"

const late: Link.Tried = {
  _tag: "NotStarted",
  reason: "capacity",
  message: "no instance could be had in 18 s",
  lines: [],
  tookMs: 18_000
}

/** The trials of one gateway. */
export class Trials {
  private readonly port: Link.ControlPort
  private readonly open = new Map<number, Deferred.Deferred<Link.Tried>>()
  private readonly clients = new Map<number, Deferred.Deferred<Link.Tried>>()
  private last = 0

  constructor(port: Link.ControlPort) {
    this.port = port
  }

  /** What came of a start. */
  tried({ outcome, trial }: Link.ToControl & { readonly _tag: "Tried" }): void {
    const waiting = this.open.get(trial)
    if (waiting !== undefined) Deferred.doneUnsafe(waiting, Exit.succeed(outcome))
  }

  /** The client of an administration request has gone. */
  gone(question: number): void {
    const client = this.clients.get(question)
    if (client !== undefined) Deferred.doneUnsafe(client, Exit.succeed(abandoned))
  }

  /** Runs an administration request, which may deploy one version. */
  during<A, E, R>(question: number, request: (starter: Starter) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return Effect.suspend(() => {
      const gone = Deferred.makeUnsafe<Link.Tried>()
      this.clients.set(question, gone)
      const starter: Starter = (manifest, publish) => this.start(manifest, gone, publish)
      return Effect.ensuring(request(starter), Effect.sync(() => this.clients.delete(question)))
    })
  }

  private start<A, E, R>(
    manifest: Manifest.Manifest,
    gone: Deferred.Deferred<Link.Tried>,
    publish: (tookMs: number) => Effect.Effect<A, E, R>
  ): Effect.Effect<A, E | NotStarted, R> {
    return Effect.suspend(() => {
      const trial = ++this.last
      const outcome = Deferred.makeUnsafe<Link.Tried>()
      this.open.set(trial, outcome)
      this.port.post({ _tag: "Try", trial, manifest })
      return Effect.raceFirst(Deferred.await(outcome), Deferred.await(gone)).pipe(
        Effect.timeoutOrElse({ duration: patience, orElse: () => Effect.succeed(late) }),
        Effect.flatMap((tried): Effect.Effect<A, E | NotStarted, R> =>
          tried._tag === "Started" ? publish(tried.tookMs) : notStarted(manifest, tried)
        ),
        Effect.onExit((exit) =>
          Effect.sync(() => {
            this.open.delete(trial)
            this.port.post({ _tag: "TryEnd", trial, live: Exit.isSuccess(exit) })
          })
        )
      )
    })
  }
}

const abandoned: Link.Tried = {
  _tag: "NotStarted",
  reason: "closed",
  message: "the client has gone",
  lines: [],
  tookMs: 0
}

const notStarted = (
  manifest: Manifest.Manifest,
  { lines, message, reason, tookMs }: Extract<Link.Tried, { readonly _tag: "NotStarted" }>
) => new NotStarted({ manifest, reason, detail: message, lines, tookMs })
