/** Checks that a version starts before it goes live.
 *
 * A gateway starts an instance of the version, and keeps it warm if the deploy succeeds. If the client disconnects
 * during the check, the check is canceled. Once publishing has begun, a disconnect has no effect.
 *
 * A version can go live before its route has reached the replicas. The check therefore takes the start lease, which
 * directs calls to this node in the meantime.
 *
 * Invariants: M5 (each check belongs to an admin request, and those are bounded). */
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Lifecycle from "./Lifecycle.ts"
import type { GatewayLink } from "./LinkApi.ts"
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

/** The starter of the deploy or rollback in progress. A simulated node has none. */
export const CurrentStarter = Context.Reference<Starter | undefined>("shoal/functions/CurrentStarter", {
  defaultValue: () => undefined
})

/** The domains that the function being deployed will have. Gateways learn of new ones only after the deploy. */
export const CurrentDomains = Context.Reference<ReadonlyArray<string>>("shoal/functions/CurrentDomains", {
  defaultValue: () => []
})

const timedOut = (tookMs: number): Link.StartupResult => ({
  _tag: "NotStarted",
  reason: "capacity",
  message: `timed out after ${tookMs / 1000} s waiting for an instance to start`,
  lines: [],
  tookMs
})

interface Options {
  /** Applies a result after the gateway's earlier notifications, so that the instance is registered first. */
  readonly inOrder: (apply: Effect.Effect<unknown>) => void
  /** Requests a version's start lease, which the gateway then renews and releases. */
  readonly requestLease: (version: string) => Effect.Effect<unknown>
}

export class StartupChecks {
  private readonly link: GatewayLink
  private readonly options: Options

  constructor(link: GatewayLink, options: Options) {
    this.link = link
    this.options = options
  }

  /** Returns the `Starter` for one deploy. `disconnected` completes when the deploy's client disconnects. */
  starter(disconnected: Effect.Effect<void>): Starter {
    const canceled = Effect.as(disconnected, abandoned)
    return (manifest, publish, remote) => {
      const local = this.start({ manifest }, canceled, (result) => conclude(manifest, result, publish))
      return remote === undefined ? local : Effect.flatMap(
        Effect.raceFirst(remote.check, canceled),
        (result) =>
          result === undefined || (result !== abandoned && isNodeFault(result))
            ? local
            : conclude(manifest, result, publish, remote.node)
      )
    }
  }

  /** Starts up to `instances` instances of a version and leaves them running. Set `isPrewarm` if the version has already
   * passed its check elsewhere. */
  warm(manifest: Manifest.Manifest, instances: number, isPrewarm = false): Effect.Effect<Link.StartupResult> {
    return this.start(
      { manifest, instances, isPrewarm },
      Effect.never,
      (result): Effect.Effect<Link.StartupResult, Link.StartupResult> =>
        result._tag === "Started" ? Effect.succeed(result) : Effect.fail(result)
    ).pipe(Effect.catch(Effect.succeed))
  }

  private start<A, E, R>(
    request: Link.StartupRequest,
    canceled: Effect.Effect<Link.StartupResult>,
    use: (result: Link.StartupResult) => Effect.Effect<A, E, R>
  ): Effect.Effect<A, E, R> {
    const { inOrder, requestLease } = this.options
    const { options, version } = request.manifest
    const needsLease = request.isPrewarm !== true && options?.static === undefined
    return CurrentDomains.use((domains) => {
      const duration = Lifecycle.checkMs(options)
      const outcome = Deferred.makeUnsafe<Link.StartupResult>()
      const onChunk = (result: Link.StartupResult) => inOrder(Deferred.succeed(outcome, result))
      const onEnd = () => onChunk(unavailable("the node is not serving calls"))
      const call = this.link.request("startupCheck", { ...request, domains }, { onChunk }, onEnd)
      return (needsLease ? requestLease(version) : Effect.void).pipe(
        Effect.andThen(Deferred.await(outcome)),
        Effect.raceFirst(canceled),
        Effect.timeoutOrElse({ duration, orElse: () => Effect.succeed(timedOut(duration)) }),
        Effect.flatMap(use),
        Effect.onExit((exit) => Effect.sync(() => call.cancel(Exit.isSuccess(exit) ? "live" : undefined)))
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
