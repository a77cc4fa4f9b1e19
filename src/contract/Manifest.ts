/** Describes an immutable function version: its name, bundle digest, environment and limits. PURE.
 *
 * The version is the SHA-256 hash of the text that `canonical` returns. That text excludes the deploy time, so
 * identical deploys produce the same version. */
import * as Schema from "effect/Schema"
import * as Options from "./options/Options.ts"

// The `keywords` annotations appear in the JSON Schema of `function.json`.
const matching = (pattern: RegExp, expected: string) =>
  Schema.makeFilter((text: string) => pattern.test(text) ? undefined : `expected ${expected}`, {
    keywords: { pattern: pattern.source }
  })

const between = (min: number, max: number, unit: string) =>
  Schema.makeFilter((value: number) =>
    Number.isSafeInteger(value) && value >= min && value <= max
      ? undefined
      : `expected an integer from ${min} to ${max} (${unit})`, {
    keywords: { type: "integer", minimum: min, maximum: max }
  })

/** A function name. It must be a DNS label, which makes it safe in URLs and file names. */
export const FunctionName = Schema.String.check(
  matching(
    /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/,
    "a name of 1 to 63 lowercase letters, digits and hyphens, with no leading or trailing hyphen"
  )
).pipe(Schema.brand("FunctionName"))
export type FunctionName = typeof FunctionName.Type

/** A SHA-256 digest in lowercase hex. */
export const Digest = Schema.String.check(matching(/^[0-9a-f]{64}$/, "a SHA-256 digest in lowercase hex"))

/** A named pointer to a function version: 1 to 31 lowercase letters, digits and hyphens, starting with a letter. */
export const Alias = Schema.String.check(
  matching(
    /^[a-z][a-z0-9-]{0,30}$/,
    "an alias of 1 to 31 lowercase letters, digits and hyphens, starting with a letter"
  )
)

/** The alias that is served when a call specifies no version. */
export const live = "live"

/** Maximum bundle size in bytes (16 MiB). */
export const maxBundleBytes = 16 * 1024 * 1024

/** Maximum value of `memoryMb`. */
export const maxMemoryMb = 16_384

/** Maximum value of `timeoutMs` (one hour). */
export const longestCallMs = 3_600_000

/** A function's resource limits. All but `minInstances` apply per node. */
export const Limits = Schema.Struct({
  /** Maximum time from a call's arrival to the end of its response, in milliseconds. If this is left at its default and
   * `maxTimeoutMs` is unset, an app's response or an event stream that has begun may continue. */
  timeoutMs: Schema.Finite.check(between(10, longestCallMs, "milliseconds")),
  /** Heap limit per instance, in MiB. */
  memoryMb: Schema.Finite.check(between(16, maxMemoryMb, "MiB")),
  /** Maximum concurrent calls per instance. */
  concurrency: Schema.Finite.check(between(1, 10_000, "calls")),
  /** Maximum instances per node. If this is left at its default and `maxInstances` is unset, nodes with more cores
   * may run more instances. */
  instances: Schema.Finite.check(between(1, 256, "instances")),
  /** Maximum request body size, in bytes. */
  bodyBytes: Schema.Finite.check(between(0, 1024 * 1024 * 1024, "bytes")),
  /** How long an idle instance is kept, in milliseconds. If this is left at its default and `maxIdleMs` is unset, a
   * handler without background work may stay warm for longer. */
  idleMs: Schema.Finite.check(between(1_000, 86_400_000, "milliseconds")),
  /** Instances to keep running across the cluster, even when idle. */
  minInstances: Schema.optionalKey(Schema.Finite.check(between(0, 10_000, "instances"))),
  /** A hard limit on instances per node. It is present only if a deploy explicitly set `instances` to its default
   * value, and it distinguishes that case from leaving `instances` unset. */
  maxInstances: Schema.optionalKey(Schema.Finite.check(between(1, 256, "instances"))),
  /** Like `maxInstances`, for `concurrency`. */
  maxConcurrency: Schema.optionalKey(Schema.Finite.check(between(1, 10_000, "calls"))),
  /** Like `maxInstances`, for `idleMs`. */
  maxIdleMs: Schema.optionalKey(Schema.Finite.check(between(1_000, 86_400_000, "milliseconds"))),
  /** Like `maxInstances`, for `timeoutMs`. */
  maxTimeoutMs: Schema.optionalKey(Schema.Finite.check(between(10, longestCallMs, "milliseconds")))
})
export type Limits = typeof Limits.Type

