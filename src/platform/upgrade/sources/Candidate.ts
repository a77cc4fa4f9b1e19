/** The releases that a source lists. Details other than the version are resolved on demand. */
import type * as Effect from "effect/Effect"
import type { Release } from "../Release.ts"
import type { SourceError } from "../ReleaseSource.ts"

export interface Candidate {
  readonly version: string
  /** If true, the release is installed only when an operator requests this exact version. */
  readonly isManual?: boolean
  /** Resolves the digest and location, which may require network or disk access. */
  readonly release: Effect.Effect<Release, SourceError>
}

export interface Offers {
  readonly offers: ReadonlyArray<Candidate>
  /** Errors for invalid entries in the source. They are reported only if no usable release is found. */
  readonly problems: ReadonlyArray<SourceError>
}

/** Lists a source's releases. Runs on every poll. */
export type List = Effect.Effect<Offers, SourceError>
