/** Parses a site's `_redirects` file, in the format of Netlify and Cloudflare Pages. PURE. */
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

const parseRule = (line: number, text: string): Result.Result<Redirect, string> => {
  if (text.length > SitePattern.maxLineLength) return Result.fail("the line is too long")
  const [source = "", to, code = "301", ...rest] = text.replace(/\s#.*/s, "").trim().split(/\s+/)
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
    SitePattern.parse(source),
    (pattern) => ({ line, pattern, target, status, isForced: code.endsWith("!") })
  )
}

export const parse = (text: string): { redirects: Redirects; problems: ReadonlyArray<SitePattern.Problem> } => {
  const redirects = new SitePattern.Table<Redirect>()
  const problems = SitePattern.linesOf(text).flatMap(([line, each]) => {
    const rule = parseRule(line, each)
    const message = Result.isFailure(rule) ? rule.failure : redirects.add(rule.success)
    return message === undefined ? [] : [{ line, message }]
  })
  return { redirects, problems }
}

/** Returns a rule's target for a request. A local target never starts with `//`, which would name another host. */
export const targetOf = ({ target }: Redirect, captures: SitePattern.Captures): string =>
  SitePattern.fill(target, captures).replace(/^\/+/, "/")

/** Adds a request's query to a target, unless the target has its own. */
export const withQuery = (target: string, query: string): string =>
  target.replace(/^[^#]*/, (start) => start.includes("?") ? start : start + query)
