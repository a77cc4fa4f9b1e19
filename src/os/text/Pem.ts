/** Reads a TLS certificate and its private key from PEM text. The blocks may be in any order, and the text around them
 * is ignored. Errors never quote the input. */
import * as Result from "effect/Result"
import * as Crypto from "node:crypto"
import * as Tls from "node:tls"
import * as TextFile from "./TextFile.ts"

/** Times are Unix times in milliseconds. */
export interface KeyPair {
  /** The leaf certificate, followed by its intermediates in order. */
  readonly chain: string
  readonly key: string
  /** The DNS names that the certificate is valid for. */
  readonly names: ReadonlyArray<string>
  readonly issuer: string
  readonly validFrom: number
  readonly expiresAt: number
  /** Whether the input contains the certificate that issued the leaf. Clients need that certificate unless they already
   * trust it. */
  readonly hasIssuer: boolean
}

interface Block {
  readonly label: string
  /** Undefined if the block has no end line. */
  readonly body: string | undefined
}

const maxBlocks = 32

const attempt = <A>(run: () => A, problem: string): Result.Result<A, string> =>
  Result.try({ try: run, catch: () => problem })

const blocksOf = (text: string): ReadonlyArray<Block> =>
  text.split("-----BEGIN ").slice(1).map((part) => {
    const label = /^[A-Z0-9 ]{0,40}/.exec(part)?.[0] ?? ""
    const end = part.indexOf(`-----END ${label}-----`)
    return { label, body: end === -1 ? undefined : part.slice(label.length + "-----".length, end) }
  })

/** Rewraps a block that was indented, joined into one line, or copied from JSON with its `\n` escapes. */
const normalize = ({ body = "", label }: Block): string => {
  const lines = body.replace(/\\[rn]|\s/g, "").match(/.{1,64}/g) ?? []
  return `-----BEGIN ${label}-----\n${lines.join("\n")}\n-----END ${label}-----\n`
}

const readKey = (blocks: ReadonlyArray<Block>): Result.Result<Crypto.KeyObject, string> => {
  const keys = blocks.filter(({ label }) => label.endsWith("PRIVATE KEY"))
  const [block] = keys
  if (block === undefined) return Result.fail("no private key found: pass the key file as well as the certificate")
  if (new Set(keys.map(normalize)).size > 1) return Result.fail("found several private keys: pass only one")
  return block.label.startsWith("ENCRYPTED") || block.body?.includes("Proc-Type:") === true
    ? Result.fail("the private key is passphrase-protected: decrypt it with `openssl pkey -in KEY -out plain.key`")
    : attempt(() => Crypto.createPrivateKey(normalize(block)), "the private key is corrupt or in an unsupported format")
}

const readCertificates = (blocks: ReadonlyArray<Block>): Result.Result<Array<Crypto.X509Certificate>, string> => {
  const found = blocks.filter(({ label }) => label.endsWith("CERTIFICATE"))
  if (found.length > 0) {
    return attempt(() => found.map((block) => new Crypto.X509Certificate(normalize(block))), "a certificate is corrupt")
  }
  return Result.fail(
    blocks.some(({ label }) => label.endsWith("CERTIFICATE REQUEST"))
      ? "found a certificate signing request: pass the certificate that your CA issued for it"
      : blocks.some(({ label }) => label === "PKCS7")
      ? "found a PKCS #7 bundle: convert it with `openssl pkcs7 -print_certs -in FILE -out chain.pem`"
      : "no certificate found: expected a block that starts with -----BEGIN CERTIFICATE-----"
  )
}

/** Orders the chain and drops unrelated certificates. The root is dropped too, because clients already have it. */
const chainOf = (leaf: Crypto.X509Certificate, all: ReadonlyArray<Crypto.X509Certificate>) => {
  const chain = new Set([leaf])
  for (const certificate of chain) {
    const issuer = all.find((each) => each.subject !== each.issuer && certificate.checkIssued(each))
    if (issuer !== undefined) chain.add(issuer)
  }
  return [...chain].join("")
}

const issuerOf = ({ issuer }: Crypto.X509Certificate): string =>
  (/^O=(.*)/m.exec(issuer) ?? /^CN=(.*)/m.exec(issuer))?.[1]?.replace(/\\(?=,)/g, "").slice(0, 64) ?? "unknown"

export const parse = (text: string): Result.Result<KeyPair, string> =>
  Result.gen(function*() {
    const blocks = blocksOf(text)
    if (blocks.length > maxBlocks) return yield* Result.fail(`found more than ${maxBlocks} PEM blocks`)
    if (blocks.some(({ body }) => body === undefined)) {
      return yield* Result.fail("a PEM block has no END line, so the file is probably truncated")
    }
    const certificates = yield* readCertificates(blocks)
    const privateKey = yield* readKey(blocks)
    const [leaf] = certificates.filter((certificate) => certificate.checkPrivateKey(privateKey))
      .sort((a, b) => b.validToDate.getTime() - a.validToDate.getTime())
    if (leaf === undefined) {
      return yield* Result.fail(
        "the private key does not match the certificate: pass the key that the certificate was issued for"
      )
    }
    const chain = chainOf(leaf, certificates)
    const key = privateKey.export({ type: "pkcs8", format: "pem" })
    yield* attempt(
      () => Tls.createSecureContext({ cert: chain, key }),
      "the certificate's key or signature is too weak for TLS: use ECDSA, or RSA with at least 2048 bits, and SHA-256"
    )
    // Node.js decodes these fields only when they are read.
    return yield* attempt(() => ({
      chain,
      key,
      names: leaf.subjectAltName?.split(", ").flatMap((name) => name.startsWith("DNS:") ? [name.slice(4)] : []) ?? [],
      issuer: issuerOf(leaf),
      validFrom: leaf.validFromDate.getTime(),
      expiresAt: leaf.validToDate.getTime(),
      hasIssuer: leaf.subject === leaf.issuer || certificates.some((each) => leaf.checkIssued(each))
    }), "a certificate is corrupt")
  })

/** Returns the PEM text of a file, converting it from DER if necessary. Returns undefined for any other format. */
export const fromFile = (bytes: Buffer): string | undefined => {
  // Comments may be in a legacy encoding, but the blocks themselves are ASCII.
  const text = TextFile.decodeLossy(bytes)
  if (text.includes("-----BEGIN ")) return text
  const readers = [
    () => new Crypto.X509Certificate(bytes).toString(),
    ...(["pkcs8", "pkcs1", "sec1"] as const).map((type) => () =>
      Crypto.createPrivateKey({ key: bytes, format: "der", type }).export({ type: "pkcs8", format: "pem" })
    )
  ]
  return readers.map((read) => Result.getOrUndefined(attempt(read, ""))).find((pem) => pem !== undefined)
}
