/** Separates the variables of `shoal env` from the rest of a version. They outlive deploys, so they outlive rollbacks
 * too, although each stored version has those of its time. PURE. */
import * as Record from "effect/Record"
import * as Struct from "effect/Struct"
import * as Manifest from "../../contract/Manifest.ts"
import * as Options from "../../contract/options/Options.ts"
import type { Origins } from "../../contract/options/Origins.ts"

type Version = Manifest.Manifest

const keptIn = (...versions: ReadonlyArray<Version | undefined>): ReadonlyArray<string> =>
  [...new Set(versions.flatMap((version) => version?.options?.keptEnv ?? []))].sort()

const unsetIn = (version: Version | undefined): ReadonlyArray<string> => version?.options?.origins?.unsetEnv ?? []

/** Lists the variables that `shoal env` decides when `live` is compared with an earlier version. Those that were unset
 * only in the earlier one do not count, because a deploy or an update has set them since. */
const decidedIn = (live: Version, earlier: Version): ReadonlyArray<string> =>
  [...new Set([...keptIn(live, earlier), ...unsetIn(live)])].sort()

/** Carries over the record of unset variables, so that they stay unset through the next rollback too. */
const copyOrigins = (version: Version, names: ReadonlyArray<string>, source?: Version): Origins => {
  const unsetEnv = [
    ...unsetIn(version).filter((name) => !names.includes(name)),
    ...unsetIn(source).filter((name) => names.includes(name))
  ].sort()
  const { flags: all = [], unsetEnv: _, ...origins } = version.options?.origins ?? {}
  const flags = all.filter((flag) => !unsetEnv.some((name) => flag === `env.${name}`))
  return { ...origins, ...flags.length > 0 && { flags }, ...unsetEnv.length > 0 && { unsetEnv } }
}

/** Gives the variables in `names` the values that they have in `source`, or unsets them. */
export const copy = (version: Version, names: ReadonlyArray<string>, source?: Version): Version => {
  const merge = (own: Version["env"] = {}, other: Version["env"] = {}) => ({
    ...Record.filter(own, (_, name) => !names.includes(name)),
    ...Record.filter(other, (_, name) => names.includes(name))
  })
  const { options: { keptEnv: _, origins: __, secrets: references, ...options } = {}, ...rest } = version
  const secrets = merge(references, source?.options?.secrets)
  const origins = copyOrigins(version, names, source)
  const keptEnv = keptIn(version, source).filter((name) =>
    keptIn(names.includes(name) ? source : version).includes(name)
  )
  return {
    ...rest,
    env: merge(version.env, source?.env),
    ...Options.toField({
      ...options,
      ...!Record.isEmptyRecord(secrets) && { secrets },
      ...keptEnv.length > 0 && { keptEnv },
      ...Object.keys(origins).length > 0 && { origins }
    })
  }
}

/** Lists the variables that `shoal env` has set or unset differently in `live` and an earlier version. */
export const differences = (live: Version, earlier: Version): ReadonlyArray<string> => {
  const stateOf = (version: Version, name: string): string =>
    JSON.stringify([
      keptIn(version).includes(name),
      unsetIn(version).includes(name),
      version.env[name],
      version.options?.secrets?.[name]
    ])
  return decidedIn(live, earlier).filter((name) => stateOf(live, name) !== stateOf(earlier, name))
}

/** Whether `live` runs the same code with the same settings as an earlier version, apart from the variables of
 * `shoal env`. */
export const isSameApart = (live: Version, earlier: Version): boolean => {
  if (live.bundle !== earlier.bundle) return false

  const names = decidedIn(live, earlier)
  const restOf = (version: Version): string => {
    const { options = {}, ...rest } = copy(version, names)
    return Manifest.canonical({ ...rest, options: Struct.omit(options, ["origins"]) })
  }
  return restOf(live) === restOf(earlier)
}
