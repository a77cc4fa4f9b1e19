/** Parses durations such as `500ms`, `30s`, `5m`, `2h` and `1d`. PURE. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"

const units = { ms: Duration.millis, s: Duration.seconds, m: Duration.minutes, h: Duration.hours, d: Duration.days }

/** Returns none for invalid text, and for zero unless `allowZero` is set. */
export const parse = (text: string, { allowZero = false } = {}): Option.Option<Duration.Duration> => {
  const match = /^(\d{1,9})(ms|s|m|h|d)$/.exec(text)
  if (match === null || (Number(match[1]) === 0 && !allowZero)) return Option.none()
  return Option.some(units[match[2] as keyof typeof units](Number(match[1])))
}
