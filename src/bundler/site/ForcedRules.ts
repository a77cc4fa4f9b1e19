/** Finds the files that a platform's rules keep from being served. PURE.
 *
 * A forced rule applies even if a file exists. Whatever its status or purpose, it hides the file unless it leads back to
 * it, so no list of protective kinds of rules is needed. */
import { escape as escapeRegExp } from "effect/RegExp"
import * as Result from "effect/Result"
import * as SiteIndex from "../../contract/SiteIndex.ts"
import * as SitePattern from "../../contract/SitePattern.ts"

export interface Rule {
  /** A plain path, or an expression whose groups fill the target. */
  readonly source: string | RegExp
  /** The names of the expression's groups, unless it names them itself. */
  readonly names?: ReadonlyArray<string>
  /** Undefined if the rule refuses the request. */
  readonly target?: string | undefined
  /** Whether it applies only to some requests, so that the others reach the later rules. */
  readonly isConditional?: boolean
}

const origin = /^https?:\/\/[^/]*/i

/** Stands for a pattern that cannot be read, and so may match anything. */
export const anyPath = /^/

/** A rule for one host name that keeps the path only chooses the site's canonical host. */
export const withoutOrigin = (url: string): string => url.replace(origin, "") || "/"

/** Returns a rule that refuses a path in the syntax of `_redirects`. */
export const fromPath = (path: string): Rule =>
  Result.match(SitePattern.parse(withoutOrigin(path).replace(/\?.*/, "")), {
    onFailure: () => ({ source: anyPath }),
    onSuccess: ({ expression, names, text }) => ({ source: expression ? new RegExp(expression, "is") : text, names })
  })

/** Reads a line of `_redirects`, even one that Shoal does not support. Returns undefined unless it is forced. */
export const fromLine = (line: string): Rule | undefined => {
  const [from = "", ...words] = line.slice(0, SitePattern.maxLineLength).replace(/\s#.*/s, "").trim().split(/\s+/)
  const status = words.find((word) => /^\d{3}!$/.test(word))
  if (status === undefined) return undefined

  const [to = "", ...conditions] = [words[words.indexOf(status) - 1], ...words.filter((word) => /^[\w-]+=/.test(word))]
  const hasHost = origin.test(from)
  const refuses = status >= "400" || conditions.some((word) => /^role=/i.test(word))
  const target = hasHost && status.startsWith("3") ? withoutOrigin(to) : to
  return { ...fromPath(from), target: refuses ? undefined : target, isConditional: hasHost || conditions.length > 0 }
}

/** Compiles a regular expression that must match a whole path. */
export const fromRegExp = (text: string): RegExp =>
  Result.getOrElse(Result.try(() => new RegExp(`^(?:${text.replaceAll("(?P<", "(?<")})$`, "i")), () => anyPath)

const globTokens: Readonly<Record<string, string>> = {
  "/**": "(?:/.*)?",
  "**": ".*",
  "*": "[^/]*",
  "?": "[^/]",
  "{": "(?:",
  "@(": "(?:",
  "}": ")",
  ")": ")",
  ",": "|",
  "|": "|"
}

/** Compiles a glob that may have placeholders, such as `/blog/:post*`. */
export const fromGlob = (glob: string): RegExp => {
  if (/[![]|[+*?]\(/.test(glob)) return anyPath

  const tokens = /\/:([a-z]\w*)(\*?)|\/\*\*(?=[/,}]|$)|\*\*|@\(|./gis
  return fromRegExp(
    glob.replace(/^\/?/, "/").replace(tokens, (token, name: string | undefined, star: string) => {
      if (name === undefined) return globTokens[token] ?? escapeRegExp(token)
      return star === "" ? `/(?<${name}>[^/]+)` : `(?:/(?<${name}>.*))?`
    })
  )
}

const keyOf = (path: string): string => path.replace(/\/$/, "").toLowerCase()

/** Returns the path that a rule sends a matching URL to. */
const follow = ({ names = [], source, target }: Rule, url: string): string | undefined => {
  const found = typeof source === "string" ? null : source.exec(url)
  const filled = target?.replace(/\$(\w+)|:([a-z]\w*)[*+]?/gi, (token, first?: string, second?: string) => {
    const name = first ?? second ?? ""
    if (found?.groups !== undefined && name in found.groups) return found.groups[name] ?? ""
    const at = /^\d+$/.test(name) ? Number(name) : names.indexOf(name) + 1
    return at === 0 ? token : found?.[at] ?? ""
  })
  return filled && SitePattern.decodePath(filled.replace(/[?#].*/, "").replace(/^\.?\/*/, "/"))
}

/** Maps each rule to the `paths` that it hides at one of their URLs. The first rule that matches a URL decides. */
export const findHidden = <R extends Rule>(
  rules: ReadonlyArray<R>,
  paths: ReadonlyArray<string>
): ReadonlyMap<R, ReadonlyArray<string>> => {
  const numbered = rules.map((rule, at) => ({ rule, at }))
  const plain = Map.groupBy(numbered, ({ rule: { source } }) => typeof source === "string" ? keyOf(source) : undefined)
  const hides = (urls: ReadonlyArray<string>, url: string): R | undefined => {
    const dynamic = plain.get(undefined)?.filter(({ rule: { source } }) => source instanceof RegExp && source.test(url))
    for (const { rule } of [...plain.get(keyOf(url)) ?? [], ...dynamic ?? []].sort((a, b) => a.at - b.at)) {
      const target = follow(rule, url)
      if (target === undefined || !urls.some((each) => keyOf(each) === keyOf(target))) return rule
      if (rule.isConditional !== true) return undefined
    }
    return undefined
  }

  const hidden = new Map<R, Array<string>>()
  for (const path of rules.length === 0 ? [] : paths) {
    const urls = SiteIndex.urlsOf(`/${path}`.normalize())
    for (const rule of new Set(urls.flatMap((url) => hides(urls, url) ?? []))) {
      const files = hidden.get(rule) ?? []
      files.push(path)
      hidden.set(rule, files)
    }
  }
  return hidden
}
