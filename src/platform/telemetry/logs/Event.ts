/** The events in a log stream. Clients read them as JSON lines, and later releases may add fields and event types.
 * PURE. */
import * as Schema from "effect/Schema"
import * as Executor from "../../../contract/protocol/Executor.ts"
import * as Line from "./Line.ts"
import * as Since from "./Since.ts"

const place = {
  /** An ISO 8601 timestamp from the node's clock. */
  at: Schema.String,
  node: Schema.String
}

export const Event = Schema.Union([
  /** A log line. `function` is null if the line is not associated with a function. */
  Schema.Struct({
    event: Schema.tag("line"),
    ...place,
    level: Line.Level,
    function: Schema.NullOr(Schema.String),
    version: Schema.NullOr(Schema.String),
    callId: Schema.NullOr(Schema.String),
    text: Schema.String,
    /** Log annotations, present only on lines that the node itself logged. */
    fields: Schema.optionalKey(Schema.Record(Schema.String, Schema.String)),
    /** Present only in the request log, where `text` summarizes it. */
    request: Schema.optionalKey(Line.Request)
  }),
  /** Lines were dropped because they arrived faster than they could be stored or read. */
  Schema.Struct({
    event: Schema.tag("lost"),
    ...place,
    function: Schema.NullOr(Schema.String),
    lines: Schema.Finite
  }),
  /** A node's log is unavailable or has ended. */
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

export const [left, silent] = ["has left", "does not answer"] as const

export const problem = (at: number, node: string, problem: string): Event => ({
  event: "node",
  at: Since.format(at),
  node,
  problem
})

const summarize = ({ bytes, client, durationMs, host, method, path, reason, status }: Line.Request): string =>
  `${client} ${method} ${host}${path} ${status} ${bytes ?? "?"}B ${durationMs}ms${reason ? ` ${reason}` : ""}`

/** Converts a line to an event, preceded by a `lost` event if lines were dropped. */
export const ofLine = (line: Line.Line): ReadonlyArray<Event> => {
  const { at, callId = null, fields, level, lost: lines = 0, node, request, text, version = null } = line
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
      ...(request === undefined ? { text } : { text: summarize(request), request }),
      ...(fields === undefined ? {} : { fields })
    }
  ]
}
