import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as MemberState from "../../../src/library/peers/MemberState.ts"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

class Status extends Context.Service<Status, MemberState.MemberState<string>>()("Status") {}

const set = (value: string) => Status.use((status) => status.set(value))

/** Two members, of which `a` has the stricter schema. `view` is the last state that `a` emitted. */
const start = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({
    layer: ({ name }) => {
      const schema = name === "a" ? Schema.NonEmptyString : Schema.String
      return Layer.provide(
        Layer.effect(Status, MemberState.make({ name: "status", schema, initial: "new" })),
        PeerRpc.layer()
      )
    }
  })
  const [a, b] = yield* cluster.startAll(["a", "b"])
  let last: ReadonlyMap<string, string> = new Map()
  yield* a.fork(Status.use(({ changes }) => Stream.runForEach(changes, (all) => Effect.sync(() => last = all))))
  const view = (seconds: number) => Effect.map(TestClock.adjust(seconds * 1000), () => Object.fromEntries(last))
  assert.deepStrictEqual(yield* view(1), { a: "new", b: "new" })
  return { cluster, a, b, view }
})

describe("MemberState", () => {
  it.effect("disappears with its owner, and is repaired after a partition", () =>
    Effect.gen(function*() {
      const { a, b, cluster, view } = yield* start
      yield* cluster.partition([a], [b])
      yield* b.run(set("busy"))
      assert.deepStrictEqual(yield* view(15), { a: "new" })
      yield* cluster.heal
      assert.deepStrictEqual(yield* view(20), { a: "new", b: "busy" })
      yield* cluster.start("b")
      assert.deepStrictEqual(yield* view(1), { a: "new", b: "new" })
      yield* b.stop
      assert.deepStrictEqual(yield* view(1), { a: "new" })
    }))

  it.effect("rejects invalid and oversized values, and hides a peer's value while it does not match", () =>
    Effect.gen(function*() {
      const { a, b, view } = yield* start
      assert.strictEqual((yield* a.run(Effect.flip(set(""))))._tag, "SchemaError")
      assert.strictEqual((yield* a.run(Effect.flip(set("x".repeat(2 ** 20)))))._tag, "StateTooLarge")
      yield* b.run(set(""))
      assert.deepStrictEqual(yield* view(1), { a: "new" })
      yield* b.run(
        Status.use(({ update }) => Effect.replicateEffect(update((text) => `${text}x`), 50, { concurrency: 50 }))
      )
      assert.deepStrictEqual(yield* view(1), { a: "new", b: "x".repeat(50) })
    }))
})
