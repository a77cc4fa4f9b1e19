/** The things that worked on a node before a change, and the rule for comparing them afterwards. PURE. */
import * as Schema from "effect/Schema"

/** Something that should work on a node: `disk`, `isolation`, a function's volume, or a URL with its listener's port. */
export const Outcome = Schema.Struct({
  subject: Schema.String,
  port: Schema.optionalKey(Schema.Int),
  error: Schema.NullOr(Schema.String)
})
export type Outcome = typeof Outcome.Type

/** Names of functions, domains and checks. */
export const Names = Schema.Array(Schema.String.check(Schema.isMaxLength(260))).check(Schema.isMaxLength(64))

export const Baseline = Schema.Struct({
  /** The functions that were running. */
  started: Names,
  /** Those of them whose calls succeeded. */
  served: Names,
  outcomes: Schema.Array(Outcome)
})
export type Baseline = typeof Baseline.Type

/** Something that no longer works. Accepting any of `names` tolerates it. */
export const Regression = Schema.Struct({ names: Schema.Array(Schema.String), text: Schema.String })
export type Regression = typeof Regression.Type

/** A subject that has gone was removed on purpose. Visitors know only the standard ports, so leaving one is an outage. */
export const compare = (before: ReadonlyArray<Outcome>, after: ReadonlyArray<Outcome>): ReadonlyArray<Regression> =>
  before.flatMap(({ error, port, subject }) => {
    const now = after.find((each) => each.subject === subject && (each.port === undefined) === (port === undefined))
    if (error !== null || now === undefined) return []
    const names = subject.split("://")
    if (now.error !== null) return [{ names, text: `${subject} no longer works: ${now.error}` }]
    return port === (names[0] === "https" ? 443 : 80) && now.port !== port
      ? [{ names, text: `${subject} no longer answers on port ${port}, but on ${now.port}` }]
      : []
  })

export const isAccepted = (accepted: ReadonlyArray<string>, names: Regression["names"]): boolean =>
  accepted.some((each) => each === "all" || names.includes(each))

export const describe = (node: string, [first, ...others]: ReadonlyArray<Regression>): string =>
  `on ${node}, ${first?.text}${others.length === 0 ? "" : ` (and ${others.length} more)`}`
