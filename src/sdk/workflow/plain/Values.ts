/** The stored form of a plain workflow's values, errors and durations. */
import { stringify, unflatten } from "devalue"
import type { Outcome } from "../Execution.ts"
import { checkSize } from "../Records.ts"
import { NonRetryableError } from "./Workflows.ts"

export interface Failure {
  readonly name: string
  readonly message: string
}

const maxMessageLength = 4000
const builtIns = [TypeError, RangeError, SyntaxError, ReferenceError, URIError, EvalError]

const day = 86_400_000
const units: ReadonlyArray<readonly [spelling: RegExp, ms: number]> = [
  [/^(?:ms|milliseconds?|)$/, 1],
  [/^(?:s|secs?|seconds?)$/, 1000],
  [/^(?:m|mins?|minutes?)$/, 60_000],
  [/^(?:h|hrs?|hours?)$/, 3_600_000],
  [/^(?:d|days?)$/, day],
  [/^(?:w|weeks?)$/, 7 * day],
  [/^months?$/, 30 * day],
  [/^(?:y|years?)$/, 365.25 * day]
]

const toError = ({ message, name, ...rest }: Failure): Error =>
  Object.defineProperty(new (builtIns.find((each) => each.name === name) ?? Error)(message, rest), "name", {
    value: name,
    writable: true,
    configurable: true
  })

/** A view keeps only its own bytes, because a `Buffer` shares its memory with other calls' data. */
const reducers = {
  View: (value: unknown) =>
    ArrayBuffer.isView(value) &&
    [value.constructor.name, value.buffer.slice(value.byteOffset, value.byteOffset + value.byteLength)],
  // Parsed JSON may have this key, which `devalue` refuses.
  Entries: (value: unknown) => Object.hasOwn(Object(value), "__proto__") && Object.entries(Object(value)),
  Error: (value: unknown) =>
    Error.isError(value) && { name: value.name, message: value.message, ..."cause" in value && { cause: value.cause } }
}
const revivers = {
  View: ([type, bytes]: [string, ArrayBuffer]): unknown => Reflect.construct(Reflect.get(globalThis, type), [bytes]),
  Entries: Object.fromEntries,
  Error: toError
}

/** Returns JSON text that keeps dates, maps, bytes and the like. A class's instance becomes a plain object. */
export const encode = (subject: string, value: unknown): string =>
  checkSize(subject, stringify(structuredClone(value), reducers))

export const decode = (json: unknown): unknown => unflatten(json as Parameters<typeof unflatten>[0], revivers)

/** Only a `NonRetryableError` is part of the program's contract. Any other is a defect. */
export const fail = (error: unknown): Outcome => {
  const { isNonRetryable, message = error, name = "Error" } = Object(error)
  const failure = { name: String(name), message: String(message).slice(0, maxMessageLength).toWellFormed() }
  return { reasons: [isNonRetryable === true ? { error: { ...failure, _tag: failure.name } } : { defect: failure }] }
}

export const succeed = (subject: string, value: unknown): Outcome => {
  try {
    return { value: JSON.parse(encode("it", value)) }
  } catch (error) {
    const { message, name } = Object(error)
    return fail({ name, message: `cannot store ${subject}: ${message}` })
  }
}

export const valueOf = (outcome: Outcome | undefined): unknown =>
  outcome !== undefined && "value" in outcome ? decode(outcome.value) : undefined

export const errorOf = (outcome: Outcome | undefined): Error | undefined => {
  const [reason] = outcome !== undefined && "reasons" in outcome ? outcome.reasons : []
  if (reason === undefined) return undefined
  if ("interrupted" in reason) return Object.assign(new Error("the instance was terminated"), { name: "Terminated" })

  const { message, name }: Failure = Object("error" in reason ? reason.error : reason.defect)
  return "error" in reason ? new NonRetryableError(message, name) : toError({ name, message })
}

export const toMillis = (duration: unknown): number => {
  if (typeof duration === "number" && duration >= 0) return duration
  const [, amount, unit = ""] = /^(\d+(?:\.\d+)?) *([a-z]*)$/.exec(String(duration).trim()) ?? []
  const ms = Number(amount) * (units.find(([spelling]) => spelling.test(unit))?.[1] ?? Number.NaN)
  if (Number.isFinite(ms)) return ms
  throw new TypeError(`${String(duration)} is not a duration, such as "5 minutes" or a number of milliseconds`)
}
