/** Bundling errors and their source locations. */
import * as Schema from "effect/Schema"
import * as Path from "node:path"
import process from "node:process"
import { stripVTControlCharacters } from "node:util"
import { abridge } from "../os/text/Phrase.ts"

/** A problem in a source file. `line` and `column` start at 1, and are 0 if the position is unknown. */
export const Problem = Schema.Struct({
  file: Schema.String,
  line: Schema.Finite,
  column: Schema.Finite,
  message: Schema.String
})
export type Problem = typeof Problem.Type

export const format = ({ column, file, line, message }: Problem): string =>
  line === 0 ? `${file} ${message}` : `${file}:${line}:${column} ${message}`

export const isUnresolved = ({ message }: Problem): boolean => message.startsWith("Could not resolve")

/** The source could not be bundled. Nothing has changed. Retry after fixing the source. */
export class BundleError extends Schema.TaggedError<BundleError>()("BundleError", {
  problems: Schema.Array(Problem),
  /** The program that the start script needs, if the problem is that it is not installed. */
  missingProgram: Schema.optionalKey(Schema.String)
}) {
  override get message(): string {
    return this.problems.map(format).join("\n")
  }
}

export const maxProblems = 20

/** An error or warning from rolldown. */
export interface Diagnostic {
  readonly code?: string | undefined
  readonly message: string
  readonly id?: string | undefined
  readonly loc?: { readonly line: number; readonly column: number; readonly file?: string | undefined } | undefined
}

/** Creates an error about a whole file. */
export const fileError = (file: string, message: string): BundleError =>
  new BundleError({ problems: [{ file: displayPath(file), line: 0, column: 0, message }] })

/** Returns the first line of a diagnostic, without colors or the error code. */
export const plain = (message: string): string =>
  (stripVTControlCharacters(message).split("\n")[0] ?? "").replace(/^\[[A-Z_]+\]\s*/, "").replace(/ in \S+$/, "")

/** Makes a path relative if it is inside the working directory. */
export const displayPath = (file: string): string => {
  const relative = Path.relative(process.cwd(), file)
  return relative.startsWith("..") || relative === "" ? file : relative
}

export const listPaths = (paths: ReadonlyArray<string>, most = 5): string => abridge(paths.map(displayPath), most)

const encoding = /^Could not load (\S+) - .*valid UTF-8/

export const fromDiagnostic = (entry: string, diagnostic: Diagnostic): Problem => {
  const unread = encoding.exec(plain(diagnostic.message))?.[1]
  return unread === undefined ? toProblem(entry, diagnostic) : {
    file: displayPath(Path.resolve(Path.dirname(entry), unread)),
    line: 0,
    column: 0,
    message: "is not UTF-8 text: save it as UTF-8"
  }
}

const toProblem = (entry: string, diagnostic: Diagnostic): Problem => ({
  file: displayPath(diagnostic.loc?.file ?? diagnostic.id ?? entry),
  line: diagnostic.loc?.line ?? 0,
  column: diagnostic.loc === undefined ? 0 : diagnostic.loc.column + 1,
  message: plain(diagnostic.message)
})

const isDiagnostics = (cause: unknown): cause is { readonly errors: ReadonlyArray<Diagnostic> } =>
  typeof cause === "object" && cause !== null && "errors" in cause && Array.isArray(cause.errors)

/** Extracts the problems from an error that one of Shoal's plugins threw and rolldown passed on. */
const ownProblems = (error: Diagnostic): ReadonlyArray<Problem> | undefined =>
  Schema.is(BundleError)(error) ? error.problems : undefined

export const toBundleError = (entry: string, cause: unknown): BundleError => {
  if (Schema.is(BundleError)(cause)) return cause
  if (isDiagnostics(cause)) {
    const problems = cause.errors.flatMap((diagnostic) => ownProblems(diagnostic) ?? fromDiagnostic(entry, diagnostic))
    return new BundleError({ problems: problems.slice(0, maxProblems) })
  }
  return fileError(entry, cause instanceof Error ? plain(cause.message) : String(cause))
}
