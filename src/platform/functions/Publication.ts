/** A version's record of the files that it withholds, which the next deploy compares with its public files. PURE. */
import * as Schema from "effect/Schema"

/** The directory that holds the copies of a function's public files. */
export const directory = ".shoal-public"

/** The record of a function. A static site has the same fields in its settings file. */
export const fileName = `${directory}.json`

/** The most files that a warning names. */
export const maxListed = 200

export const Publication = Schema.Struct({
  /** The published directory, relative to the project. */
  root: Schema.String,
  /** The files and directories in it that are not public. */
  withheld: Schema.Array(Schema.String)
})
export type Publication = typeof Publication.Type

/** Lists a slash-separated path and the directories above it. */
export const ancestorsOf = (path: string): ReadonlyArray<string> =>
  path.split("/").map((_, at, names) => names.slice(0, at + 1).join("/"))
