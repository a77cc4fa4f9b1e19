import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"
import * as SettingTable from "../../../src/platform/config/SettingTable.ts"

const pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"
const files: Readonly<Record<string, string>> = { "ca.pem": `Root\r\n${pem.replaceAll("\n", "\r\n")}\r\n`, empty: "" }
const email = { SHOAL_ACME_EMAIL: "ops@example.com" }

const resolve = (env: Readonly<Record<string, string>>, keyed = true) =>
  NodeSettings.resolve({
    flags: {},
    env,
    keyed,
    textOf: (path) => files[path],
    hostname: "box",
    home: "/",
    version: "1"
  })

describe("AcmeSettings", () => {
  it("gives a replacement node the same settings", () => {
    const config = Result.getOrThrow(
      resolve({ ...email, SHOAL_ACME_DIRECTORY: "https://ca.test", SHOAL_ACME_CA: "ca.pem" })
    )
    expect(config.acme).toEqual({ email: "ops@example.com", directory: "https://ca.test/", ca: pem })
    expect(resolve(SettingTable.toVariables(config))).toEqual(Result.succeed(config))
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
