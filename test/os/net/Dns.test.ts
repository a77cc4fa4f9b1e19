import { assert, describe, it } from "@effect/vitest"
import type * as Dns from "node:dns"
import * as Names from "../../../src/os/net/Dns.ts"

const behind: ReadonlyArray<Dns.LookupAddress> = ["10.0.0.1", "10.0.0.2", "10.0.0.3"].map((address) => ({
  address,
  family: 4
}))

/** Runs a lookup whose results are rotated by `start`. */
const found = (options: { readonly all: boolean; readonly start?: number; readonly none?: boolean }): unknown => {
  let result: unknown
  const lookup = Names.lookupWith(
    (_, asked, callback) => callback(null, asked.all && options.none !== true ? [...behind] : []),
    () => options.start ?? 0
  )
  lookup("members.example", { all: options.all }, (error, address) => {
    result = error?.code ?? address
  })
  return result
}

describe("Dns", () => {
  it("rotates addresses, so that a member does not always find itself", () => {
    const first = [0, 1, 2].map((start) => found({ all: false, start }))
    assert.deepStrictEqual(first, ["10.0.0.1", "10.0.0.2", "10.0.0.3"])
  })

  it("keeps all addresses as fallbacks", () => {
    assert.deepStrictEqual(found({ all: true, start: 2 }), [behind[2], behind[0], behind[1]])
  })

  it("fails for a name with no addresses", () => {
    assert.strictEqual(found({ all: true, none: true }), "ENOTFOUND")
  })
})
