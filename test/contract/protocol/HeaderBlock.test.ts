import { assert, describe, it } from "@effect/vitest"
import * as HeaderBlock from "../../../src/contract/protocol/HeaderBlock.ts"

const pairs: Array<HeaderBlock.Pair> = [["ab", "a: 0"], ["a", "1"], ["empty", ""], ["a", "2"]]
const block = HeaderBlock.fromPairs(pairs)

describe("HeaderBlock", () => {
  it("round-trips pairs", () => {
    assert.deepStrictEqual(HeaderBlock.toPairs(block), pairs)
    assert.deepStrictEqual(HeaderBlock.toPairs(""), [])
  })

  it("finds a header only by its whole name", () => {
    assert.deepStrictEqual(["a", "b", "empty"].map((name) => HeaderBlock.get(block, name)), ["1", undefined, ""])
  })

  it("replaces every value of a header", () => {
    assert.deepStrictEqual(HeaderBlock.toPairs(HeaderBlock.set(block, "a", "3")), [pairs[0], pairs[2], ["a", "3"]])
  })

  it("does not let a name or value add a header", () => {
    const injected = HeaderBlock.set(HeaderBlock.fromPairs([["a\nb", "c\r\nx: 1"]]), "d", "e\r\ny: 2")
    assert.deepStrictEqual(HeaderBlock.toPairs(injected), [["a b", "c  x: 1"], ["d", "e  y: 2"]])
  })

  it("counts headers", () => {
    assert.deepStrictEqual([3, 4].map((limit) => HeaderBlock.exceeds(block, limit)), [true, false])
  })
})
