/** Lists the optional settings of a function version. Each option has its own schema file in this folder. PURE.
 *
 * Options are part of the version hash, so their values must be plain JSON, and an option that is left at its default
 * must be omitted. The admin API returns options to clients, so an option must never contain a secret. */
import * as Predicate from "effect/Predicate"
import * as Schema from "effect/Schema"
import { Jobs } from "./Jobs.ts"
import * as LifecycleOptions from "./LifecycleOptions.ts"
import * as RuntimeOptions from "./RuntimeOptions.ts"
import { Schedules } from "./Schedules.ts"
import { Secrets } from "./Secrets.ts"
import * as Sessions from "./Sessions.ts"
import * as Tasks from "./Tasks.ts"

/** A version's optional settings. They require Shoal 0.3.0 or later on every node. */
export const Options = Schema.Struct({
  secrets: Schema.optionalKey(Secrets),
  schedules: Schema.optionalKey(Schedules),
  ...Sessions.fields,
  ...LifecycleOptions.fields,
  ...Tasks.fields,
  jobs: Schema.optionalKey(Jobs),
  /** Whether the function receives the full request path, including the prefix that it is served under. */
  keepPrefix: Schema.optionalKey(Schema.Boolean),
  runtime: Schema.optionalKey(RuntimeOptions.Runtime),
  static: Schema.optionalKey(RuntimeOptions.Static),
  ...RuntimeOptions.fileFields
})
export type Options = typeof Options.Type

/** Sorts object keys at every level, so that equal options serialize identically. */
export const canonical = (value: unknown): unknown => {
  if (Array.isArray(value)) return value.map(canonical)
  if (!Predicate.isObject(value)) return value
  return Object.fromEntries(Object.keys(value).sort().map((key) => [key, canonical(value[key])]))
}

/** Returns the `options` field to spread into a manifest or request. Returns an empty object if no option is set. */
export const toField = (options: Options = {}): { readonly options?: Options } =>
  Object.keys(options).length === 0 ? {} : { options }

/** Lists the options that require `FeatureLevel.v2`. */
export const needsV2 = (options: Options): ReadonlyArray<string> =>
  Object.keys(options).filter((name) =>
    [LifecycleOptions.fields, RuntimeOptions.fileFields, Tasks.fields].some((fields) => name in fields)
  )

/** Formats the names of the newest options for the start of an error message, as in `using "domains"`. */
export const describe = (options: Options): string => {
  const newest = needsV2(options)
  return `using ${(newest.length > 0 ? newest : Object.keys(options)).map((name) => `"${name}"`).join(" and ")}`
}
