import { assert, describe, it } from "@effect/vitest"
import * as TextHash from "../../../src/library/swim/TextHash.ts"

/** Reference FNV-1a over UTF-16LE bytes, without the final mix. */
const published = (text: string): number => {
  let state = 0x811c9dc5
  for (const byte of Buffer.from(text, "utf16le")) state = Math.imul(state ^ byte, 0x01000193)
  return state
}

describe("TextHash", () => {
  it("matches FNV-1a, including when fed incrementally", () => {
    for (const text of ["", "f", "function-1", "K\u00f6ln", "\u4eac\u90fd", "a\u0100b"]) {
      assert.strictEqual(TextHash.absorb(text), published(text))
      assert.strictEqual(TextHash.absorb(text, TextHash.absorb("before ")), published(`before ${text}`))
    }
  })
})
