import { assert, describe, it } from "@effect/vitest"
import * as ResponseHeadCache from "../../../../src/runtime/gateway/http/ResponseHeadCache.ts"

const bytesOf = (value: unknown) => new TextEncoder().encode(JSON.stringify(value))
const headOf = (value: string) =>
  bytesOf({ status: 201, headers: [["x-own", value], ["x-shoal-node", "n9"], ["content-length", "5"]] })

describe("ResponseHeadCache", () => {
  it("distinguishes similar heads", () => {
    const heads = new ResponseHeadCache.ResponseHeadCache()
    for (let turn = 0; turn < 3; turn++) {
      for (const value of ["a", "b", "aa", "c", "d", "x".repeat(2000)]) {
        const head = { status: 201, fields: ["x-own", value], length: 5 }
        assert.deepStrictEqual(heads.read(headOf(value)), head)
        assert.deepStrictEqual(heads.read(headOf(value)), head)
      }
    }
  })

  it("is unaffected when the input buffer is reused", () => {
    const heads = new ResponseHeadCache.ResponseHeadCache()
    const bytes = headOf("a")
    heads.read(bytes)
    bytes.set(headOf("b"))
    assert.deepStrictEqual(heads.read(bytes)?.fields, ["x-own", "b"])
    assert.deepStrictEqual(heads.read(headOf("a"))?.fields, ["x-own", "a"])
  })

  it("rejects an invalid head every time", () => {
    const heads = new ResponseHeadCache.ResponseHeadCache()
    for (const junk of [{}, { status: 99, headers: [] }, { status: 200, headers: [["a"]] }, "x"]) {
      assert.isUndefined(heads.read(bytesOf(junk)))
      assert.isUndefined(heads.read(bytesOf(junk)))
    }
  })
})
