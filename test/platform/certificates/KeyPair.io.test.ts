import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import { createPrivateKey, X509Certificate } from "node:crypto"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Pem from "../../../src/os/text/Pem.ts"
import * as KeyPair from "../../../src/platform/certificates/KeyPair.ts"
import { create } from "./TestCertificates.ts"

const root = create(["Test Root"])
const intermediate = create(["Test Intermediate"], { issuer: root })
const leaf = create(["Shop.test", "*.shop.test", "localhost", "127.0.0.1"], { issuer: intermediate })
const bundle = leaf.chain + intermediate.chain + leaf.key
const key = createPrivateKey(leaf.key)

const parse = (...files: ReadonlyArray<string | Buffer>) =>
  KeyPair.parse({ chain: files.map((file) => Pem.fromFile(Buffer.from(file))).join("\n"), key: "" }, 0)

const expected = { chain: leaf.chain + intermediate.chain, key: leaf.key, hosts: ["shop.test", "*.shop.test"] }

describe("KeyPair", () => {
  it.each<[string, ...Array<string | Buffer>]>([
    ["separate files", leaf.chain, intermediate.chain, leaf.key],
    ["a reversed chain with its root and a duplicate", leaf.key, root.chain, intermediate.chain, leaf.chain, bundle],
    ["a BOM and CRLF", `\ufeff${bundle.replaceAll("\n", "\r\n")}\r\n\r\n`],
    ["UTF-16", Buffer.from(`\ufeff${bundle}`, "utf16le")],
    ["indentation", bundle.replace(/^/gm, "    ")],
    ["files joined without a newline", bundle.replaceAll("-\n-", "--")],
    ["a JSON string", JSON.stringify(bundle)],
    ["Latin-1 comments", Buffer.from(`Bag Attributes\n  friendlyName: Müller\n${bundle}`, "latin1")],
    ["DER", new X509Certificate(leaf.chain).raw, intermediate.chain, key.export({ type: "sec1", format: "der" })],
    [
      "the output of `openssl ecparam`",
      expected.chain,
      "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----",
      key.export({ type: "sec1", format: "pem" })
    ]
  ])("reads %s", (_, ...files) => expect(Result.getOrThrow(parse(...files))).toMatchObject(expected))

  const encrypted = { format: "pem", cipher: "aes-256-cbc", passphrase: "secret" } as const

  it.each([
    ["does not match", leaf.chain + root.key],
    ["no private key", leaf.chain],
    ["no certificate", leaf.key],
    ["several private keys", bundle + root.key],
    ["passphrase", leaf.chain + key.export({ type: "pkcs8", ...encrypted })],
    ["passphrase", leaf.chain + key.export({ type: "sec1", ...encrypted })],
    ["truncated", bundle.slice(0, -40)],
    ["corrupt", bundle.replace(/\n.*\n/, "\n")],
    ["signing request", leaf.chain.replaceAll("CERTIFICATE", "CERTIFICATE REQUEST") + leaf.key],
    ["subjectAltName", root.chain + root.key],
    ["too weak", Object.values(create(["weak.test"], { keyType: "rsa:512" })).join("")]
  ])(
    "explains bad input: %s",
    (cause, text) => expect(parse(text)).toEqual(Result.fail(expect.stringContaining(cause)))
  )

  it("notices an expired certificate and a missing intermediate", () => {
    const { expiresAt, hasIssuer } = Result.getOrThrow(parse(leaf.chain, leaf.key))
    expect([hasIssuer, Result.getOrThrow(parse(bundle)).hasIssuer]).toEqual([false, true])
    expect(KeyPair.parse(leaf, expiresAt)).toEqual(Result.fail(expect.stringContaining("expired")))
  })

  it("reports a certificate whose names are damaged", () => {
    const { raw, subjectAltName = "" } = new X509Certificate(leaf.chain)
    const name = subjectAltName.split(", ")[0]?.slice("DNS:".length) ?? ""
    // The tag of a DNS name becomes that of a structure.
    raw[raw.indexOf(Buffer.concat([Buffer.of(0x82, name.length), Buffer.from(name)]))] = 0xa0
    expect(parse(new X509Certificate(raw).toString(), leaf.key)).toEqual(Result.fail("a certificate is corrupt"))
  })

  it("never throws or quotes the input when a file is damaged", () => {
    for (let seed = 1; seed <= 200; seed++) {
      const random = Prng.make(seed)
      const [from, to] = [Prng.below(random, bundle.length), Prng.below(random, bundle.length)]
      const damaged = seed % 2 === 0
        ? bundle.slice(0, from) + bundle.slice(to)
        : `${bundle.slice(0, from)}A${bundle.slice(from + 1)}`
      expect(Result.isFailure(parse(damaged)) ? Result.merge(parse(damaged)) : "", `seed ${seed}`).not.toMatch(/\w{20}/)
    }
  })
})