/** Default values for limits that a deploy omits. */
export const defaults: Limits = {
  timeoutMs: 30_000,
  memoryMb: 128,
  concurrency: 100,
  instances: 4,
  bodyBytes: 6 * 1024 * 1024,
  idleMs: 300_000
}

/** The default memory limit in the process runtime. It is higher than a worker's default because native memory and
 * child processes also count toward the limit. */
export const processMemoryMb = 512

/** The limits that a deploy overrides. */
export const PartialLimits = Schema.Struct({
  timeoutMs: Schema.optionalKey(Limits.fields.timeoutMs),
  memoryMb: Schema.optionalKey(Limits.fields.memoryMb),
  concurrency: Schema.optionalKey(Limits.fields.concurrency),
  instances: Schema.optionalKey(Limits.fields.instances),
  bodyBytes: Schema.optionalKey(Limits.fields.bodyBytes),
  idleMs: Schema.optionalKey(Limits.fields.idleMs),
  minInstances: Limits.fields.minInstances
})
export type PartialLimits = typeof PartialLimits.Type

const maxEnvironment = 64
const maxEnvironmentLength = 16 * 1024
const variable = /^[A-Za-z_][A-Za-z0-9_]{0,127}$/

/** A function's environment variables, limited to 64 variables and 16,384 characters in total. */
export const Environment = Schema.Record(Schema.String, Schema.String).check(
  Schema.makeFilter((env: Readonly<Record<string, string>>) => {
    const entries = Object.entries(env)
    if (entries.length > maxEnvironment) return `expected at most ${maxEnvironment} variables`
    if (entries.some(([key, value]) => !variable.test(key) || value.includes("\0"))) {
      return "expected variable names that use only letters, digits and _, and values without NUL characters"
    }
    const length = entries.reduce((sum, [key, value]) => sum + key.length + value.length, 0)
    return length > maxEnvironmentLength ? `expected at most ${maxEnvironmentLength} characters in total` : undefined
  })
)

/** One version of a function. */
export const Manifest = Schema.Struct({
  name: FunctionName,
  version: Digest,
  /** The bundle's digest. */
  bundle: Digest,
  /** The bundle's size in bytes. */
  size: Schema.Finite.check(between(1, maxBundleBytes, "bytes")),
  limits: Limits,
  env: Environment,
  /** Absent if no option is set. */
  options: Schema.optionalKey(Options.Options),
  /** When the version was first deployed, in milliseconds since the Unix epoch. */
  createdAt: Schema.Finite.check(between(0, Number.MAX_SAFE_INTEGER, "milliseconds"))
})
export type Manifest = typeof Manifest.Type

/** The manifest fields that determine the version hash. */
export type Draft = Omit<Manifest, "version" | "createdAt">

const sorted = <A>(record: Readonly<Record<string, A>>): ReadonlyArray<readonly [string, A]> =>
  Object.entries(record).sort(([a], [b]) => a < b ? -1 : 1)

/** Serializes a draft for hashing. The SHA-256 of the result is the version. */
export const canonical = (draft: Draft): string =>
  JSON.stringify([
    "shoal-function/1",
    draft.name,
    draft.bundle,
    draft.size,
    sorted(draft.limits),
    sorted(draft.env),
    ...(draft.options === undefined ? [] : [Options.canonical(draft.options)])
  ])

/** Fills in missing limits from `defaults`. */
export const withDefaults = (limits: PartialLimits | undefined): Limits => ({ ...defaults, ...limits })
