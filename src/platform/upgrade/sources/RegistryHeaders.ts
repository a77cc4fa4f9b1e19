/** Parses the authentication and pagination headers of an OCI registry. PURE. */

export interface Challenge {
  readonly scheme: "basic" | "bearer"
  /** Parameters such as `realm`, `service` and `scope`, with lowercase names. */
  readonly parameters: Readonly<Record<string, string>>
}

const scheme = /(?:^|,)\s*(basic|bearer)(?:\s+|$)/gi
const parameter = /([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]+))/g

/** Parses `WWW-Authenticate`, preferring Bearer over Basic. */
export const parseChallenge = (header: string): Challenge | undefined => {
  const found = [...header.matchAll(scheme)].map((match, index, all): Challenge => ({
    scheme: match[1]?.toLowerCase() === "bearer" ? "bearer" : "basic",
    parameters: Object.fromEntries(
      [...header.slice(match.index + match[0].length, all[index + 1]?.index).matchAll(parameter)]
        .map(([, name = "", quoted, plain]) => [name.toLowerCase(), quoted?.replace(/\\(.)/g, "$1") ?? plain ?? ""])
    )
  }))
  return found.find((one) => one.scheme === "bearer") ?? found[0]
}

const maxLinkLength = 4096

/** Returns the URL of the next page from a `Link` header. */
export const nextPage = (header: string, url: string): string | undefined => {
  for (const [, target = "", rest = ""] of header.slice(0, maxLinkLength).matchAll(/<([^>]*)>([^<]*)/g)) {
    if (/;\s*rel\s*=\s*"?(?:[^"]*\s)?next(?=["\s;,]|$)/i.test(rest)) return URL.parse(target, url)?.href
  }
  return undefined
}
