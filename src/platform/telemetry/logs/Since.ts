/** Parses the start time of a log query: an ISO 8601 timestamp, or a duration before now such as `10m`. PURE. */
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as DurationText from "../../../os/text/DurationText.ts"

/** Returns the time in epoch milliseconds. */
export const parse = (text: string, now: number): Option.Option<number> => {
  const ago = DurationText.parse(text, { allowZero: true })
  if (Option.isSome(ago)) return Option.some(now - Duration.toMillis(ago.value))
  return /^\d{4}-\d\d-\d\d/.test(text) ? Option.map(DateTime.make(text), DateTime.toEpochMillis) : Option.none()
}

/** Formats a time as ISO 8601, or returns an empty string if it is invalid. */
export const format = (millis: number): string =>
  Option.match(DateTime.make(millis), { onNone: () => "", onSome: DateTime.formatIso })
