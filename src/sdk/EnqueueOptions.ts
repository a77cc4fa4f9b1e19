/** Checks the options of `context.enqueue`, which plain JavaScript passes without a type check. An option that was
 * misread would run a job at the wrong time, or drop it as a duplicate. */
import * as TypedJobs from "../contract/protocol/TypedJobs.ts"
import type { EnqueueOptions } from "./Handler.ts"
import * as KnownOptions from "./KnownOptions.ts"

export interface Checked {
  readonly path: string
  readonly isTyped: boolean
  readonly delayMs: number | undefined
  /** Fits in a header. */
  readonly key: string | undefined
}

export const invalid = (problem: string, action = "enqueue"): never => {
  throw Object.assign(new TypeError(`cannot ${action} a job: ${problem}`), { reason: "invalid", retryable: false })
}

/** The spellings of Effect's `Duration`, which an executor does not load, and of the CLI. */
const units: ReadonlyArray<readonly [spelling: RegExp, ms: number]> = [
  [/^nano(?:s|seconds)?$/, 1e-6],
  [/^micro(?:s|seconds)?$/, 1e-3],
  [/^(?:ms|milli(?:s|seconds)?)$/, 1],
  [/^(?:s|seconds?)$/, 1000],
  [/^(?:m|minutes?)$/, 60_000],
  [/^(?:h|hours?)$/, 3_600_000],
  [/^(?:d|days?)$/, 86_400_000],
  [/^weeks?$/, 604_800_000]
]

const scale = (amount: unknown, unit: string): number => {
  const [, ms] = units.find(([spelling]) => spelling.test(unit)) ?? []
  return typeof amount === "number" && ms !== undefined ? amount * ms : Number.NaN
}

/** Returns NaN for a value that is not a duration. */
const toMillis = (delay: unknown): number => {
  if (typeof delay === "bigint") return scale(Number(delay), "nanos")
  if (typeof delay === "string") {
    const [, amount, unit = ""] = /^(-?\d+(?:\.\d+)?)\s*([a-z]+)$/.exec(delay) ?? []
    return scale(Number(amount), unit)
  }
  if (Array.isArray(delay)) return scale(delay[0], "seconds") + scale(delay[1], "nanos")
  if (typeof delay !== "object" || delay === null) return scale(delay, "millis")

  // A `Duration` describes itself in its JSON. Any other object has an amount for each unit, as in `{ days: 7 }`.
  const fields: unknown = "toJSON" in delay ? JSON.parse(JSON.stringify(delay) ?? "0") : delay
  const { _id, millis, nanos } = Object(fields)
  if (_id === "Duration") return millis === undefined ? scale(Number(nanos), "nanos") : scale(millis, "millis")
  if (typeof fields !== "object") return scale(fields, "")
  return Object.entries(Object(fields)).reduce((sum, [unit, amount = 0]) => sum + scale(amount, unit), 0)
}

/** Includes the result of `isLate && "1 hour"`. */
const isImmediate = (delay: unknown): boolean => [undefined, null, false, "", "0"].includes(delay as string)

/** Converts a `delay` that its rule accepts. */
export const toDelayMs = (delay: unknown): number | undefined => isImmediate(delay) ? undefined : toMillis(delay)

const { text: optionalText, unchecked } = KnownOptions

/** The options that plain and typed jobs have in common. */
export const shared: KnownOptions.KnownOptions<Pick<EnqueueOptions, "delay" | "idempotencyKey" | "onDuplicate">> = {
  delay: {
    accepts: (value) => Number.isFinite(toDelayMs(value) ?? 0),
    expected: `a number of milliseconds, or a duration in units up to weeks, such as "30 days"`
  },
  idempotencyKey: unchecked,
  onDuplicate: { accepts: (value) => value === null || typeof value === "function", expected: "a function" }
}

const known: KnownOptions.KnownOptions<EnqueueOptions & { requeueDead: unknown }> = {
  job: {
    accepts: (value) => value === null || (typeof value === "string" && TypedJobs.isName(value)),
    expected: `a name of ${TypedJobs.nameRule}`
  },
  path: optionalText,
  headers: { accepts: (value) => typeof value === "object", expected: "an object of names and values" },
  delayMs: unchecked,
  ...shared,
  // Deployed bundles pass it.
  requeueDead: { accepts: (value) => value === true, expected: "removed: a dead job frees its key", isUnlisted: true }
}

/** Returns undefined for a missing key, such as a header that the request lacks. */
const toText = (key: unknown): string | undefined => {
  if (key === undefined || key === null || key === false) return undefined

  // These values convert to a constant string, so all jobs would share one key.
  const text = `${key as string}`
  const isConstant = Number.isNaN(key) || (typeof key !== "string" && text.startsWith("[object "))
  if (isConstant || typeof key === "function") return invalid("the idempotency key must be a string or a number")
  return text === "" ? invalid("the idempotency key is empty; for none, pass null") : text
}

const isSpace = (character: string): boolean => "\t\n\r ".includes(character)

/** Removes the white space that a header would lose, which is less than `trim` removes. */
const trimHeader = (text: string): string => {
  let start = 0
  let end = text.length
  while (start < end && isSpace(text.charAt(start))) start++
  while (start < end && isSpace(text.charAt(end - 1))) end--
  return text.slice(start, end)
}

/** A key that fits in a header is sent as one, so that it matches the same key from an HTTP client. */
const toHeader = (key: string): string => {
  const value = trimHeader(key)
  if (/^[\t -~\x80-\xff]{1,255}$/.test(value)) return value
  return `sha256:${process.getBuiltinModule("node:crypto").hash("sha256", JSON.stringify(key))}`
}

/** Takes the arguments after the body. Throws an error whose `reason` is `invalid`. */
export const check = (options: EnqueueOptions, ...more: ReadonlyArray<unknown>): Checked => {
  const problem = KnownOptions.findProblem("enqueue()", known, [options, ...more])
  if (problem !== undefined) invalid(problem)

  const { delay, delayMs, idempotencyKey, path } = options
  const job = options.job ?? undefined
  const givenMs = toDelayMs(delay)
  if (givenMs !== undefined && typeof delayMs === "number") invalid(`pass either "delay" or "delayMs"`)
  if (job !== undefined && typeof path === "string") invalid(`pass either "job" or "path"`)

  const text = toText(idempotencyKey)
  const key = text === undefined || job === undefined ? text : TypedJobs.keyOf(job, text)
  return {
    path: job === undefined ? path ?? "" : TypedJobs.prefix + job,
    isTyped: job !== undefined,
    delayMs: delayMs ?? givenMs,
    key: key === undefined ? undefined : toHeader(key)
  }
}
