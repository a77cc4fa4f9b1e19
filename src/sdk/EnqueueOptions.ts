/** Checks the options of `context.enqueue`, which plain JavaScript passes without a type check. An option that was
 * misread would run a job at the wrong time, or drop it as a duplicate. */
import * as TypedJobs from "../contract/protocol/TypedJobs.ts"
import type { EnqueueOptions } from "./Handler.ts"

export interface Checked {
  readonly path: string
  readonly isTyped: boolean
  readonly delayMs: number | undefined
  /** Fits in a header. */
  readonly key: string | undefined
  /** Describes the options that have no effect. */
  readonly ignored: ReadonlyArray<string>
}

const known: Readonly<Record<keyof EnqueueOptions, true>> = {
  job: true,
  path: true,
  headers: true,
  delay: true,
  delayMs: true,
  idempotencyKey: true,
  requeueDead: true,
  onDuplicate: true
}

export const usage: string = `Its options are { ${Object.keys(known).join(", ")} }`

export const invalid = (problem: string, action = "enqueue"): never => {
  throw Object.assign(new TypeError(`cannot ${action} a job: ${problem}`), { reason: "bad-request", retryable: false })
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

/** Explains why `delay` has no effect. Like `job`, it may be a program's own option. */
const findDelayProblem = ({ delay, delayMs }: EnqueueOptions): string | undefined => {
  if (delay !== undefined && delayMs !== undefined) return `"delay" beside "delayMs"`
  return isImmediate(delay) || Number.isFinite(toMillis(delay))
    ? undefined
    : `a "delay" that is neither a duration, such as "7 days", nor a number of milliseconds, so the job runs at once`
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

/** Explains why `job` has no effect. A program may have an option of its own with that name. */
const findJobProblem = ({ job, path }: EnqueueOptions): string | undefined => {
  if ((job ?? null) === null) return undefined
  if (typeof job !== "string" || !TypedJobs.isName(job)) return `a "job" that is not a name of ${TypedJobs.nameRule}`
  return path === undefined ? undefined : `"job" beside "path"`
}

const findIgnored = (options: EnqueueOptions): ReadonlyArray<string> => {
  if (typeof options !== "object") return ["options that are not an object"]

  const unknown = Object.entries(options).filter(([name, value]) => value !== undefined && !Object.hasOwn(known, name))
  return [
    // An object that was passed by mistake may have data for names.
    ...unknown.map(([name]) => /^[a-z_]{1,32}$/i.test(name) ? `the option "${name}"` : "an unknown option"),
    ...[findDelayProblem(options), findJobProblem(options)].filter((problem) => problem !== undefined)
  ]
}

/** Throws an error whose `reason` is `bad-request`. */
export const check = (options: EnqueueOptions): Checked => {
  const { delay, delayMs, idempotencyKey, path } = options
  const job = findJobProblem(options) === undefined ? options.job ?? undefined : undefined
  const givenMs = isImmediate(delay) ? undefined : toMillis(delay)
  const text = toText(idempotencyKey)
  const key = text === undefined || job === undefined ? text : TypedJobs.keyOf(job, text)
  return {
    path: job === undefined ? path ?? "" : TypedJobs.prefix + job,
    isTyped: job !== undefined,
    delayMs: delayMs ?? (Number.isFinite(givenMs) ? givenMs : undefined),
    key: key === undefined ? undefined : toHeader(key),
    ignored: findIgnored(options)
  }
}
