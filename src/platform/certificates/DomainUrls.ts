/** Works out the URLs at which visitors reach a function's domains. PURE. */
import * as DomainPattern from "../domains/DomainPattern.ts"
import type { Listed } from "./CertificateSchemas.ts"
import * as HostName from "./HostName.ts"

export interface Listeners {
  readonly public?: { readonly port: number } | undefined
  readonly publicTls?: { readonly port: number } | undefined
}

/** Returns no URLs if the node has no public listener. HTTPS is preferred if the host has a certificate or is about to
 * get one. */
export const of = (
  domains: ReadonlyArray<string>,
  { public: plain, publicTls: tls }: Listeners,
  certificates: ReadonlyArray<Pick<Listed, "expiresAt" | "host" | "status">>
): ReadonlyArray<string> => {
  const secure = new Map(
    certificates.filter(({ expiresAt, status }) => expiresAt !== null || status === "pending")
      .map((each) => [each.host, each])
  )
  return domains.flatMap((domain) => {
    const { host, prefix } = DomainPattern.split(domain)
    const isSecure = tls !== undefined && (plain === undefined || HostName.lookup(secure, host) !== undefined)
    const [scheme, port, standard] = isSecure ? ["https", tls.port, 443] : ["http", plain?.port, 80]
    return port === undefined ? [] : [`${scheme}://${host}${port === standard ? "" : `:${port}`}${prefix}/`]
  })
}
