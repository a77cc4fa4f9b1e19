/** An ACME certificate authority that works in both virtual and real time. One host's certificates last only
 * seconds, so that a renewal is always about to be due. It treats every host as validated, and does not verify signatures. */
import { CertificationRequest } from "@peculiar/asn1-csr"
import { AsnConvert, OctetString } from "@peculiar/asn1-schema"
import * as Asn from "@peculiar/asn1-x509"
import * as Crypto from "node:crypto"
import type { Response } from "../../../src/platform/certificates/acme/AcmeError.ts"
import type { Request } from "../../../src/platform/certificates/acme/AcmeTransport.ts"
import type { Add } from "../../../src/platform/certificates/CertificateSchemas.ts"

export const email = "ops@example.com"
export const shortLivedHost = "short-lived.example.org"
const lifetimeOf = (host: string): number => host === shortLivedHost ? 15_000 : 90 * 86_400_000

interface Order {
  readonly host: string
  /** As with a real CA, an order expires before its certificate does. */
  readonly expiresAt: number
  chain?: string
}

/** Ed25519 signatures are deterministic, so with a fixed key, a certificate has the same bytes in every run. */
const key = Crypto.createPrivateKey({
  key: Buffer.from("302e020100300506032b657004220420".padEnd(96, "7"), "hex"),
  format: "der",
  type: "pkcs8"
})
const ed25519 = new Asn.AlgorithmIdentifier({ algorithm: "1.3.101.112" })

const sign = (
  host: string,
  fields: Pick<Asn.TBSCertificate, "subject" | "subjectPublicKeyInfo" | "validity">
): string => {
  const names = AsnConvert.serialize(new Asn.SubjectAlternativeName([new Asn.GeneralName({ dNSName: host })]))
  const tbsCertificate = new Asn.TBSCertificate({
    ...fields,
    version: Asn.Version.v3,
    serialNumber: Uint8Array.of(1).buffer,
    signature: ed25519,
    issuer: fields.subject,
    extensions: new Asn.Extensions([
      new Asn.Extension({ extnID: Asn.id_ce_subjectAltName, extnValue: new OctetString(names) })
    ])
  })
  const signature = Crypto.sign(null, Buffer.from(AsnConvert.serialize(tbsCertificate)), key)
  const signatureValue = new Uint8Array(signature).buffer
  const certificate = new Asn.Certificate({ tbsCertificate, signatureAlgorithm: ed25519, signatureValue })
  return new Crypto.X509Certificate(Buffer.from(AsnConvert.serialize(certificate))).toString()
}

const issue = (host: string, csr: string, now: number): string => {
  const { subject, subjectPKInfo } =
    AsnConvert.parse(Buffer.from(csr, "base64url"), CertificationRequest).certificationRequestInfo
  const validity = new Asn.Validity({ notBefore: new Date(now), notAfter: new Date(now + lifetimeOf(host)) })
  return sign(host, { subject, subjectPublicKeyInfo: subjectPKInfo, validity })
}

/** Creates a self-signed certificate that is valid in both virtual and real time. */
export const issueTimeless = ({ host, issuer }: { readonly host: string; readonly issuer: string }): Add => {
  const commonName = new Asn.AttributeTypeAndValue({
    type: "2.5.4.3",
    value: new Asn.AttributeValue({ utf8String: issuer })
  })
  const publicKey = Crypto.createPublicKey(key).export({ type: "spki", format: "der" })
  const chain = sign(host, {
    subject: new Asn.Name([new Asn.RelativeDistinguishedName([commonName])]),
    subjectPublicKeyInfo: AsnConvert.parse(publicKey, Asn.SubjectPublicKeyInfo),
    validity: new Asn.Validity({ notBefore: new Date(0), notAfter: new Date(4e12) })
  })
  return { chain, key: key.export({ type: "pkcs8", format: "pem" }) }
}

export class Authority {
  readonly directory: string
  /** When each short-lived certificate expires, oldest first. */
  readonly expiries: Array<number> = []
  readonly #now: () => number
  readonly #orders: Array<Order> = []

  constructor(origin: string, now: () => number) {
    this.directory = `${origin}/directory`
    this.#now = now
  }

  respond({ data, url }: Request): Response {
    const { origin, pathname } = new URL(url)
    const [, resource, id] = pathname.split("/")
    const now = this.#now()
    const reply = (body: unknown, location = url): Response => ({
      status: location === url ? 200 : 201,
      headers: { date: new Date(now).toUTCString(), "replay-nonce": "nonce", location },
      data: body
    })
    if (resource === "directory") {
      return reply({ newNonce: `${origin}/nonce`, newAccount: `${origin}/account`, newOrder: `${origin}/order` })
    }
    if (resource === "nonce" || resource === "account") return reply({}, `${origin}/account/1`)
    const payload = JSON.parse(Buffer.from((data as { payload: string }).payload, "base64url").toString() || "{}")
    if (id === undefined) {
      const host: string = payload.identifiers[0].value
      this.#orders.push({ host, expiresAt: now + lifetimeOf(host) / 2 })
    }
    const index = id === undefined ? this.#orders.length - 1 : Number(id)
    const order = this.#orders[index]
    if (order === undefined) return { ...reply({}), status: 404 }
    if (resource === "certificate") return reply(order.chain)
    if (resource === "finalize" && order.chain === undefined) {
      order.chain = issue(order.host, payload.csr, now)
      if (order.host === shortLivedHost) {
        this.expiries.push(new Crypto.X509Certificate(order.chain).validToDate.getTime())
      }
    }
    return reply({
      status: resource === "order" && now > order.expiresAt
        ? "invalid"
        : order.chain === undefined
        ? "ready"
        : "valid",
      authorizations: [],
      finalize: `${origin}/finalize/${index}`,
      certificate: `${origin}/certificate/${index}`
    }, `${origin}/order/${index}`)
  }
}
