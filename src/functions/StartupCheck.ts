/** Checks that a version starts before it goes live.
 *
 * A gateway starts an instance of the version, and keeps it warm if the deploy succeeds. If the client disconnects
 * during the check, the check is canceled. Once publishing has begun, a disconnect has no effect.
 *
 * Invariants: M5 (each check belongs to an admin request, and those are bounded). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Lifecycle from "./Lifecycle.ts"
import * as Manifest from "./Manifest.ts"
import type * as Link from "./protocol/Link.ts"

/** The version failed to start. Nothing was changed, so a retry is safe. Retrying is likely to help only if `reason`
 * is `capacity` or `closed`, which indicate a problem with the node rather than the function. */
export class NotStarted extends Schema.TaggedError<NotStarted>()("NotStarted", {
  manifest: Manifest.Manifest,
  /** An `Executor.StartReason`. */
  reason: Schema.String,
  /** The error and stack trace from the function's process. */
  detail: Schema.String,
  /** The function's last log lines, oldest first. */
  lines: Schema.Array(Schema.String),
  tookMs: Schema.Finite,
  /** Set if the check ran on another node. */
  node: Schema.optional(Schema.String)
}) {}

type Publish<A, E, R> = (tookMs: number, node?: string, warnings?: ReadonlyArray<string>) => Effect.Effect<A, E, R>

/** Starts the version, then makes it live by calling `publish` with the startup time. If `remote` is given, the check
 * runs on that node. If that node is unavailable, the check runs locally instead. */
export type Starter = <A, E, R>(
  manifest: Manifest.Manifest,
  publish: Publish<A, E, R>,
  remote?: { readonly node: string; readonly check: Effect.Effect<Link.StartupResult | undefined> }
) => Effect.Effect<A, E | NotStarted, R>

const timedOut = (tookMs: number): Link.StartupResult => ({
  _tag: "NotStarted",
  reason: "capacity",
  message: `timed out after ${tookMs / 1000} s waiting for an instance to start`,
  lines: [],
  tookMs
})

export class StartupChecks {
  private readonly port: Link.ControlPort
  private readonly open = new Map<number, Deferred.Deferred<Link.StartupResult>>()
  private readonly clients = new Map<number, Deferred.Deferred<Link.StartupResult>>()
  private last = 0

  constructor(port: Link.ControlPort) {
    this.port = port
  }

  /** Delivers the gateway's result to the waiting check. */
  complete({ outcome, trial }: Link.ToControl & { readonly _tag: "Tried" }): void {
    const waiting = this.open.get(trial)
    if (waiting !== undefined) Deferred.doneUnsafe(waiting, Exit.succeed(outcome))
  }

  /** Cancels an admin request's startup check after the client has disconnected. */
  gone(question: number): void {
    const client = this.clients.get(question)
    if (client !== undefined) Deferred.doneUnsafe(client, Exit.succeed(abandoned))
  }

  /** Runs an admin request, and gives it a `Starter` that it can use to deploy one version. */
  runRequest<A, E, R>(question: number, request: (starter: Starter) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    return Effect.suspend(() => {
      const gone = Deferred.makeUnsafe<Link.StartupResult>()
      this.clients.set(question, gone)
      const starter: Starter = (manifest, publish, remote) => {
        const local = this.start({ manifest }, Deferred.await(gone), (result) => conclude(manifest, result, publish))
        return remote === undefined ? local : Effect.flatMap(
          Effect.raceFirst(remote.check, Deferred.await(gone)),
          (result) =>
            result === undefined || (result !== abandoned && isNodeFault(result))
              ? local
              : conclude(manifest, result, publish, remote.node)
        )
      }
      return Effect.ensuring(request(starter), Effect.sync(() => this.clients.delete(question)))
    })
  }

  /** Starts up to `instances` instances of a version and leaves them running. Set `isPrewarm` if the version has already
   * passed its check elsewhere. */
  warm(manifest: Manifest.Manifest, instances: number, isPrewarm = false): Effect.Effect<Link.StartupResult> {
    return this.start(
      { manifest, instances, ...(isPrewarm ? { isPrewarm } : {}) },
      Effect.never,
      (result): Effect.Effect<Link.StartupResult, Link.StartupResult> =>
        result._tag === "Started" ? Effect.succeed(result) : Effect.fail(result)
    ).pipe(Effect.catch(Effect.succeed))
  }

  private start<A, E, R>(
    request: { readonly manifest: Manifest.Manifest; readonly instances?: number; readonly isPrewarm?: boolean },
    canceled: Effect.Effect<Link.StartupResult>,
    use: (result: Link.StartupResult) => Effect.Effect<A, E, R>
  ): Effect.Effect<A, E, R> {
    return Effect.suspend(() => {
      const trial = ++this.last
      const duration = Lifecycle.checkMs(request.manifest.options)
      const outcome = Deferred.makeUnsafe<Link.StartupResult>()
      this.open.set(trial, outcome)
      this.port.post({ _tag: "Try", trial, ...request })
      return Effect.raceFirst(Deferred.await(outcome), canceled).pipe(
        Effect.timeoutOrElse({ duration, orElse: () => Effect.succeed(timedOut(duration)) }),
        Effect.flatMap(use),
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

/** The result of a check that could not run. */
export const unavailable = (message: string): Link.StartupResult => ({
  _tag: "NotStarted",
  reason: "closed",
  message,
  lines: [],
  tookMs: 0
})

const abandoned = unavailable("the client disconnected")

const isNodeFault = (result: Link.StartupResult): boolean =>
  result._tag === "NotStarted" && ["capacity", "closed", "stopped"].includes(result.reason)

const conclude = <A, E, R>(
  manifest: Manifest.Manifest,
  result: Link.StartupResult,
  publish: Publish<A, E, R>,
  node?: string
): Effect.Effect<A, E | NotStarted, R> => {
  if (result._tag === "Started") return publish(result.tookMs, node, result.warnings)
  const { lines, message, reason, tookMs } = result
  return Effect.fail(new NotStarted({ manifest, reason, detail: message, lines, tookMs, node }))
}
