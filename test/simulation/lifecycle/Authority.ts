/** An ACME certificate authority that works in both virtual and real time. One host's certificates last only
 * seconds, so that a renewal is always about to be due. It treats every host as validated, and does not verify signatures. */
import { CertificationRequest } from "@peculiar/asn1-csr"
import { AsnConvert, OctetString } from "@peculiar/asn1-schema"
import * as Asn from "@peculiar/asn1-x509"
import * as Crypto from "node:crypto"
import type { Response } from "../../../src/platform/certificates/acme/AcmeError.ts"
import type { Request } from "../../../src/platform/certificates/acme/AcmeTransport.ts"

export const email = "ops@example.com"
export const shortLivedHost = "short-lived.example.org"
const lifetimeOf = (host: string): number => host === shortLivedHost ? 15_000 : 90 * 86_400_000

interface Order {
  readonly host: string
  /** As with a real CA, an order expires before its certificate does. */
  readonly expiresAt: number
  chain?: string
}

const key = Crypto.generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey
const ecdsaWithSha256 = new Asn.AlgorithmIdentifier({ algorithm: "1.2.840.10045.4.3.2" })

const issue = (host: string, csr: string, now: number): string => {
  const { subject, subjectPKInfo } =
    AsnConvert.parse(Buffer.from(csr, "base64url"), CertificationRequest).certificationRequestInfo
  const names = AsnConvert.serialize(new Asn.SubjectAlternativeName([new Asn.GeneralName({ dNSName: host })]))
  const tbsCertificate = new Asn.TBSCertificate({
    version: Asn.Version.v3,
    serialNumber: Uint8Array.of(1).buffer,
    signature: ecdsaWithSha256,
    issuer: subject,
    validity: new Asn.Validity({ notBefore: new Date(now), notAfter: new Date(now + lifetimeOf(host)) }),
    subject,
    subjectPublicKeyInfo: subjectPKInfo,
    extensions: new Asn.Extensions([
      new Asn.Extension({ extnID: Asn.id_ce_subjectAltName, extnValue: new OctetString(names) })
    ])
  })
  const signature = Crypto.sign("sha256", Buffer.from(AsnConvert.serialize(tbsCertificate)), key)
  const signatureValue = new Uint8Array(signature).buffer
  const certificate = new Asn.Certificate({ tbsCertificate, signatureAlgorithm: ecdsaWithSha256, signatureValue })
  return new Crypto.X509Certificate(Buffer.from(AsnConvert.serialize(certificate))).toString()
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
