/** Helpers for building release sources and inspecting their errors. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Path from "node:path"
import { ReleaseSource, type SourceError } from "../../../../src/platform/upgrade/ReleaseSource.ts"
import * as Source from "../../../../src/platform/upgrade/sources/Source.ts"

export const of = (
  source: string,
  folder: string,
  { environment = {}, key }: Pick<Source.Settings, "environment" | "key"> = {}
): Effect.Effect<ReleaseSource["Service"], SourceError> => {
  const settings = { source, folder: Path.join(folder, "programs"), environment, key }
  const layer = Source.layer({ ...settings, policy: { upTo: "minor", prerelease: false } })
  return Effect.provide(Effect.map(ReleaseSource, (service) => service), layer)
}

export const versionIn = Option.match({
  onNone: () => "none",
  onSome: ({ version }: { readonly version: string }) => version
})

/** Returns an effect's failure as `reason: message`. */
export const troubleOf = <A, R>(effect: Effect.Effect<A, SourceError, R>): Effect.Effect<string, A, R> =>
  Effect.map(Effect.flip(effect), ({ message, reason }) => `${reason}: ${message}`)
