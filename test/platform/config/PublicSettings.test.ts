import { describe, expect, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"
import * as ProgramSettings from "../../../src/platform/config/ProgramSettings.ts"

const resolve = (flags: NodeSettings.Flags, keyed = true) =>
  Result.merge(NodeSettings.resolve({ flags, env: {}, hostname: "box", home: "/home/ada", version: "1", keyed }))

describe("PublicSettings", () => {
  it("accepts a bare port, or an address", () => {
    expect(resolve({ public: "80" }, false)).toMatchObject({ public: { host: "", port: 80 } })
    expect(resolve({ publicTls: "[::]:443" })).toMatchObject({ publicTls: { host: "::" } })
  })

  it.each([
    [{ public: ":80", adminAuth: "off" }, "--admin-auth: must be \"required\""],
    [{ public: ":70000" }, "--public: "],
    [{ public: "http://example.com" }, "is a URL"],
    [{ adminDomain: "admin.example.com" }, "add --public-tls :443"],
    [{ publicTls: ":443", adminDomain: "*.example.com" }, "without a wildcard"],
    [{ publicTls: ":443", adminDomain: "10.0.0.1" }, "is not a host name"]
  ])("rejects %j", (flags, message) => expect(resolve(flags)).toContain(message))

  it("accepts the same shorthands from a program", () => {
    expect(Result.merge(ProgramSettings.resolve({ name: "a", publicTls: ":443", adminDomain: "Admin.Test" })))
      .toMatchObject({ publicTls: { host: "", port: 443 }, adminDomain: "admin.test" })
  })

  it("needs a cluster key for TLS", () => expect(resolve({ publicTls: ":443" }, false)).toContain("shoal key generate"))
})
