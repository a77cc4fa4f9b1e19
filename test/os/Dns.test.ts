import { assert, describe, it } from "@effect/vitest"
import type * as Dns from "node:dns"
import * as Names from "../../src/os/Dns.ts"

const behind: ReadonlyArray<Dns.LookupAddress> = ["10.0.0.1", "10.0.0.2", "10.0.0.3"].map((address) => ({
  address,
  family: 4
}))

/** What a look-up gives that begins at `start`. */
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
  it("begin with any of their addresses, so that nobody finds only itself", () => {
    const first = [0, 1, 2].map((start) => found({ all: false, start }))
    assert.deepStrictEqual(first, ["10.0.0.1", "10.0.0.2", "10.0.0.3"])
  })

  it("keep all addresses, for when one does not answer", () => {
    assert.deepStrictEqual(found({ all: true, start: 2 }), [behind[2], behind[0], behind[1]])
  })

  it("without an address are an error", () => {
    assert.strictEqual(found({ all: true, none: true }), "ENOTFOUND")
  })
})
