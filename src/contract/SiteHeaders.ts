/** Parses a site's `_headers` file, in the format of Netlify and Cloudflare Pages, and applies it. PURE. */
import * as Result from "effect/Result"
import * as SitePattern from "./SitePattern.ts"

/** A header to add, or to remove if it has no value. */
type Change = readonly [name: string, value: string | undefined]

interface Block {
  readonly line: number
  readonly pattern: SitePattern.Pattern
  readonly changes: Array<Change>
}

export type Headers = SitePattern.Table<Block>

const maxChanges = 100

/** Headers that the gateway must control for the response to be valid. */
const reserved =
  /^(?:connection|content-(?:length|range)|date|etag|http2-settings|keep-alive|location|proxy-connection|te|trailer|transfer-encoding|upgrade|x-call-id|x-shoal-.*)$/i

/** Headers that have a single value, so that a later rule replaces the value instead of adding one. */
const single =
  /^(?:access-control-(?:allow-origin|allow-credentials|max-age)|cache-control|content-(?:disposition|encoding|language|type)|cross-origin-.*|expires|last-modified|strict-transport-security|x-content-type-options|x-frame-options)$/i

/** Headers that describe a file, and would be wrong on an error or a redirect. */
const descriptive = /^(?:cache-control|expires|content-(?:disposition|encoding|type))$/i

/** A line without a colon is meant as a path, so the headers below it must not be added to the previous path. */
const pathLine = /^(?:[/*]|https?:\/\/|[^!:]*$)/i

const parseChange = (text: string): Result.Result<Change, string> => {
  if (text.length > SitePattern.maxLineLength) return Result.fail("the line is too long")
  const [, removed, name = removed, value] = /^(?:!\s*([\w-]+)|([\w-]+)\s*:(.*))$/s.exec(text) ?? []
  if (name === undefined) return Result.fail(`expected a path that starts with /, or "Name: value"`)
  if (/^basic-auth$/i.test(name)) return Result.fail("password protection is not supported")
  if (reserved.test(name)) return Result.fail(`${name} cannot be changed`)
  return /^[\t -~]*$/.test(value ?? "")
    ? Result.succeed([name, value?.trim()])
    : Result.fail("a header value can contain only printable ASCII characters")
}

export const parse = (
  text: string,
  extensions = true
): { headers: Headers; problems: ReadonlyArray<SitePattern.Problem> } => {
  const headers = new SitePattern.Table<Block>()
  let changes: Array<Change> | undefined
  const read = (line: number, each: string): string | undefined => {
    if (pathLine.test(each)) {
      const pattern = SitePattern.parse(each.slice(0, SitePattern.maxLineLength), extensions)
      changes = []
      return Result.isFailure(pattern) ? pattern.failure : headers.add({ line, pattern: pattern.success, changes })
    }
    const change = parseChange(each)
    if (Result.isFailure(change)) return change.failure
    if (changes === undefined) return "expected a path before the first header"
    if (changes.length >= maxChanges) return `a path is limited to ${maxChanges} headers`
    changes.push(change.success)
    return undefined
  }
  const problems = SitePattern.linesOf(text).flatMap(([line, each]) => {
    const message = read(line, each)
    return message === undefined ? [] : [{ line, message }]
  })
  return { headers, problems }
}

/** Lists the paths that have a password, which no node asks for. */
export const findPasswords = (text: string): ReadonlyArray<string> => {
  const paths: Array<string> = []
  let path = "/*"
  for (const [, line] of SitePattern.linesOf(text)) {
    if (pathLine.test(line)) path = line
    else if (/^basic-auth\s*:/i.test(line)) paths.push(path)
  }
  return paths
}

/** Applies the rules for `path` to a flat list of header names and values. */
export const apply = (
  headers: Headers,
  { isFile, path }: { readonly path: string; readonly isFile: boolean },
  fields: ReadonlyArray<string>
): ReadonlyArray<string> => {
  const blocks = headers.match(path)
  if (blocks.length === 0) return fields
  let pairs = fields.flatMap((name, at) => at % 2 === 0 ? [[name, fields[at + 1] ?? ""] as const] : [])
  for (const [{ changes }, captures] of blocks) {
    const seen = new Set<string>()
    for (const [name, template] of changes) {
      if (!isFile && descriptive.test(name)) continue
      const key = name.toLowerCase()
      const values = pairs.filter(([each]) => each.toLowerCase() === key).map(([, value]) => value)
      if (key !== "set-cookie" || template === undefined) pairs = pairs.filter(([each]) => each.toLowerCase() !== key)
      if (template === undefined) continue
      const kept = key === "set-cookie" || (single.test(name) && !seen.has(key)) ? [] : values
      pairs.push([name, [...kept, SitePattern.fill(template, captures)].join(", ")])
      seen.add(key)
    }
  }
  return pairs.flat()
}
