/** Decodes and formats the result of the startup check that runs before a version goes live. Nodes running 0.1.0 do
 * not report this result. PURE. */
import type * as Option from "effect/Option"
import * as Schema from "effect/Schema"

const SourceLocation = Schema.Struct({ file: Schema.String, line: Schema.Finite, column: Schema.Finite })
export type SourceLocation = typeof SourceLocation.Type

/** A failed startup check. The version was not deployed. */
export const StartupFailure = Schema.Struct({
  reason: Schema.Literal("start-failed"),
  name: Schema.String,
  version: Schema.String,
  node: Schema.String,
  /** The error message, without a stack trace. */
  error: Schema.String,
  source: Schema.NullOr(SourceLocation),
  remedy: Schema.NullOr(Schema.String),
  /** The function's last lines of output. */
  lines: Schema.Array(Schema.String),
  /** The version that is still live, if any. */
  serving: Schema.NullOr(Schema.String)
})
export type StartupFailure = typeof StartupFailure.Type

/** Decodes an error response as a failed startup check, if it is one. */
export const decodeFailure = (answer: unknown): Option.Option<StartupFailure> =>
  Schema.decodeUnknownOption(StartupFailure)(answer)

/** Formats a duration as `43 ms` or `1.2 s`. */
export const duration = (millis: number): string =>
  millis < 1000 ? `${Math.round(millis)} ms` : `${(millis / 1000).toFixed(1)} s`

/** Maximum lines of function output to print. The rest is available with --json and in the node's log. */
const maxOutputLines = 10

/** Extracts the offending line from the source `text`, cropped to `width`, with a caret under the column. */
export const excerpt = ({ column, line }: SourceLocation, text: string, width = 100): ReadonlyArray<string> => {
  const code = text.split(/\r?\n/)[line - 1]
  if (code === undefined || code.trim() === "") return []
  const number = `${line} | `
  const room = Math.max(20, width - number.length)
  const indent = code.length - code.trimStart().length
  const at = Math.max(indent, column - 1)
  // Show more context before the error than after it.
  const from = Math.max(indent, Math.min(at - Math.floor(room * 0.7), code.length - room))
  const shown = code.slice(from, from + room).replaceAll("\t", " ")
  return [`${number}${shown}`, `${" ".repeat(number.length + at - from)}^`]
}

/** Formats a failure with its source excerpt. Set `omitOutput` if the caller already displays the function's output. */
export const describe = (
  start: StartupFailure,
  code: ReadonlyArray<string>,
  omitOutput = false
): ReadonlyArray<string> => {
  const { error, lines, name, node, remedy, serving, source } = start
  const [first = "", ...more] = error.split("\n")
  return [
    `${name} failed to start on ${node}: ${first}`,
    ...more,
    ...(source === null
      ? []
      : [`at ${source.file}:${source.line}:${source.column}`, ...code.map((text) => `  ${text}`)]),
    ...(remedy === null ? [] : [remedy]),
    ...(lines.length === 0 || omitOutput
      ? []
      : ["Output:", ...lines.slice(-maxOutputLines).map((text) => `  ${text}`)]),
    serving === null ? `${name} was not deployed.` : `Version ${serving.slice(0, 12)} is still serving.`
  ]
}
