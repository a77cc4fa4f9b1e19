/** Where releases come from. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { Release } from "./Release.ts"
import type * as Poll from "./sources/Poll.ts"

/** A release could not be found or brought here; `message` names cause and remedy. Fault: the source or its settings. State: what was
 * installed before stays. Retry: yes, later; `waitMs` is what the source asks for. */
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

/** A program on this machine that was checked and can be started. */
export interface Installed {
  readonly program: Release
  /** its `shoal.js`, or the reference of its image */
  readonly entry: string
}

export class ReleaseSource extends Context.Service<ReleaseSource, {
  /** For people, without secrets. */
  readonly name: string
  /** The pause until the next look, in ms: longer for a server than for a folder, and after failures. */
  readonly pauseMs: (looked: Poll.Looked) => number
  /** The highest release that the policy allows beside the running one; none when that is the highest. */
  readonly newest: (running: string) => Effect.Effect<Option.Option<Release>, SourceError>
  /** A certain release, whatever the policy says; none when the source does not have it. */
  readonly find: (version: string) => Effect.Effect<Option.Option<Release>, SourceError>
  /** Brings it to this machine. Again: the same, at once. */
  readonly install: (program: Release) => Effect.Effect<Installed, SourceError>
  /** Removes all that was installed on this machine except these; what cannot be removed stays for the next time. */
  readonly keep: (programs: ReadonlyArray<Release>) => Effect.Effect<void>
}>()("shoal/upgrade/ReleaseSource") {}
