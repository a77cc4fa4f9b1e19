import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as AcmeSettings from "../../src/config/AcmeSettings.ts"

const pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"
const files: Readonly<Record<string, string>> = { "ca.pem": `Root\r\n${pem.replaceAll("\n", "\r\n")}\r\n`, empty: "" }
const email = { SHOAL_ACME_EMAIL: "ops@example.com" }

const resolve = (env: Readonly<Record<string, string>>, keyed = true) =>
  AcmeSettings.resolve((key) => {
    const from = AcmeSettings.settings[key].env
    return env[from] === undefined ? undefined : { from, text: env[from] }
  }, { keyed, textOf: (path) => files[path] })

describe("AcmeSettings", () => {
  it("gives a replacement node the same settings", () => {
    const acme = Result.getOrThrow(
      resolve({ ...email, SHOAL_ACME_DIRECTORY: "https://ca.test", SHOAL_ACME_CA: "ca.pem" })
    )
    expect(acme).toEqual({ email: "ops@example.com", directory: "https://ca.test/", ca: pem })
    expect(resolve(AcmeSettings.toVariables(acme))).toEqual(Result.succeed(acme))
  })

  it.each([
    ["requires --acme-email", resolve({ SHOAL_ACME_DIRECTORY: "https://ca.test" })],
    ["not a valid email address", resolve({ SHOAL_ACME_EMAIL: "ops" })],
    ["shoal key generate", resolve(email, false)],
    ["https://", resolve({ ...email, SHOAL_ACME_DIRECTORY: "http://ca.test" })],
    ["cannot read", resolve({ ...email, SHOAL_ACME_CA: "absent" })],
    ["no certificate", resolve({ ...email, SHOAL_ACME_CA: "empty" })]
  ])("explains bad input: %s", (cause, result) => expect(result).toEqual(Result.fail(expect.stringContaining(cause))))
})
