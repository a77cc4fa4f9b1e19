import { assert, describe, it } from "@effect/vitest"
import { isLoopback } from "../../../src/library/membership/Loopback.ts"

describe("isLoopback", () => {
  it("accepts the forms that sockets, URLs and settings use", () => {
    for (const host of ["localhost", "LocalHost", "127.0.0.1", "127.255.3.9", "::1", "[::1]", "::ffff:127.0.0.1"]) {
      assert.isTrue(isLoopback(host), host)
    }
  })

  it("rejects other addresses and lookalike names", () => {
    const addresses = ["", "0.0.0.0", "::", "::11", "128.0.0.1", "::ffff:10.0.0.1", "127.0.0.256", "127.0.0.1.2"]
    for (const host of [...addresses, "127.0.0.1.example", "localhost.example", "localhost\n"]) {
      assert.isFalse(isLoopback(host), host)
    }
  })
})
