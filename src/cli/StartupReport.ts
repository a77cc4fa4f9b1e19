/** The start of a version before it became live, as a node reports it, and as text for people. PURE.
 *
 * Boundary: the shapes are those of the administration's answers to a deploy. A node of release 0.1.0
 * reports no starts, so everything about them is optional. */
import type * as Option from "effect/Option"
import * as Schema from "effect/Schema"

/** The start of a version that is live now. */
export const Started = Schema.Struct({ node: Schema.String, tookMs: Schema.Finite })
export type Started = typeof Started.Type

const Place = Schema.Struct({ file: Schema.String, line: Schema.Finite, column: Schema.Finite })
export type Place = typeof Place.Type

/** Why a version did not start; nothing of it is live. */
export const Failed = Schema.Struct({
  reason: Schema.Literal("start-failed"),
  name: Schema.String,
  version: Schema.String,
  node: Schema.String,
  /** What happened, without the stack. */
  error: Schema.String,
  source: Schema.NullOr(Place),
  remedy: Schema.NullOr(Schema.String),
  /** The last lines it wrote. */
  lines: Schema.Array(Schema.String),
  /** The version that serves, if there is one. */
  serving: Schema.NullOr(Schema.String)
})
export type Failed = typeof Failed.Type

/** The verdict in a node's error, if that is about a start. */
export const failed = (answer: unknown): Option.Option<Failed> => Schema.decodeUnknownOption(Failed)(answer)

/** `43 ms`, `1.2 s`. */
export const duration = (millis: number): string =>
  millis < 1000 ? `${Math.round(millis)} ms` : `${(millis / 1000).toFixed(1)} s`

/** Lines that a reader takes in; the whole is in --json and in the log of the node. */
const shownLines = 10

/** The line of the place in at most `width` columns, with a mark under the column; `text` is that of the file. */
export const excerpt = ({ column, line }: Place, text: string, width = 100): ReadonlyArray<string> => {
  const code = text.split(/\r?\n/)[line - 1]
  if (code === undefined || code.trim() === "") return []
  const number = `${line} | `
  const room = Math.max(20, width - number.length)
  const indent = code.length - code.trimStart().length
  const at = Math.max(indent, column - 1)
  // What is before the place says more than what is behind it.
  const from = Math.max(indent, Math.min(at - Math.floor(room * 0.7), code.length - room))
  const shown = code.slice(from, from + room).replaceAll("\t", " ")
  return [`${number}${shown}`, `${" ".repeat(number.length + at - from)}^`]
}

/** What went wrong, line by line; `code` is the excerpt of the source, if it is at hand. `isHeard`: what the function writes
 * is shown anyway. */
export const describe = (start: Failed, code: ReadonlyArray<string>, isHeard = false): ReadonlyArray<string> => {
  const { error, lines, name, node, remedy, serving, source } = start
  const [first = "", ...more] = error.split("\n")
  return [
    `${name} failed to start on ${node}: ${first}`,
    ...more,
    ...(source === null
      ? []
      : [`at ${source.file}:${source.line}:${source.column}`, ...code.map((text) => `  ${text}`)]),
    ...(remedy === null ? [] : [remedy]),
    ...(lines.length === 0 || isHeard ? [] : ["Output:", ...lines.slice(-shownLines).map((text) => `  ${text}`)]),
    serving === null ? `${name} was not deployed.` : `Version ${serving.slice(0, 12)} is still serving.`
  ]
}
