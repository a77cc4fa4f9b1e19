/** Decodes and formats the result of the startup check that runs before a version goes live. PURE. */
import type * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SemVer from "effect/SemVer"
import * as SemVerRange from "effect/SemVerRange"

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
  nodeVersion: Schema.optionalKey(Schema.String),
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

/** Explains that the cluster's Node.js is outside a project's `engines`. Returns undefined if it is not, or if either is
 * unknown. */
export const engineMismatch = (nodeRange = "*", nodeVersion = ""): string | undefined => {
  const parsed = Result.all([SemVerRange.parse(nodeRange), SemVer.parse(nodeVersion)])
  if (Result.isFailure(parsed) || SemVerRange.matches(parsed.success[0], SemVer.release(parsed.success[1]))) {
    return undefined
  }
  return `package.json asks for Node.js ${nodeRange}, but the cluster runs ${nodeVersion}. To use another version, run ` +
    `\`npm install node@VERSION\` and start the app with node_modules/node/bin/node`
}

/** Lines of function output to print. The rest is available with --json and in the node's log. */
const maxOutputLines = 10

/** A stack trace can push its error's message out of the last lines, so it gets all those that the node sent. */
const outputOf = (lines: ReadonlyArray<string>): ReadonlyArray<string> => {
  const last = lines.slice(-maxOutputLines)
  return last.some((line) => /^\s+at \S/.test(line)) ? lines : last
}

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
  omitOutput = false,
  nodeRange?: string
): ReadonlyArray<string> => {
  const { error, lines, name, node, nodeVersion, remedy, serving, source } = start
  const engine = nodeRange === undefined || nodeVersion === undefined
    ? []
    : [engineMismatch(nodeRange, nodeVersion) ?? `The cluster runs Node.js ${nodeVersion}.`]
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
      : ["Output:", ...outputOf(lines).map((text) => `  ${text}`)]),
    ...engine,
    serving === null ? `${name} was not deployed.` : `Version ${serving.slice(0, 12)} is still serving.`
  ]
}
