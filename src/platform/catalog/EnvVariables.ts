/** Separates the variables of `shoal env` from the rest of a version. They outlive deploys, so they outlive rollbacks
 * too, although each stored version has those of its time. PURE. */
import * as Record from "effect/Record"
import * as Struct from "effect/Struct"
import * as Manifest from "../../contract/Manifest.ts"
import * as Options from "../../contract/options/Options.ts"

type Version = Manifest.Manifest

const keptIn = (...versions: ReadonlyArray<Version | undefined>): ReadonlyArray<string> =>
  [...new Set(versions.flatMap((version) => version?.options?.keptEnv ?? []))].sort()

/** Gives the variables in `names` the values that they have in `source`, or unsets them. */
export const copy = (version: Version, names: ReadonlyArray<string>, source?: Version): Version => {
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

/** Whether two versions run the same code with the same settings, apart from the variables of `shoal env`. */
export const isSameApart = (one: Version, other: Version): boolean => {
  if (one.bundle !== other.bundle) return false

  const names = keptIn(one, other)
  const restOf = (version: Version): string => {
    const { options = {}, ...rest } = copy(version, names)
    return Manifest.canonical({ ...rest, options: Struct.omit(options, ["origins"]) })
  }
  return restOf(one) === restOf(other)
}
