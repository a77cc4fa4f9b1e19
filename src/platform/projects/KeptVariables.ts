/** Separates the variables of `shoal env` from the rest of a version. They outlive deploys, so they outlive rollbacks
 * too, although each manifest in a project's history has those of its time. */
import * as Digest from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Record from "effect/Record"
import type * as Manifest from "../../contract/Manifest.ts"
import * as Options from "../../contract/options/Options.ts"
import * as CatalogWriter from "../catalog/CatalogWriter.ts"
import * as Description from "./Description.ts"

type Version = Manifest.Manifest

const keptIn = (...versions: ReadonlyArray<Version | undefined>): ReadonlyArray<string> =>
  [...new Set(versions.flatMap((version) => version?.options?.keptEnv ?? []))].sort()

/** Gives the variables in `names` the values that they have in `source`, or unsets them. */
const copy = (version: Version, names: ReadonlyArray<string>, source?: Version): Version => {
  const merge = (own: Version["env"] = {}, other: Version["env"] = {}) => ({
    ...Record.filter(own, (_, name) => !names.includes(name)),
    ...Record.filter(other, (_, name) => names.includes(name))
  })
  const { options: { keptEnv: _, secrets: references, ...options } = {}, ...rest } = version
  const secrets = merge(references, source?.options?.secrets)
  const keptEnv = keptIn(version, source).filter((name) =>
    keptIn(names.includes(name) ? source : version).includes(name)
  )
  return {
    ...rest,
    env: merge(version.env, source?.env),
    ...Options.toField({
      ...options,
      ...!Record.isEmptyRecord(secrets) && { secrets },
      ...keptEnv.length > 0 && { keptEnv }
    })
  }
}

/** Lists the variables that `shoal env` has set differently in two versions. */
export const differences = (one: Version, other: Version): ReadonlyArray<string> => {
  const stateOf = (version: Version, name: string): string =>
    JSON.stringify([keptIn(version).includes(name), version.env[name], version.options?.secrets?.[name]])
  return keptIn(one, other).filter((name) => stateOf(one, name) !== stateOf(other, name))
}

/** Whether two entries are the same version, apart from the variables of `shoal env`. */
export const isSameApart = (one: Description.Entry | undefined, other: Description.Entry | undefined): boolean => {
  if (one?.version === other?.version) return true
  if (one?.manifest === undefined || other?.manifest === undefined) return false

  const names = keptIn(one.manifest, other.manifest)
  return names.length > 0 && Description.compare(copy(one.manifest, names), copy(other.manifest, names)).length === 0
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
    differences(version, other.functions.get(version.name)?.manifest ?? version).map((name) => qualify(version, name))
  )

/** Returns `target` with the variables of `live`, or only with those that have changed `since` another version, or are
 * among the `known` changes. The result may exceed the limits of a manifest. */
export const carry = Effect.fnUntraced(function*(target: Version, { known, live, since = target }: {
  readonly known: ReadonlyArray<string>
  readonly live: Version
  readonly since?: Version | undefined
}): Effect.fn.Return<Version, never, Digest.Digest> {
  const changed = differences(live, since)
  const names = differences(live, target).filter((name) =>
    changed.includes(name) || known.includes(qualify(live, name))
  )
  if (names.length === 0) return target

  const draft = copy(target, names, live)
  return { ...draft, version: yield* CatalogWriter.versionOf(yield* Digest.Digest, draft) }
})
