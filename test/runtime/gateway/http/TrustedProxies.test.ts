import { assert, describe, it } from "@effect/vitest"
import * as TrustedProxies from "../../../../src/runtime/gateway/http/TrustedProxies.ts"

describe("TrustedProxies", () => {
  it("trusts loopback proxies by default, except for the forwarded host", () => {
    const { host, proxy } = TrustedProxies.trust(undefined)
    assert.deepStrictEqual(["127.0.0.1", "127.9.9.9", "::1"].map(proxy), [true, true, true])
    assert.deepStrictEqual(["10.0.0.1", "", "localhost", "::2"].map(proxy), [false, false, false, false])
    assert.isFalse(host)
  })

  it("trusts only the configured addresses and networks", () => {
    const { host, proxy } = TrustedProxies.trust(["10.1.0.0/16", "2001:db8::/32", "192.0.2.1"])
    assert.deepStrictEqual(["10.1.2.3", "2001:db8:1::1", "192.0.2.1"].map(proxy), [true, true, true])
    assert.deepStrictEqual(["10.2.0.1", "2001:db9::1", "192.0.2.2", "127.0.0.1"].map(proxy), [
      false,
      false,
      false,
      false
    ])
    assert.isTrue(host)
    assert.isTrue(TrustedProxies.trust(["loopback"]).proxy("127.0.0.1"))
    assert.isFalse(TrustedProxies.trust(["none"]).proxy("127.0.0.1"))
  })
})
