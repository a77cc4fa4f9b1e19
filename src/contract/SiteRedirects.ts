/** Parses a site's `_redirects` file, with Netlify's format and semantics. PURE. */
import * as Result from "effect/Result"
import * as SitePattern from "./SitePattern.ts"

export interface Redirect {
  readonly line: number
  readonly pattern: SitePattern.Pattern
  /** A path or URL, which contains only printable ASCII characters. */
  readonly target: string
  /** A 3xx status redirects the client. Any other status serves the target in place. */
  readonly status: number
  /** Whether the rule also applies when a file exists at the path. */
  readonly isForced: boolean
}

export type Redirects = SitePattern.Table<Redirect>

const statuses = [200, 301, 302, 303, 307, 308, 404, 410, 451]

export const isRedirect = (status: number): boolean => status >= 300 && status < 400

const wordsOf = (text: string): ReadonlyArray<string> => text.replace(/\s#.*/s, "").trim().split(/\s+/)

/** Returns the path of a line that hides existing files, either from everyone or from visitors who lack a role. */
export const protectedBy = (text: string): SitePattern.Pattern | undefined => {
  const [source = "", ...rest] = wordsOf(text.slice(0, SitePattern.maxLineLength))
  const isProtective = /^(?:[^\s=]+ )?(?:4\d\d!$|200! (?:.* )?role=)/i.test(rest.join(" "))
  return isProtective ? Result.getOrUndefined(SitePattern.parse(source)) : undefined
}

/** Gives a status to each line that has none. */
export const withDefaultStatus = (text: string, status: number): string =>
  text.replace(/[^\r\n]+/g, (line) => {
    const words = line.length > SitePattern.maxLineLength ? [] : wordsOf(line)
    return words.length === 2 && words[0]?.startsWith("#") !== true ? [...words, status].join(" ") : line
  })

const parseRule = (line: number, text: string, extensions: boolean): Result.Result<Redirect, string> => {
  if (text.length > SitePattern.maxLineLength) return Result.fail("the line is too long")
  const [source = "", to, code = "301", ...rest] = wordsOf(text)
  if (to === undefined) return Result.fail("expected a path, a target and an optional status")
  if ([to, code, ...rest].some((word) => /^[\w-]+=/.test(word))) {
    return Result.fail("conditions and query parameters are not supported")
  }
  const status = Number(/^(\d{3})!?$/.exec(code)?.[1])
  if (!statuses.includes(status) || rest.length > 0) return Result.fail(`expected a status: ${statuses.join(", ")}`)
  const isLocal = /^\/(?![/\\])/.test(to)
  // The host must be literal and end at a delimiter, so that no request can choose where it is redirected to.
  if (!isLocal && !/^https?:\/\/[\w.-]+(?::\d+)?(?:[/?#]|$)/i.test(to)) {
    return Result.fail("expected a target that starts with /, or a URL with a fixed host name")
  }
  if (!isLocal && !isRedirect(status)) return Result.fail("proxying to another server is not supported")
  const target = to.toWellFormed().replace(/[^!-[\]-~]+/g, encodeURIComponent)
  return Result.map(
    SitePattern.parse(source, extensions),
    (pattern) => ({ line, pattern, target, status, isForced: code.endsWith("!") })
  )
}

export const parse = (
  text: string,
  extensions = true
): { redirects: Redirects; problems: ReadonlyArray<SitePattern.Problem> } => {
  const redirects = new SitePattern.Table<Redirect>()
  const problems = SitePattern.linesOf(text).flatMap(([line, each]) => {
    const rule = parseRule(line, each, extensions)
    const message = Result.isFailure(rule) ? rule.failure : redirects.add(rule.success)
    return message === undefined ? [] : [{ line, message }]
  })
  return { redirects, problems }
}

/** Returns a rule's target for a request. `sent` is the request's path before decoding, and must be well formed. A local
 * target never starts with `//`, which would name another host. */
export const targetOf = ({ pattern, target }: Redirect, captures: SitePattern.Captures, sent: string): string => {
  const [path = "", rest = ""] = target.split(/([?#].*)/)
  // `%2F` and `/` are different URLs, so captures keep the client's spelling. Only what is always escaped is decoded.
  const raw = SitePattern.capture(pattern, sent.replace(/(?:%(?:20|[89a-f]\w))+/gi, decodeURIComponent))
  const filled = raw === undefined
    ? SitePattern.fill(path, captures)
    : SitePattern.fill(path, raw, (text) => text.replace(/[^\w!$-/:;=@~]+/g, encodeURIComponent))
  return filled.replace(/^\/+/, "/") + SitePattern.fill(rest, captures)
}

/** Adds a request's query to a target, unless the target has its own. */
export const withQuery = (target: string, query: string): string =>
  target.replace(/^[^#]*/, (start) => start.includes("?") ? start : start + query)
