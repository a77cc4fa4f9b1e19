import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TypeScript from "../../src/bundler/TypeScript.ts"

const strip = (text: string) =>
  Effect.map(TypeScript.strip(new TextEncoder().encode(text), "cart.ts"), (code) => new TextDecoder().decode(code))

describe("TypeScript", () => {
  it.live("strips types and preserves positions", () =>
    Effect.gen(function*() {
      assert.strictEqual(
        yield* strip("export default (a: Request): string => `ü`"),
        "export default (a         )         => `ü`"
      )
    }))

  it.live("reports invalid and non-erasable syntax", () =>
    Effect.gen(function*() {
      assert.match(yield* Effect.flip(strip("\nconst = 1")), /\S \(cart\.ts:2\)$/)
      assert.match(yield* Effect.flip(strip("enum A { b }")), /enum.* \(cart\.ts:1\)$/)
    }))
})
