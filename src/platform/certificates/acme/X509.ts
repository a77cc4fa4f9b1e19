/** Writes certificate signing requests, and reads the identifiers of issued certificates. */
import { Attributes, CertificationRequest, CertificationRequestInfo } from "@peculiar/asn1-csr"
import { AsnConvert, OctetString } from "@peculiar/asn1-schema"
import * as Asn from "@peculiar/asn1-x509"
import * as Redacted from "effect/Redacted"
import * as Crypto from "node:crypto"

const oids = {
  commonName: "2.5.4.3",
  extensionRequest: "1.2.840.113549.1.9.14",
  ecdsaWithSha256: "1.2.840.10045.4.3.2"
}
const maxCommonNameLength = 64

const base64url = (bytes: ArrayBuffer): string => Buffer.from(bytes).toString("base64url")

/** Returns a signing request for one host, in the base64url encoding that ACME uses. `key` must be an ECDSA key. */
export const createRequest = (host: string, key: Redacted.Redacted<string>): string => {
  const privateKey = Redacted.value(key)
  const value = new Asn.AttributeValue({ utf8String: host })
  const commonName = new Asn.RelativeDistinguishedName([
    new Asn.AttributeTypeAndValue({ type: oids.commonName, value })
  ])
  const names = AsnConvert.serialize(new Asn.SubjectAlternativeName([new Asn.GeneralName({ dNSName: host })]))
  const extension = new Asn.Extension({ extnID: Asn.id_ce_subjectAltName, extnValue: new OctetString(names) })
  const values = [AsnConvert.serialize(new Asn.Extensions([extension]))]
  const publicKey = Crypto.createPublicKey(privateKey).export({ type: "spki", format: "der" })
  const info = new CertificationRequestInfo({
    subject: new Asn.Name(host.length <= maxCommonNameLength ? [commonName] : []),
    subjectPKInfo: AsnConvert.parse(publicKey, Asn.SubjectPublicKeyInfo),
    attributes: new Attributes([new Asn.Attribute({ type: oids.extensionRequest, values })])
  })
  const signature = Crypto.sign("sha256", Buffer.from(AsnConvert.serialize(info)), privateKey)
  return base64url(AsnConvert.serialize(
    new CertificationRequest({
      certificationRequestInfo: info,
      signatureAlgorithm: new Asn.AlgorithmIdentifier({ algorithm: oids.ecdsaWithSha256 }),
      signature: new Uint8Array(signature).buffer
    })
  ))
}

/** Returns the ID by which a CA knows the first certificate in a chain (RFC 9773, section 4.1), or undefined if the
 * certificate does not name its issuer's key. */
export const identify = (chain: string): string | undefined => {
  try {
    const { extensions, serialNumber } =
      AsnConvert.parse(new Crypto.X509Certificate(chain).raw, Asn.Certificate).tbsCertificate
    const extension = extensions?.find(({ extnID }) => extnID === Asn.id_ce_authorityKeyIdentifier)
    const issuerKey = extension && AsnConvert.parse(extension.extnValue, Asn.AuthorityKeyIdentifier).keyIdentifier
    return issuerKey && `${base64url(issuerKey.buffer)}.${base64url(serialNumber)}`
  } catch {
    // OpenSSL accepts some certificates that this parser does not. They are renewed without the CA's advice.
    return undefined
  }
}
