import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { FunctionName } from "../../../src/contract/Manifest.ts"
import * as Problems from "../../../src/library/actor/Problems.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import * as CatalogState from "../../../src/platform/catalog/CatalogState.ts"
import { RecordStore } from "../../../src/platform/catalog/RecordStore.ts"

const record = CatalogState.valueChange("note", FunctionName.make("a"), {
  stamp: { epoch: 1, sequence: 1, master: "n1" },
  text: "1"
})

const messages = Effect.map(Problems.list, (problems) => problems.map(({ message }) => message).join())

describe("a node's problems", () => {
  it.effect("include a damaged record until it is restored", () =>
    Effect.gen(function*() {
      const records = yield* RecordStore.open(Store.makeMemory(new Map([["values/note/a", new Uint8Array(3)]])))
      assert.include(yield* messages, "values/note/a")
      yield* records.learn(record)
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))

  it.effect("include a failed write until it succeeds", () =>
    Effect.gen(function*() {
      const store = Store.makeMemory(new Map())
      let isReadOnly = true
      const error = new Store.StoreError({ operation: "replace", path: "", reason: "Permission", detail: "read-only" })
      const records = yield* RecordStore.open({
        ...store,
        replace: (path, bytes) => isReadOnly ? Effect.fail(error) : store.replace(path, bytes)
      })
      yield* Effect.andThen(records.learn(record), records.flush)
      assert.include(yield* messages, "read-only")
      isReadOnly = false
      yield* records.flush
      assert.strictEqual(yield* messages, "")
    }).pipe(Effect.provide(Problems.layer)))
})
