import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Batching from "../../../src/platform/catalog/Batching.ts"

const named = (n: number) => ({ name: `f${n}` })
const many = Array.from({ length: 3000 }, (_, n) => named((n * 7919) % 3000))

/** Counts how often another fiber ran during the effect. */
const turnsDuring = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.gen(function*() {
    let turns = 0
    yield* Effect.forkScoped(Effect.forever(Effect.andThen(Effect.yieldNow, Effect.sync(() => void turns++))))
    const value = yield* effect
    return { value, turns }
  })

describe("Batching", () => {
  it.effect("sorts groups by name without blocking other fibers", () =>
    Effect.gen(function*() {
      const groups = [many.slice(0, 1), [], many.slice(1, 2000), many.slice(2000, 2001), many.slice(2001)]
      const { turns, value } = yield* turnsDuring(Batching.sortByName(groups))
      assert.deepStrictEqual(value, [...many].sort((a, b) => a.name < b.name ? -1 : 1))
      assert.isAtLeast(turns, groups.length)
      assert.deepStrictEqual(yield* Batching.sortByName([]), [])
    }))

  it.effect("encodes a large JSON array without blocking other fibers", () =>
    Effect.gen(function*() {
      const encode = (some: ReadonlyArray<unknown>) => Effect.succeed(JSON.stringify(some))
      for (const items of [[], many.slice(0, 1), many]) {
        const { turns, value } = yield* turnsDuring(Batching.encodeJsonArray(items, encode))
        assert.deepStrictEqual<unknown>(JSON.parse(new TextDecoder().decode(value)), items)
        assert.isAtLeast(turns, Math.floor(items.length / 600))
      }
    }))
})
