/** Parses `/function/NAME[:alias|@version]/*path`. Nothing is decoded, so the function receives its path and query
 * unchanged. PURE. */

export interface Target {
  readonly name: string
  /** An alias, `@` plus a version prefix, or undefined for the live version. */
  readonly ref: string | undefined
  /** Path and query relative to the function, starting with `/`. */
  readonly url: string
  /** The path prefix that identifies the function, such as `/function/hello`. */
  readonly base: string
}

export const prefix = "/function/"
export const asyncPrefix = "/async-function/"

/** Carries a token in place of `Authorization`, which then belongs to the function. */
export const tokenHeader = "x-shoal-token"

export const isVersion = (ref: string | undefined): boolean => ref?.startsWith("@") === true

/** Whether a URL enqueues a job or names a version, which only an instance or a token may do. */
export const isRestricted = (url: string): boolean =>
  url.startsWith(asyncPrefix) || (url.startsWith(prefix) && isVersion(parse(url)?.ref))

/** Formats a name and reference as they appear in a URL. */
export const format = (name: string, ref: string | undefined): string =>
  ref === undefined ? name : ref.startsWith("@") ? name + ref : `${name}:${ref}`

/** Maximum length of a name, alias or version. */
const maxLength = 128
const nameOf = /^[A-Za-z0-9][A-Za-z0-9._-]*$/
const refOf = /^@?[A-Za-z0-9][A-Za-z0-9._-]*$/

/** Parses a URL that starts with `prefix`. Returns undefined if the name or reference is malformed. */
export const parse = (url: string): Target | undefined => {
  let end = prefix.length
  let split = 0
  for (; end < url.length; end++) {
    const code = url.charCodeAt(end)
    if (code === 0x2f || code === 0x3f) break
    if (split === 0 && (code === 0x3a || code === 0x40)) split = end
  }
  const name = url.slice(prefix.length, split === 0 ? end : split)
  if (name.length > maxLength || !nameOf.test(name)) return undefined
  const rest = end === url.length ? "/" : url.charCodeAt(end) === 0x3f ? `/${url.slice(end)}` : url.slice(end)
  const base = url.slice(0, end)
  if (split === 0) return { name, ref: undefined, url: rest, base }
  const ref = url.slice(url.charCodeAt(split) === 0x40 ? split : split + 1, end)
  return ref.length > maxLength || !refOf.test(ref) ? undefined : { name, ref, url: rest, base }
}
