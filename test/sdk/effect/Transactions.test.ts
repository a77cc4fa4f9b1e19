import { describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Option, Schema, Stream } from "effect"
import { KeyValueStore } from "effect/persistence/KeyValueStore"
import * as KvNamespace from "../../../src/sdk/effect/KvNamespace.ts"
import * as KvStore from "../../../src/sdk/kv/KvStore.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"

const Seats = KvNamespace.counters("SHOP", { prefix: "seats/" })
const Orders = KvNamespace.make("SHOP", Schema.Struct({ user: Schema.String }), { prefix: "orders/" })
const Other = KvNamespace.counters("OTHER")
const handler = () => new Response()
const platform = TestFunctions.layer({ app: { handler, kv: ["SHOP", "OTHER"] } })
const transaction = <A, E, R>(effect: Effect.Effect<A, E, R>) => KvNamespace.transaction("SHOP", effect)

const place = (id: string) =>
  transaction(Effect.gen(function*() {
    yield* Orders.set(id, { user: "ada" })
    if ((yield* Seats.increment("show", -1)) < 0) return yield* Effect.fail("sold out")
    return id
  }))

describe("KvNamespace.transaction", () => {
  it.effect("commits its operations together, and rolls back a typed failure", () =>
    Effect.gen(function*() {
      yield* Seats.set("show", 3)
      const ids = ["1", "2", "3", "4", "5"]
      const results = yield* Effect.forEach(ids, (id) => Effect.result(place(id)), { concurrency: "unbounded" })

      expect(results.flatMap((result) => result._tag === "Failure" ? result.failure : []))
        .toEqual(["sold out", "sold out"])
      expect(yield* Seats.get("show")).toEqual(Option.some(0))
      expect((yield* Orders.getAll(ids)).filter(Option.isSome)).toHaveLength(3)
    }).pipe(Effect.provide(platform)))

  it.effect("loses none of its concurrent operations on one key", () =>
    Effect.gen(function*() {
      yield* Seats.set("a", 100)
      const subtract = (n: number) => Seats.update("a", (old) => Option.getOrThrow(old) - n)
      yield* transaction(Effect.all([subtract(10), Seats.increment("a", -5), subtract(20)], { concurrency: 3 }))
      expect(yield* Seats.get("a")).toEqual(Option.some(65))
    }).pipe(Effect.provide(platform)))

  it.effect("rejects options", () =>
    Effect.gen(function*() {
      const options = { idempotencyKey: "x" } as never
      const error = yield* Effect.flip(KvNamespace.transaction("SHOP", Seats.increment("a"), options))
      expect([error.code, yield* Seats.get("a")]).toEqual(["invalid", Option.none()])
    }).pipe(Effect.provide(platform)))

  it.effect("writes nothing after a defect or an interruption", () =>
    Effect.gen(function*() {
      yield* Effect.exit(transaction(Effect.andThen(Seats.set("a", 1), Effect.die("bug"))))
      const written = yield* Deferred.make<void>()
      const stuck = Effect.all([Seats.set("b", 1), Deferred.succeed(written, undefined), Effect.never])
      const fiber = yield* Effect.forkChild(transaction(stuck))
      yield* Deferred.await(written)
      yield* Fiber.interrupt(fiber)
      expect(yield* Stream.runCollect(Seats.keys())).toEqual([])
    }).pipe(Effect.provide(platform)))

  it.effect.each<[string, KvNamespace.Operation<unknown>]>([
    ["getEntry", Seats.getEntry("a")],
    ["touch", Seats.touch("a", "1 minute")],
    ["a listing", Stream.runCollect(Seats.keys())],
    ["a condition", Seats.remove("a", { ifVersion: null })],
    ["a nested transaction", transaction(Effect.void)],
    ["a write to another binding", Other.set("a", 1)],
    [
      "a KvStore",
      Effect.ignore(KeyValueStore.use((store) => store.set("seats/a", "1"))).pipe(Effect.provide(KvStore.layer("SHOP")))
    ]
  ])("rejects %s, even if the error is caught", ([_, operation]) =>
    Effect.gen(function*() {
      const error = yield* Effect.flip(transaction(Effect.all([Seats.set("a", 1), Effect.ignore(operation)])))
      expect([error.code, yield* Seats.get("a"), yield* Other.get("a")])
        .toEqual(["invalid", Option.none(), Option.none()])
    }).pipe(Effect.provide(platform)))
})

it.effect("streams the entries of a range, across pages", () =>
  Effect.gen(function*() {
    yield* Effect.forEach(Array.from({ length: 1200 }, (_, i) => 1000 + i), (i) => Seats.set(String(i), i))
    const entries = yield* Stream.runCollect(Seats.entries("", { after: "2150", reverse: true, limit: 1100 }))
    expect([entries.length, entries[0], entries.at(-1)]).toEqual([1100, ["2149", 2149], ["1050", 1050]])
  }).pipe(Effect.provide(platform)))

it("refuses a function that forbids transactions", async () => {
  const fetch = (_: Request, { SHOP }: { SHOP: ReturnType<TestFunctions.Harness["kv"]> }) =>
    SHOP.transaction((tx) => tx.put("a", "")).then(() => new Response(), ({ message }) => new Response(message))
  await using functions = await TestFunctions.start({ app: { handler: { fetch }, kv: ["SHOP"], transactions: false } })
  expect(await (await functions.fetch("app")).text()).toContain(`remove "transactions": false`)
})
