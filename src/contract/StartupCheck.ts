/** Checks that a version starts before it goes live.
 *
 * A gateway starts an instance of the version, and keeps it warm if the deploy succeeds. If the client disconnects
 * during the check, the check is canceled. Once publishing has begun, a disconnect has no effect.
 *
 * A version can go live before its route has reached the replicas. The check therefore takes the start lease, which
 * directs calls to this node in the meantime.
 *
 * Invariants: M5 (each check belongs to an admin request, and those are bounded). */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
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
  /** See `Link.StartupResult`. */
  exitCode: Schema.optional(Schema.NullOr(Schema.Finite)),
  /** The function's last log lines, oldest first. */
  lines: Schema.Array(Schema.String),
  tookMs: Schema.Finite,
  /** Set if the check ran on another node. */
  node: Schema.optional(Schema.String)
}) {}

export interface Started {
  readonly tookMs: number
  /** Set if the check ran on another node. */
  readonly node?: string | undefined
  readonly warnings?: ReadonlyArray<string> | undefined
}

export interface StartOptions {
  /** The domains that the function will have. Gateways learn of new ones only after the deploy. */
  readonly domains?: ReadonlyArray<string> | undefined
  /** Runs the check on another node. If that node is unavailable, the check runs locally instead. */
  readonly remote?: { readonly node: string; readonly check: Effect.Effect<Link.StartupResult | undefined> } | undefined
}

/** Starts a version. Publish it within the scope: its instance stays warm only if the scope succeeds. */
export type Starter = (
  manifest: Manifest.Manifest,
  options?: StartOptions
) => Effect.Effect<Started, NotStarted, Scope.Scope>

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
    return Effect.fnUntraced({ self: this }, function*(manifest: Manifest.Manifest, options: StartOptions = {}) {
      const { domains = [], remote } = options
      const there = remote && (yield* Effect.raceFirst(remote.check, canceled))
      return there === undefined || (there !== abandoned && isNodeFault(there))
        ? yield* conclude(manifest, yield* this.acquire({ manifest, domains }, canceled))
        : yield* conclude(manifest, there, remote?.node)
    })
  }

  /** Starts instances of a version and leaves them running. */
  warm(request: Link.StartupRequest): Effect.Effect<Link.StartupResult> {
    return Effect.scoped(this.acquire(request, Effect.never))
  }

  private acquire(
    request: Link.StartupRequest,
    canceled: Effect.Effect<Link.StartupResult>
  ): Effect.Effect<Link.StartupResult, never, Scope.Scope> {
    return Effect.gen({ self: this }, function*() {
      const { inOrder, requestLease } = this.options
      const { options, version } = request.manifest
      const outcome = yield* Deferred.make<Link.StartupResult>()
      const onChunk = (result: Link.StartupResult) => inOrder(Deferred.succeed(outcome, result))
      const onEnd = () => onChunk(unavailable("the node is not serving calls"))
      const call = yield* Effect.acquireRelease(
        Effect.sync(() => this.link.request("startupCheck", request, { onChunk }, onEnd)),
        (call, exit) => Effect.sync(() => call.cancel(Exit.isSuccess(exit) ? "live" : undefined))
      )
      const needsLease = request.isPrewarm !== true && options?.static === undefined
      const duration = Lifecycle.checkMs(options)
      const result = yield* (needsLease ? requestLease(version) : Effect.void).pipe(
        Effect.andThen(Deferred.await(outcome)),
        Effect.raceFirst(canceled),
        Effect.timeoutOrElse({ duration, orElse: () => Effect.succeed(timedOut(duration)) })
      )
      if (result._tag === "NotStarted") call.cancel()
      return result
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

const conclude = (
  manifest: Manifest.Manifest,
  result: Link.StartupResult,
  node?: string
): Effect.Effect<Started, NotStarted> => {
  if (result._tag === "Started") return Effect.succeed({ tookMs: result.tookMs, warnings: result.warnings, node })
  const { exitCode, lines, message, reason, tookMs } = result
  return Effect.fail(new NotStarted({ manifest, reason, detail: message, exitCode, lines, tookMs, node }))
}
