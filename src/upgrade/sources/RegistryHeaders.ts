/** Headers with which an OCI registry leads its clients. PURE. */

export interface Challenge {
  readonly scheme: "basic" | "bearer"
  /** `realm`, `service`, `scope`, in lower case */
  readonly parameters: Readonly<Record<string, string>>
}

const scheme = /(?:^|,)\s*(basic|bearer)(?:\s+|$)/gi
const parameter = /([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]+))/g

/** What `WWW-Authenticate` asks for: a token where there is a choice. */
export const challenge = (header: string): Challenge | undefined => {
  const found = [...header.matchAll(scheme)].map((match, index, all): Challenge => ({
    scheme: match[1]?.toLowerCase() === "bearer" ? "bearer" : "basic",
    parameters: Object.fromEntries(
      [...header.slice(match.index + match[0].length, all[index + 1]?.index).matchAll(parameter)]
        .map(([, name = "", quoted, plain]) => [name.toLowerCase(), quoted?.replace(/\\(.)/g, "$1") ?? plain ?? ""])
    )
  }))
  return found.find((one) => one.scheme === "bearer") ?? found[0]
}

/** A sane header is shorter. */
const longest = 4096

/** The next page that `Link` names. */
export const nextPage = (header: string, url: string): string | undefined => {
  for (const [, target = "", rest = ""] of header.slice(0, longest).matchAll(/<([^>]*)>([^<]*)/g)) {
    if (/;\s*rel\s*=\s*"?(?:[^"]*\s)?next(?=["\s;,]|$)/i.test(rest)) return URL.parse(target, url)?.href
  }
  return undefined
}
