/** Runs the example that docs/library/layers.md shows. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { counter, next } from "../../examples/layers/counter.ts"

it.effect("concurrent requests each get their own number", () =>
  Effect.gen(function*() {
    assert.sameMembers(yield* Effect.replicateEffect(next, 3, { concurrency: 3 }), [1, 2, 3])
  }).pipe(Effect.provide(counter)))
