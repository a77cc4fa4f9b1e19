import { describe, expect, it } from "@effect/vitest"
import { CertificateStore } from "../../../../src/runtime/gateway/certificates/CertificateStore.ts"
import { ValueFeed } from "../../../../src/runtime/gateway/ValueFeed.ts"
import * as TestCertificates from "../../../platform/certificates/TestCertificates.ts"

const { chain, key } = TestCertificates.create(["shop.test"])

const setUp = () => {
  const values = new ValueFeed()
  const readable = new Set(["sealed"])
  const store = new CertificateStore(values, { open: (sealed) => readable.has(sealed) ? key : undefined })
  const set = (host: string, sealed?: string) =>
    values.update([{ kind: "certificate", name: host, value: sealed && { host, chain, key: sealed } }])
  return { readable, store, set }
}

describe("CertificateStore", () => {
  it("prefers an exact name, and matches a wildcard against one label", async () => {
    const { set, store } = setUp()
    set("*.shop.test", "sealed")
    set("www.shop.test", "sealed")
    const wildcard = await store.contextFor("a.shop.test")
    expect(await store.contextFor("WWW.shop.test.")).not.toBe(wildcard)
    set("www.shop.test")
    expect(await store.contextFor("www.shop.test")).toBe(wildcard)
    expect(["a.shop.test", "shop.test", "a.b.shop.test", ""].filter((host) => store.has(host))).toEqual(["a.shop.test"])
  })

  it("keeps the old certificate until the new one can be decrypted", async () => {
    const { readable, set, store } = setUp()
    set("shop.test", "sealed")
    const old = await store.contextFor("shop.test")
    set("shop.test", "sealed with a new key")
    expect(await store.contextFor("shop.test")).toBe(old)
    readable.add("sealed with a new key")
    expect(await store.contextFor("shop.test")).toSatisfy((context) => context !== undefined && context !== old)
  })
})
