/** The catalog record of the certificate for one host name. A certificate with several names is stored once for each
 * name. The latest write wins. */
import * as Schema from "effect/Schema"
import * as Kind from "../catalog/Kind.ts"
import { Sealed } from "../secrets/Sealing.ts"

/** Times are Unix times in milliseconds. */
const Certificate = Schema.Struct({
  /** The PEM certificate chain, starting with the leaf certificate. */
  chain: Schema.String,
  key: Sealed,
  issuer: Schema.String,
  installedAt: Schema.Finite,
  expiresAt: Schema.Finite,
  /** The ACME directory that issued the certificate. Absent if an operator added it. */
  directory: Schema.optionalKey(Schema.String),
  /** The renewal time that the CA suggested. */
  renewAt: Schema.optionalKey(Schema.Finite)
})
export type Certificate = typeof Certificate.Type

const CertificateRecord = Schema.Struct({
  host: Schema.String,
  /** Absent if the certificate was removed. */
  certificate: Schema.optionalKey(Certificate)
})
export type CertificateRecord = typeof CertificateRecord.Type

/** The form in which gateways receive a certificate. */
export interface Served extends Pick<Certificate, "chain" | "key"> {
  readonly host: string
}

export const kind: Kind.Kind<CertificateRecord> = Kind.make({
  name: "certificate",
  schema: CertificateRecord,
  isOver: ({ certificate }) => certificate === undefined,
  toGateway: ({ certificate, host }): Served | undefined =>
    certificate && { host, chain: certificate.chain, key: certificate.key }
})
