/** A moment as people and programs give it: a time in ISO 8601, or how long ago, such as `10m`. PURE. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"

const units: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 }

/** Milliseconds since the epoch. */
export const parse = (text: string, now: number): Option.Option<number> => {
  const ago = /^(\d{1,9})(ms|s|m|h|d)$/.exec(text)
  if (ago !== null) return Option.some(now - Number(ago[1]) * (units[ago[2] ?? ""] ?? 0))
  return /^\d{4}-\d\d-\d\d/.test(text) ? Option.map(DateTime.make(text), DateTime.toEpochMillis) : Option.none()
}

/** ISO 8601, or nothing for what is no time. */
export const format = (millis: number): string =>
  Option.match(DateTime.make(millis), { onNone: () => "", onSome: DateTime.formatIso })
