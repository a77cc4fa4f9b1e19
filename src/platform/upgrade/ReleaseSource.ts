/** The interface for finding and installing Shoal releases. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Release } from "./Release.ts"
import type * as Poll from "./sources/Poll.ts"

/** A release could not be found or installed. Installed releases are unaffected and retrying is safe. `waitMs` is how
 * long the server asked us to wait before retrying. */
export class SourceError extends Schema.TaggedError<SourceError>()("SourceError", {
  reason: Schema.Literals([
    "unreachable",
    "unauthorized",
    "rate-limited",
    "malformed",
    "digest",
    "signature",
    "not-found",
    "unsupported"
  ]),
  message: Schema.String,
  waitMs: Schema.optionalKey(Schema.Finite)
}) {}

/** A verified release that is ready to start on this machine. */
export interface Installed {
  readonly release: Release
  /** The path to `shoal.js`, or an image reference. */
  readonly entry: string
}

export class ReleaseSource extends Context.Service<ReleaseSource, {
  /** A display name that contains no credentials. */
  readonly name: string
  /** Returns the delay before the next poll, which is longer for remote sources and after failures. */
  readonly pauseMs: (looked: Poll.PollState) => number
  /** Finds the latest release that is newer than `running` and allowed by the policy. */
  readonly newest: (running: string) => Effect.Effect<Option.Option<Release>, SourceError>
  /** Finds a specific version, ignoring the policy. */
  readonly find: (version: string) => Effect.Effect<Option.Option<Release>, SourceError>
  /** Downloads, verifies and installs a release, unless it is already cached. */
  readonly install: (release: Release) => Effect.Effect<Installed, SourceError>
  /** Deletes all cached releases except `releases`. Failed deletions are retried on the next call. */
  readonly keep: (releases: ReadonlyArray<Release>) => Effect.Effect<void>
}>()("shoal/upgrade/ReleaseSource") {}
