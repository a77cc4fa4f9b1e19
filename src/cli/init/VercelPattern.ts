/** Converts Vercel's path patterns to those of `_redirects`, with the parser that Vercel uses. */
import * as Result from "effect/Result"
import { type Key, parse, pathToRegexp } from "path-to-regexp"
import * as ForcedRules from "../../bundler/site/ForcedRules.ts"

export interface Pattern {
  readonly path: string
  /** The placeholders for each group, by its number and by any name. */
  readonly groups: ReadonlyMap<string, string>
  /** Whether a later pattern also matches its paths, so that it is needed only for its groups. */
  readonly isCovered: boolean
}

type Form = readonly [path: string, value: string, isCovered?: boolean]

const maxPatterns = 4

/** Lists the forms that together match the same paths as a group. `next` is the text that follows it, if any. */
const formsOf = (
  { modifier, pattern, prefix, suffix }: Key,
  name: string,
  next: string | undefined
): ReadonlyArray<Form> => {
  const isSegment = /^\[\^\\?\/\][+*]\??$/.test(pattern)
  const isWhole = prefix === "/" && /^(?:\/|(?:\.\w+)+(?:\/|$))/.test(next ?? "/")
  const absent: Form = ["", ""]
  const rest: Form = [`${prefix}*`, ":splat"]
  const isRepeated = pattern === ".+" || (isSegment && /[*+]/.test(modifier))
  if (isRepeated && suffix === "" && /^\.?$/.test(prefix) && /^(?:\.\w+)?$/.test(next ?? "")) return [rest]
  if (suffix !== "" || !/^[/.]?$/.test(prefix) || (pattern !== ".*" && !(isWhole && (isSegment || pattern === ".+")))) {
    return []
  }
  if (isSegment && modifier === "?") return []
  if (isSegment && modifier === "") {
    return [[`/${name}`, name], ...pattern.includes("*") && next === undefined ? [absent] : []]
  }
  if (/[*?]/.test(modifier)) return prefix === "" || (prefix === "/" && next === undefined) ? [rest] : [rest, absent]
  // A final `/*` also matches no segment at all.
  return pattern.includes("*") || next !== undefined
    ? [rest]
    : [[`/${name}`, name, true], [`/${name}/*`, `${name}/:splat`]]
}

/** Rewrites the regular expressions of the older `routes`, and a bare `*`, in the syntax of the other rules. */
const normalize = (source: string): string =>
  source.replace(/^\^|\$$/g, "").replaceAll("\\/", "/").replace(/^(?!\/)/, "/").replace(/\/\?$/, "")
    .replace(/\(\?<(\w+)>/g, ":$1(").replace(/(?<![(\\])\.\*(?![^(]*\))/g, "(.*)")
    .replace(/(?<=\/[\w-]*)\*(?=(?:\\?\.\w+)?(?:\/|$))/, "(.*)")

/** Returns the patterns that together match the same paths as `source`, or none if it has no equivalent. A final
 * wildcard that starts within a segment, as in `/docs(.+)`, becomes `*`, although that may also be empty. */
export const convert = (source: string): ReadonlyArray<Pattern> => {
  const parsed = Result.try(() => parse(normalize(source) || "/", { delimiter: "/" }))
  if (Result.isFailure(parsed) || /\\\w/.test(source)) return []
  let patterns: ReadonlyArray<Pattern> = [{ path: "", groups: new Map(), isCovered: false }]
  let count = 0
  for (const [at, token] of parsed.success.entries()) {
    if (typeof token === "string") {
      if (/[\s()[\]{}|?+*\\^$]|\/:/.test(token)) return []
      patterns = patterns.map((each) => ({ ...each, path: each.path + token }))
      continue
    }
    const number = `${++count}`
    const name = typeof token.name === "string" ? token.name : number
    const next = parsed.success[at + 1]
    const placeholder = /^(?!splat$)[a-z]/i.test(name) ? `:${name}` : `:part${number}`
    const forms = formsOf(token, placeholder, typeof next === "object" ? next.prefix : next)
    patterns = patterns.flatMap(({ groups, path }) =>
      forms.map(([form, value, isCovered = false]) => ({
        path: path + form,
        groups: new Map(groups).set(number, value).set(name, value),
        isCovered
      }))
    )
    if (patterns.length > maxPatterns || patterns.some(({ path }) => /\*.*\*/.test(path))) return []
  }
  return patterns.map((each) => ({ ...each, path: each.path || "/" })).filter(({ path }) => path.startsWith("/"))
}

/** Matches the paths of a `source`, even one that cannot be converted. */
export const toMatcher = (source: string): ForcedRules.Rule => {
  const keys: Array<Key> = []
  const expression = Result.try(() => pathToRegexp(source.replace(/^\/?/, "/"), keys, { delimiter: "/" }))
  return { source: Result.getOrElse(expression, () => ForcedRules.anyPath), names: keys.map(({ name }) => `${name}`) }
}
