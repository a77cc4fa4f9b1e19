import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as WriteBatcher from "../../../src/library/replicated/WriteBatcher.ts"

it.effect("a write in a batch succeeds only if the master acknowledges it", () =>
  Effect.gen(function*() {
    const batches: Array<Array<string>> = []
    const write = WriteBatcher.make<string>((take) =>
      Effect.sync(() => {
        batches.push(take().map(({ key }) => key))
        return ["ok", "too large"]
      })
    )
    const results = yield* Effect.forEach(
      ["a", "b", "c"],
      (key) => Effect.match(write({ key, text: "1" }), { onSuccess: (_) => _, onFailure: (_) => _.message }),
      { concurrency: "unbounded" }
    )
    assert.deepStrictEqual(batches, [["a", "b", "c"]])
    assert.deepStrictEqual(results, ["ok", "too large", "the master did not acknowledge the write"])
  }))
