/** What a source has: each release with its version, and the rest of it when it is wanted. */
import type * as Effect from "effect/Effect"
import type { Release } from "../Release.ts"
import type { SourceError } from "../ReleaseSource.ts"

export interface Candidate {
  readonly version: string
  /** Installed only when requested by version, never automatically. */
  readonly isManual?: boolean
  /** Finds out its digest, which may take requests or reading. */
  readonly program: Effect.Effect<Release, SourceError>
}

export interface Offers {
  readonly offers: ReadonlyArray<Candidate>
  /** What looks like a release and is none; told when nothing else can be had. */
  readonly problems: ReadonlyArray<SourceError>
}

/** Asked again and again. */
export type List = Effect.Effect<Offers, SourceError>
