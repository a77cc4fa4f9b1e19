/** Compares and restores a project's versions without undoing the changes of `shoal env`. */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import type * as Manifest from "../../contract/Manifest.ts"
import * as CatalogWriter from "../catalog/CatalogWriter.ts"
import * as EnvVariables from "../catalog/EnvVariables.ts"
import * as Description from "./Description.ts"

type Version = Manifest.Manifest

/** Whether `live` is the same version as an earlier entry, apart from the variables of `shoal env`. */
export const isSameApart = (live: Description.Entry | undefined, earlier: Description.Entry | undefined): boolean => {
  if (live?.version === earlier?.version) return true
  if (live?.manifest === undefined || earlier?.manifest === undefined) return false
  return EnvVariables.isSameApart(live.manifest, earlier.manifest)
}

/** Describes `live` as if `shoal env` had not run since `recorded`, for the functions that have no other change. */
export const disregard = (live: Description.Description, recorded: Description.Description): Description.Description =>
  Description.make(
    [...live.functions].map(([name, entry]) => {
      const known = recorded.functions.get(name)
      return [name, known && isSameApart(entry, known) ? { ...known, stopped: entry.stopped } : entry] as const
    }),
    live.domains
  )

const qualify = ({ name }: Version, variable: string): string => `${name}/${variable}`

/** Lists the variables that differ between two descriptions, as `FUNCTION/VARIABLE`. */
export const changedBetween = (one: Description.Description, other: Description.Description): ReadonlyArray<string> =>
  Description.versionsIn(one).flatMap((version) =>
    EnvVariables.differences(version, other.functions.get(version.name)?.manifest ?? version).map((name) =>
      qualify(version, name)
    )
  )

/** Returns `target` with the variables of `live`, or only with those that have changed `since` another version, or are
 * among the `known` changes. The result may exceed the limits of a manifest. */
export const carry = Effect.fnUntraced(function*(target: Version, { known, live, since = target }: {
  readonly known: ReadonlyArray<string>
  readonly live: Version
  readonly since?: Version | undefined
}): Effect.fn.Return<Version, never, Digest.Digest> {
  const changed = EnvVariables.differences(live, since)
  const names = EnvVariables.differences(live, target).filter((name) =>
    changed.includes(name) || known.includes(qualify(live, name))
  )
  if (names.length === 0) return target

  const draft = EnvVariables.copy(target, names, live)
  return { ...draft, version: yield* CatalogWriter.versionOf(yield* Digest.Digest, draft) }
})
