import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFileSync } from "node:child_process"
import * as AcmeClient from "../../../../src/platform/certificates/acme/AcmeClient.ts"
import * as X509 from "../../../../src/platform/certificates/acme/X509.ts"
import * as TestCertificates from "../TestCertificates.ts"

const openssl = (args: string, input: string | Buffer): string =>
  execFileSync("openssl", args.split(" "), { input, encoding: "utf8", stdio: "pipe" })

it.each(["shop.test", `${"a".repeat(63)}.${"b".repeat(63)}.test`])(
  "writes a request for %s that OpenSSL verifies",
  (host) => {
    const request = Buffer.from(X509.createRequest(host, Effect.runSync(AcmeClient.generateKey)), "base64url")
    const text = openssl("req -inform DER -verify -noout -text", request)
    expect(text).toContain(`DNS:${host}\n`)
    expect(/Subject:.*CN/.test(text)).toBe(host.length <= 64)
  }
)

it("identifies a certificate by its issuer's key and its serial number", () => {
  const issuer = TestCertificates.create(["Test CA"])
  const { chain } = TestCertificates.create(["shop.test"], { issuer })
  const [key, serial] =
    X509.identify(chain + issuer.chain)?.split(".").map((part) => Buffer.from(part, "base64url").toString("hex")) ?? []
  const text = openssl("x509 -noout -serial -ext authorityKeyIdentifier", chain).toLowerCase().replaceAll(":", "")
  expect(text).toContain(`serial=${serial?.replace(/^00/, "")}\n`)
  expect(text).toContain(` ${key}\n`)
  expect(X509.identify("not a certificate")).toBeUndefined()
})
