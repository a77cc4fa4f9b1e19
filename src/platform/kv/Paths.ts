/** Maps keys to the paths of their rows, and large values to parts. PURE. */

/** The store's own namespaces, which no function can bind. */
export const conflicts = "!conflicts"
export const receipts = "!receipts"
/** Each key is a namespace, with its size limit in bytes as its metadata. */
export const limits = "!limits"

/** The key of a discarded value in `conflicts` is this tuple's JSON. */
export type Conflict = readonly [
  namespace: string,
  key: string,
  version: string,
  isDeletion: boolean,
  expiresAt: number | null
]

/** SQLite ends text at NUL, so it is escaped in a way that keeps the order and the prefixes of keys. */
export const of = (namespace: string, key: string): string =>
  `${namespace} ${key.replaceAll("\x01", "\x01\x03").replaceAll("\0", "\x01\x02")}`

export const namespaceOf = (path: string): string => path.slice(0, path.indexOf(" "))

export const keyOf = (path: string): string =>
  path.slice(path.indexOf(" ") + 1).replaceAll("\x01\x02", "\0").replaceAll("\x01\x03", "\x01")

/** Orders paths by their UTF-8 bytes, as SQLite does. JavaScript's own order differs for surrogate pairs. */
export const compare = (a: string, b: string): number => {
  let at = 0
  while (at < a.length && a.charCodeAt(at) === b.charCodeAt(at)) at++
  return (a.codePointAt(at) ?? -1) - (b.codePointAt(at) ?? -1)
}

export const isInternal = (path: string): boolean => path.startsWith("!")

/** A larger value is stored as a blob. */
export const maxInlineBytes = 64 * 1024
export const partBytes = 512 * 1024

/** A page of a scan ends with the value that exceeds this size. */
export const pageBytes = 1024 * 1024

export const partsOf = (size: number): ReadonlyArray<number> =>
  Array.from({ length: Math.ceil(size / partBytes) }, (_, index) => index)
