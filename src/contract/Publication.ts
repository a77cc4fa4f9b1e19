/** A version's record of the files that it withholds, which the next deploy compares with its public files. PURE. */
import * as Schema from "effect/Schema"

/** The directory that holds the copies of a function's public files. */
export const directory = ".shoal-public"

/** The record of a function. A static site has the same fields in its settings file. */
export const fileName = `${directory}.json`

/** The most files that a warning names. */
export const maxListed = 200

/** The files in a project's root that configure tools. */
export const toolFile =
  /^(?:package(?:-lock)?\.json|(?:yarn|bun|deno)\.lockb?|pnpm-.*\.yaml|[jt]sconfig.*\.json|(?:vercel|now)\.json|netlify\.toml|wrangler\..*|Procfile)$/

export const Publication = Schema.Struct({
  /** The published directory, relative to the project. */
  root: Schema.String,
  /** The files and directories in it that are not public. */
  withheld: Schema.Array(Schema.String),
  /** Identifies each rule that keeps files from visitors. Another version's files may be served only if it has them all. */
  rules: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The prefix of the paths under `public` and `private`, if the next comparison may ask for those lists. */
  base: Schema.optionalKey(Schema.String),
  /** Set on workerd, if `public` lists the files. */
  isListed: Schema.optionalKey(Schema.Boolean)
})
export type Publication = typeof Publication.Type

/** Returns the line of `.gitignore` that matches one path. */
export const ruleFor = (path: string): string => `/${path.replace(/[*[\]\\]/g, "\\$&")}`

export const withholds = ({ withheld }: Pick<Publication, "withheld">): (path: string) => boolean => {
  const paths = new Set(withheld.map((path) => path.normalize()))
  return (path) => ancestorsOf(path.normalize()).some((each) => paths.has(each))
}

/** Lists a slash-separated path and the directories above it. */
export const ancestorsOf = (path: string): ReadonlyArray<string> =>
  path.split("/").map((_, at, names) => names.slice(0, at + 1).join("/"))
