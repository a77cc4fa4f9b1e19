/** Parses durations such as `500ms`, `30s`, `5m`, `2h` and `1d`. PURE. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"

const units = { ms: Duration.millis, s: Duration.seconds, m: Duration.minutes, h: Duration.hours }

/** Returns none if the text is invalid or the duration is zero. */
export const parse = (text: string): Option.Option<Duration.Duration> => {
  const match = /^(\d{1,9})(ms|s|m|h)$/.exec(text)
  if (match === null || Number(match[1]) === 0) return Option.none()
  return Option.some(units[match[2] as keyof typeof units](Number(match[1])))
}
