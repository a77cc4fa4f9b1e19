/** Parses env files, producing the same values as dotenv. Unlike dotenv, the parser rejects malformed lines and warns
 * about likely mistakes, such as an unquoted `#`. Messages never include a value, because it may be a secret. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { createReadStream } from "node:fs"
import { buffer } from "node:stream/consumers"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import { CommandError } from "../Failure.ts"
import { Session } from "../Session.ts"

export interface Diagnostic {
  readonly line: number
  readonly message: string
}

export interface Parsed {
  readonly variables: Readonly<Record<string, string>>
  readonly warnings: ReadonlyArray<Diagnostic>
}

interface Value {
  readonly text: string
  /** The index at which the value ends in the source text: its closing quote, or the end of the line if unquoted. */
  readonly end: number
  readonly warning?: string
}

const maxBytes = 16 * 1024 * 1024
const maxWarnings = 20
const assignment = /^\s*(?:export\s+)?([A-Za-z_]\w*)\s*=\s*/

const carriageReturn =
  "contains \\r, which is a carriage return in double quotes; use single quotes to keep it as written"

const lineEnd = (source: string, from: number): number => {
  const end = source.indexOf("\n", from)
  return end === -1 ? source.length : end
}

/** Returns the index of the closing quote, which must be followed by a comment or the end of the line. The search stops
 * at the first unescaped quote. If several quotes up to that point qualify, the last one is used. */
const closingQuote = (source: string, start: number): number | undefined => {
  const quote = source.charAt(start)
  const trailer = /[^\S\n]*(?:[#\n]|$)/y
  let found: number | undefined
  for (let at = source.indexOf(quote, start + 1); at !== -1; at = source.indexOf(quote, at + 1)) {
    trailer.lastIndex = at + 1
    if (trailer.test(source)) found = at
    if (source[at - 1] !== "\\") break
  }
  return found
}

const bareValue = (source: string, start: number): Value => {
  const end = lineEnd(source, start)
  const [text = "", comment] = source.slice(start, end).split("#", 2)
  return comment !== undefined && /\S/.test(source.charAt(start + text.length - 1))
    ? {
      text: text.trim(),
      end,
      warning: "is truncated at #, which starts a comment; quote the value to include the rest"
    }
    : { text: text.trim(), end }
}

/** Parses a value that starts with a quote. Returns undefined if the quote is never closed. */
const quotedValue = (source: string, start: number): Value | undefined => {
  const quote = source.charAt(start)
  const end = closingQuote(source, start)
  if (end !== undefined) return { text: source.slice(start + 1, end), end }
  const next = source.indexOf(quote, start + 1)
  if (next === -1) return undefined
  const bare = bareValue(source, start)
  if (next > bare.end) {
    const warning = `spans several lines, and the text after its closing ${quote} is ignored`
    return { text: source.slice(start + 1, next), end: next, warning }
  }
  return bare.text.length > 1 && bare.text.endsWith(quote)
    ? { ...bare, text: bare.text.slice(1, -1) }
    : { ...bare, warning: `has text after its closing ${quote}, so the quotes are kept as part of the value` }
}

export const parse = (text: string): Result.Result<Parsed, Diagnostic> => {
  const source = text.replace(/\r\n?/g, "\n")
  const variables = new Map<string, string>()
  const warnings: Array<Diagnostic> = []
  for (let at = 0, line = 1; at < source.length; at = lineEnd(source, at) + 1, line++) {
    const content = source.slice(at, lineEnd(source, at))
    if (/^\s*(?:#|$)/.test(content)) continue
    const [prefix = "", name] = assignment.exec(content) ?? []
    if (name === undefined) {
      return Result.fail({
        line,
        message: "expected NAME=VALUE, where NAME contains only letters, digits and underscores"
      })
    }
    const first = content.charAt(prefix.length)
    const value = (/["'`]/.test(first) ? quotedValue : bareValue)(source, at + prefix.length)
    if (value === undefined) return Result.fail({ line, message: `the value of ${name} has no closing ${first}` })
    variables.set(name, first === "\"" ? value.text.replaceAll("\\n", "\n").replaceAll("\\r", "\r") : value.text)
    const warning = value.warning ?? (first === "\"" && /\\r(?!\\n)/.test(value.text) ? carriageReturn : undefined)
    if (warning !== undefined && warnings.length < maxWarnings) {
      warnings.push({ line, message: `the value of ${name} ${warning}` })
    }
    line += value.text.split("\n").length - 1
    at = value.end
  }
  return Result.succeed({ variables: Object.fromEntries(variables), warnings })
}

/** Reads the variables in an env file. Warnings are printed if a `Session` is available. */
export const read = Effect.fn("EnvFile.read")(function*(file: string) {
  const bytes = yield* Effect.tryPromise({
    try: () => buffer(createReadStream(file, { end: maxBytes })),
    catch: (cause) => new CommandError({ message: `${file} cannot be read: ${SystemError.messageOf(cause)}` })
  })
  if (bytes.length > maxBytes) {
    return yield* new CommandError({ message: `${file} exceeds the 16 MiB limit for env files` })
  }
  const text = TextFile.decode(bytes)
  // A UTF-16 file without a byte order mark can pass as valid UTF-8, but the decoded text contains NUL characters.
  if (text === undefined || text.slice(0, 2).includes("\0")) {
    return yield* new CommandError({ message: `${file} is not UTF-8 text: save it as UTF-8` })
  }
  const describe = ({ line, message }: Diagnostic): string => `${file}:${line} ${message}`
  const parsed = parse(text)
  if (Result.isFailure(parsed)) return yield* new CommandError({ message: describe(parsed.failure) })
  const session = yield* Effect.serviceOption(Session)
  if (Option.isSome(session)) {
    for (const warning of parsed.success.warnings) yield* session.value.printError(`warning: ${describe(warning)}\n`)
  }
  return parsed.success.variables
})
