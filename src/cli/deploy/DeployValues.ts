/** Parses the environment and limit flags of `shoal deploy`. */
import * as ByteSize from "effect/ByteSize"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as DurationText from "../../os/text/DurationText.ts"
import * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import { UsageError } from "../Failure.ts"
import * as DeployOption from "../options/DeployOption.ts"
import type * as OptionFlags from "../options/OptionFlags.ts"

/** Parses `NAME=VALUE` arguments. A bare `NAME` takes its value from `inherited`. */
export const parseEnv = (
  given: ReadonlyArray<string>,
  inherited: Readonly<Record<string, string | undefined>>
): Effect.Effect<Record<string, string>, UsageError> => {
  const env: Record<string, string> = {}
  for (const text of given) {
    const [, name, value = inherited[text]] = /^([A-Za-z_]\w*)(?:=([\s\S]*))?$/.exec(text) ?? []
    if (name === undefined || typeof value !== "string") {
      const unset = name === undefined ? "" : " or the name of an existing environment variable"
      return Effect.fail(new UsageError({ message: `--env: "${text}" is not NAME=VALUE${unset}` }))
    }
    env[name] = value
  }
  return Effect.succeed(env)
}

/** Returns undefined for an empty list or record, which leaves it out of a request. */
export const nonEmpty = <A extends object>(value: A): A | undefined => Object.keys(value).length > 0 ? value : undefined

/** Converts a size such as `1GB` to MiB. Memory units are always binary, as in Docker. */
const toMebibytes = (text: string): string => {
  const [, amount, unit] = /^(\d+(?:\.\d+)?) ?([MG])(?:i?B|i)?$/i.exec(text) ?? []
  return amount === undefined ? text : String(Math.round(Number(amount) * (unit?.toUpperCase() === "G" ? 1024 : 1)))
}

/** Parses a flag in the unit that the limit's name ends with. On failure, describes the expected input. */
const parseAmount = (limit: string, text: string): Result.Result<number, string> => {
  if (limit.endsWith("Ms")) {
    const ms = Option.map(DurationText.parse(text), Duration.toMillis)
    return Result.fromOption(ms, () => "a duration; use a value such as 500ms, 30s or 5m")
  }
  if (limit.endsWith("Bytes")) {
    const size = Option.flatMap(ByteSize.fromString(/^\d+$/.test(text) ? `${text}B` : text), ByteSize.toNumber)
    return Result.fromOption(size, () => "a valid size; use a value such as 500kB or 10MiB")
  }
  const isMemory = limit.endsWith("Mb")
  const digits = isMemory ? toMebibytes(text) : text
  if (/^\d{1,9}$/.test(digits)) return Result.succeed(Number(digits))
  return Result.fail(isMemory ? "a positive integer (in MiB) or a size such as 1GiB" : "a whole number")
}

/** Returns the limits that the flags set. */
export const parseLimits = (flags: OptionFlags.Values): Effect.Effect<Record<string, number>, UsageError> =>
  Effect.gen(function*() {
    const limits: Record<string, number> = {}
    for (const [limit, schema] of Object.entries(FunctionJson.Limits.fields)) {
      const key = schema.ast.context?.annotations?.["flag"] as keyof OptionFlags.Values
      const text = flags[key]
      if (typeof text !== "string") continue
      const flag = DeployOption.flagName(key)
      const amount = parseAmount(limit, text)
      if (Result.isFailure(amount)) {
        return yield* new UsageError({ message: `--${flag}: "${text}" is not ${amount.failure}` })
      }
      limits[limit] = yield* DeployOption.decodeFlag(flag, schema, amount.success)
    }
    return limits
  })
