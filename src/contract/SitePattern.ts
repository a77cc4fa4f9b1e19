/** The path patterns and line format that `_redirects` and `_headers` have in common. PURE.
 *
 * In a pattern, `:name` matches one segment and `*` matches anything. A trailing slash is ignored. */
import * as Result from "effect/Result"

export type Captures = Readonly<Record<string, string>>

export interface Pattern {
  /** The decoded path, as it was written. */
  readonly text: string
  readonly names: ReadonlyArray<string>
  /** Absent if the pattern is a plain path. */
  readonly expression: RegExp | undefined
}

/** A line that is ignored, and the reason. */
export interface Problem {
  readonly line: number
  readonly message: string
}

/** Every request is tested against each pattern that is not a plain path. */
const maxDynamic = 1000
const maxRules = 50_000
export const maxLineLength = 8000

/** Returns the trimmed lines that are neither blank nor comments, with their numbers. */
export const linesOf = (text: string): ReadonlyArray<readonly [line: number, text: string]> =>
  text.split(/\r\n|[\r\n]/).map((each, at) => [at + 1, each.trim()] as const)
    .filter(([, each]) => each !== "" && !each.startsWith("#"))

export const decodePath = (raw: string): string | undefined => {
  try {
    return raw.includes("%") ? decodeURIComponent(raw).normalize() : raw
  } catch {
    return undefined
  }
}

const withoutSlash = (path: string): string => path.endsWith("/") ? path.slice(0, -1) : path

/** With `extensions`, `:name.html` is a placeholder and an extension. Without, it is plain text. */
export const parse = (source: string, extensions = true): Result.Result<Pattern, string> => {
  if (/^https?:\/\//i.test(source)) return Result.fail("rules that match a host name are not supported")
  const text = decodePath(source)?.normalize()
  if (text?.startsWith("/") !== true) return Result.fail("expected a path that starts with /")
  if (source.includes("?")) return Result.fail("rules that match a query string are not supported")
  const names: Array<string> = []
  const tokens = extensions
    ? /\/\*$|\*|(?<=\/):[a-z]\w*(?=(?:\.\w+)*(?:\/|$))|[^\w/]/gi
    : /\/\*$|\*|(?<=\/):[a-z]\w*(?=\/|$)|[^\w/]/gi
  const body = withoutSlash(text).replace(tokens, (token) => {
    if (token.length === 1 && token !== "*") return `\\u${token.charCodeAt(0).toString(16).padStart(4, "0")}`
    names.push(token.endsWith("*") ? "splat" : token.slice(1))
    return token === "/*" ? "(?:/(.*))?" : token === "*" ? "(.*)" : "([^/]+)"
  })
  if (new Set(names).size < names.length) return Result.fail("a path can have only one * and one of each :name")
  return Result.succeed({ text, names, expression: names.length === 0 ? undefined : new RegExp(`^${body}/?$`, "s") })
}

const encodeStrictly = (text: string): string =>
  encodeURIComponent(text).replace(/%(?:2[BCF]|3D|40)/g, decodeURIComponent)

/** Replaces each `:name` in `template` with its capture. Captures are percent-encoded, so a URL cannot add a header, a
 * query or a fragment. */
export const fill = (template: string, captures: Captures, encode = encodeStrictly): string =>
  template.replace(
    /:([a-z]\w*)/gi,
    (token, name: string) => Object.hasOwn(captures, name) ? encode(captures[name]?.toWellFormed() ?? "") : token
  )

/** Returns undefined if the path does not match, or if the pattern is a plain path. */
export const capture = ({ expression, names }: Pattern, path: string): Captures | undefined => {
  const values = expression?.exec(path) ?? undefined
  return values && Object.fromEntries(names.map((name, at) => [name, values[at + 1] ?? ""]))
}

interface Rule {
  readonly line: number
  readonly pattern: Pattern
}

/** Rules in the order of their lines. Plain paths are found without testing each rule. */
export class Table<A extends Rule> {
  readonly rules: Array<A> = []
  readonly #plain = new Map<string, Array<A>>()
  readonly #dynamic: Array<A> = []

  /** Returns the reason if the rule cannot be added. */
  add(rule: A): string | undefined {
    const { expression, text } = rule.pattern
    if (this.rules.length >= maxRules) return `a file is limited to ${maxRules} rules`
    const group = expression === undefined ? this.#plain.get(withoutSlash(text)) ?? [] : this.#dynamic
    if (group.length >= maxDynamic) return `a file is limited to ${maxDynamic} rules that can match the same path`
    if (expression === undefined) this.#plain.set(withoutSlash(text), group)
    group.push(rule)
    this.rules.push(rule)
    return undefined
  }

  match(path: string): ReadonlyArray<readonly [A, Captures]> {
    const found = (this.#plain.get(withoutSlash(path)) ?? []).map((rule): readonly [A, Captures] => [rule, {}])
    for (const rule of this.#dynamic) {
      const captures = capture(rule.pattern, path)
      if (captures !== undefined) found.push([rule, captures])
    }
    return found.sort(([a], [b]) => a.line - b.line)
  }
}
