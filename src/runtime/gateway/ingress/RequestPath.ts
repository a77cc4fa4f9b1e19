/** Normalizes request paths, so that the router and the function agree on which path was requested. PURE. */

/** Matches a path that has a backslash or a dot segment. */
const abnormal = /^[^?]*?(?:\\|\/(?:\.|%2e){1,2}(?:[/?#]|$))/i

/** Resolves dot segments, including percent-encoded ones, and turns backslashes into slashes, as the URL Standard does.
 * The result never climbs above `/`. Nothing is encoded or decoded, and the query is kept. */
export const normalize = (url: string): string => {
  if (!abnormal.test(url)) return url
  const [, path = "", query = ""] = /^([^?#]*)([^#]*)/.exec(url) ?? []
  const kept: Array<string> = []
  const segments = path.split(/[/\\]/).slice(1)
  for (const [at, segment] of segments.entries()) {
    const dots = segment.replace(/%2e/gi, ".")
    if (dots === "..") kept.pop()
    if (dots !== "." && dots !== "..") kept.push(segment)
    else if (at === segments.length - 1) kept.push("")
  }
  return `/${kept.join("/")}${query}`
}

/** Whether a normalized path would climb above `/` on a server that decodes slashes, merges them or drops `;`
 * parameters before it resolves dot segments, as in `/..%2Fsecret`. Such a path cannot be rewritten, because to other
 * servers an encoded slash is data. */
export const mayEscape = (url: string): boolean => {
  if (!/^[^?]*?(?:\.|%2e){2}/i.test(url)) return false
  let depth = 0
  for (const segment of (url.split("?", 1)[0] ?? "").replace(/%2e/gi, ".").split(/\/|%2f|%5c/i)) {
    const name = segment.split(";", 1)[0]
    if (name === ".." && --depth < 0) return true
    if (name !== ".." && name !== "." && name !== "") depth++
  }
  return false
}
