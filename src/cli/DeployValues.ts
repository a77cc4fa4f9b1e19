/** Parses the environment and limit flags of `shoal deploy`. */
import * as ByteSize from "effect/ByteSize"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Manifest from "../functions/Manifest.ts"
import * as DurationText from "../os/DurationText.ts"
import { UsageError } from "./Failure.ts"

export interface LimitFlags {
  readonly timeout: string | undefined
  readonly memory: string | undefined
  readonly concurrency: string | undefined
  readonly instances: string | undefined
  readonly minInstances?: string | undefined
  readonly body?: string | undefined
  readonly idle?: string | undefined
}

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

export const parseLimits = (flags: LimitFlags): Effect.Effect<Record<string, number>, UsageError> =>
  Effect.gen(function*() {
    const limits: Record<string, number> = {}
    const set = (flag: string, limit: keyof Manifest.Limits, value: number) => {
      limits[limit] = value
      return Effect.mapError(
        Schema.decodeEffect(Manifest.Limits.fields[limit])(value),
        ({ message }) => new UsageError({ message: `--${flag}: ${message}` })
      )
    }
    const whole = [["memory", "memoryMb"], ["concurrency", "concurrency"], ["instances", "instances"]] as const
    for (const [flag, limit] of whole) {
      const text = flags[flag]
      if (text === undefined) continue
      const digits = flag === "memory" ? toMebibytes(text) : text
      if (!/^[1-9]\d{0,8}$/.test(digits)) {
        const unit = flag === "memory" ? " (in MiB) or a size such as 1GiB" : ""
        return yield* new UsageError({ message: `--${flag}: "${text}" is not a positive integer${unit}` })
      }
      yield* set(flag, limit, Number(digits))
    }
    for (const [flag, limit] of [["timeout", "timeoutMs"], ["idle", "idleMs"]] as const) {
      const text = flags[flag]
      if (text === undefined) continue
      const duration = DurationText.parse(text)
      if (Option.isNone(duration)) {
        return yield* new UsageError({
          message: `--${flag}: "${text}" is not a duration; use a value such as 500ms, 30s or 5m`
        })
      }
      yield* set(flag, limit, Duration.toMillis(duration.value))
    }
    if (flags.minInstances !== undefined) {
      yield* set(
        "min-instances",
        "minInstances",
        /^\d{1,9}$/.test(flags.minInstances) ? Number(flags.minInstances) : -1
      )
    }
    if (flags.body !== undefined) {
      const text = /^\d+$/.test(flags.body) ? `${flags.body}B` : flags.body
      const size = Option.flatMap(ByteSize.fromString(text), ByteSize.toNumber)
      if (Option.isNone(size)) {
        return yield* new UsageError({
          message: `--body: "${flags.body}" is not a valid size; use a value such as 500kB or 10MiB`
        })
      }
      yield* set("body", "bodyBytes", size.value)
    }
    return limits
  })
