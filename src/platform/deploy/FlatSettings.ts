/** Lists a version's settings one by one, under names such as `env.API_KEY`, `memoryMb` and `jobs.attempts`. PURE.
 *
 * Options that describe the code or name its environment are not settings, and neither are volumes, which only an explicit
 * request detaches. */
import * as Predicate from "effect/Predicate"
import * as Record from "effect/Record"
import * as Struct from "effect/Struct"
import * as Manifest from "../../contract/Manifest.ts"
import * as Options from "../../contract/options/Options.ts"
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import * as SettingChanges from "./SettingChanges.ts"

export interface Settings {
  readonly env?: Readonly<Record<string, string>> | undefined
  readonly limits?: Manifest.PartialLimits | undefined
  readonly options?: Options.Options | undefined
}

/** A variable's value is its text, or `{ secret }`. Values are not checked until the version is staged. */
export type Flat = ReadonlyMap<string, unknown>

type Entry = readonly [name: string, value: unknown]

const variablePrefix = "env."

export const ofVariable = (variable: string): string => variablePrefix + variable

export const toVariable = (name: string): string | undefined =>
  name.startsWith(variablePrefix) ? name.slice(variablePrefix.length) : undefined

export const isLimit = (name: string): boolean => Object.hasOwn(Manifest.PartialLimits.fields, name)

const isGenerated = ({ path = "" }: { readonly path?: string }): boolean => path.startsWith(RouterLink.schedulePrefix)

const leavesOf = ([name, value]: Entry): ReadonlyArray<Entry> => {
  if (!Predicate.isObject(value)) return value === undefined ? [] : [[name, value]]
  return Object.entries(value).flatMap(([key, inner]) => leavesOf([`${name}.${key}`, inner]))
}

/** Flattens the settings of a request. Every deploy of a process sends the default memory limit, so that counts only if
 * it is `named`. */
export const ofRequest = (
  { env = {}, limits = {}, options = {} }: Settings,
  named: ReadonlyArray<string> = []
): Flat => {
  const isDefault = limits.memoryMb === SettingChanges.defaultsOf({ options }).memoryMb && !named.includes("memoryMb")
  const schedules = options.schedules?.filter((each) => !isGenerated(each)) ?? []
  const tree = {
    ...isDefault ? Struct.omit(limits, ["memoryMb"]) : limits,
    ...SettingChanges.explicitOptions({ options }),
    environment: undefined,
    hashedAssets: undefined,
    releaseExport: undefined,
    staticDirectory: undefined,
    volumes: undefined,
    health: options.health === WorkerdLink.healthPath ? undefined : options.health,
    schedules: schedules.length === 0 ? undefined : schedules
  }
  return new Map([
    ...Object.entries(env).map(([variable, value]): Entry => [ofVariable(variable), value]),
    ...Object.entries(options.secrets ?? {}).map(([variable, secret]): Entry => [ofVariable(variable), { secret }]),
    ...Object.entries(tree).flatMap(leavesOf)
  ])
}

/** Flattens the settings of a version. A limit that a flag has set counts even at its default value. */
export const ofVersion = (version: Pick<Manifest.Manifest, "limits" | "options"> & Pick<Settings, "env">): Flat => {
  const flags = version.options?.origins?.flags ?? []
  const stored: Readonly<Record<string, number | undefined>> = version.limits
  const flagged = Object.fromEntries(flags.filter(isLimit).map((name) => [name, stored[name] ?? 0]))
  return ofRequest({ ...version, limits: { ...flagged, ...SettingChanges.explicitLimits(version) } }, flags)
}

export const serialize = (value: unknown): string => JSON.stringify(Options.canonical(value)) ?? ""

export const isEqual = (one: unknown, other: unknown): boolean => serialize(one) === serialize(other)

const setOne = (settings: Settings, [name, value]: Entry): Settings => {
  const { env = {}, limits, options: { secrets = {}, ...options } = {} } = settings
  const variable = toVariable(name)
  if (variable !== undefined) {
    const secret = Predicate.isObject(value) ? String(value["secret"]) : undefined
    const references = secret === undefined ? Record.remove(secrets, variable) : { ...secrets, [variable]: secret }
    return {
      limits,
      env: secret === undefined ? { ...env, [variable]: String(value) } : Record.remove(env, variable),
      options: Record.isEmptyRecord(references) ? options : { ...options, secrets: references }
    }
  }
  if (isLimit(name)) return { ...settings, limits: { ...limits, [name]: value } }

  const leaf = name === "schedules" ? [value, options.schedules?.filter(isGenerated) ?? []].flat() : value
  const [key = "", ...path] = name.split(".")
  const branch = path.reduceRight<unknown>((inner, part) => ({ [part]: inner }), leaf)
  return { ...settings, options: SettingChanges.merge(settings.options ?? {}, { [key]: branch }) }
}

/** Returns `settings` with the given values in place of its own. */
export const assign = ({ env, limits, options }: Settings, values: Iterable<Entry>): Settings =>
  [...values].reduce<Settings>(setOne, { env, limits, options })
