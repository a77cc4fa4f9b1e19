/** What a reader of the log sees: lines, how many were lost, and nodes whose lines are missing. PURE.
 *
 * Boundary: programs read these as lines of JSON; later releases add fields and events. */
import * as Schema from "effect/Schema"
import * as Executor from "../../functions/protocol/Executor.ts"
import * as Line from "./Line.ts"
import * as Since from "./Since.ts"

const place = {
  /** ISO 8601, by the clock of the node */
  at: Schema.String,
  node: Schema.String
}

export const Event = Schema.Union([
  /** A function wrote it, or with `function` null the node itself. */
  Schema.Struct({
    event: Schema.tag("line"),
    ...place,
    level: Line.Level,
    function: Schema.NullOr(Schema.String),
    version: Schema.NullOr(Schema.String),
    callId: Schema.NullOr(Schema.String),
    text: Schema.String,
    /** what a node adds to its own lines */
    fields: Schema.optionalKey(Schema.Record(Schema.String, Schema.String))
  }),
  /** Lines are missing before the next one: they came faster than they are kept, or than the reader takes them. */
  Schema.Struct({
    event: Schema.tag("lost"),
    ...place,
    function: Schema.NullOr(Schema.String),
    lines: Schema.Finite
  }),
  /** The lines of a node are missing, or end here. */
  Schema.Struct({ event: Schema.tag("node"), ...place, problem: Schema.String })
])
export type Event = typeof Event.Type

export const lost = (
  { at, lines, node, ...more }: {
    readonly at: number
    readonly node: string
    readonly lines: number
    readonly function?: string | undefined
  }
): ReadonlyArray<Event> =>
  lines <= 0 ? [] : [{ event: "lost", at: Since.format(at), node, function: more.function ?? null, lines }]

/** Problems of a node. */
export const [left, silent] = ["has left", "does not answer"] as const

export const problem = (at: number, node: string, problem: string): Event => ({
  event: "node",
  at: Since.format(at),
  node,
  problem
})

/** A line, behind what was lost before it. */
export const ofLine = (line: Line.Line): ReadonlyArray<Event> => {
  const { at, callId = null, fields, level, lost: lines = 0, node, text, version = null } = line
  const before = lost({ at, node, lines, function: line.function })
  if (lines > 0 && text === Executor.loss.text && level === Executor.loss.level) return before
  return [
    ...before,
    {
      event: "line",
      at: Since.format(at),
      node,
      level,
      function: line.function ?? null,
      version,
      callId,
      text,
      ...(fields === undefined ? {} : { fields })
    }
  ]
}
