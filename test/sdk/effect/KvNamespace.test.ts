import { describe, expect, it } from "@effect/vitest"
import { Duration, Effect, Option, Schema, Stream } from "effect"
import { TestClock } from "effect/testing"
import * as Job from "../../../src/sdk/effect/Job.ts"
import * as KvNamespace from "../../../src/sdk/effect/KvNamespace.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"

const Counts = KvNamespace.counters("DATA")
const timeToLive = Duration.infinity
const platform = TestFunctions.layer({ app: { handler: () => new Response(), kv: ["DATA"] } })

describe("an argument that is not understood", () => {
  const wrong = (options: unknown): never => options as never
  const get: (key: string, options: object) => KvNamespace.Operation<unknown> = Counts.get

  it.effect.each<[string, KvNamespace.Operation<unknown>]>([
    ["use { timeToLive: duration }", Counts.set("a", 2, wrong({ expirationTtl: 60 }))],
    ["use { ifVersion: null }", Counts.set("a", 2, wrong({ NX: true }))],
    ["one object", Counts.set("a", 2, wrong("1 hour"))],
    ["30 days", Counts.set("a", 2, { timeToLive: wrong("1 month") })],
    ["30 days", Counts.touch("a", wrong("1 month"))],
    ["use { timeToLive: duration }", Counts.update("a", () => 2, wrong({ ttl: 60 }))],
    ["ifVersion", Counts.modify("a", () => [0, Option.none()], wrong({ ifVersion: "1" }))],
    ["use { ifVersion: version }", Counts.remove("a", wrong({ version: "1" }))],
    ["keepTtl", Counts.increment("a", 1, wrong({ keepTtl: true }))],
    ["no options", get("a", { type: "json" })],
    ["use { after: key }", Stream.runDrain(Counts.keys("", wrong({ start: "b" })))],
    ["a number", Stream.runDrain(Counts.entries("", { limit: wrong("all") }))]
  ])("fails as invalid, and changes nothing: %s", ([advice, operation]) =>
    Effect.gen(function*() {
      yield* Counts.set("a", 1)
      const before = yield* Counts.getEntry("a")
      expect(yield* Effect.flip(Effect.asVoid(operation))).toMatchObject({
        code: "invalid",
        message: expect.stringContaining(advice)
      })
      expect(yield* Counts.getEntry("a")).toEqual(before)
    }).pipe(Effect.provide(platform)))

  it.effect("is not the index that `forEach` passes", () =>
    Effect.gen(function*() {
      expect(yield* Effect.forEach(["a", "b"], Counts.get)).toEqual([Option.none(), Option.none()])
    }).pipe(Effect.provide(platform)))

  it.effect.each([{ delay: "1 month" }, { delay: { months: 1 } }, { delayMs: 5 }])(
    "fails a typed job: %j",
    (options) =>
      Effect.gen(function*() {
        const enqueue = Job.make("a", { payload: Schema.Int, function: "app" }).enqueue(1, wrong(options))
        expect(yield* Effect.flip(enqueue)).toMatchObject({ reason: "invalid", retryable: false })
      }).pipe(Effect.provide(platform))
  )

  it("fails a declaration", () => {
    expect(() => KvNamespace.counters("DATA", wrong({ Prefix: "a/" }))).toThrow("use { prefix }")
    expect(() => KvNamespace.counters("DATA", wrong("a/"))).toThrow("one object")
    expect(() => Job.make("a", wrong({ payload: Schema.Int, retries: 3 }))).toThrow("retries")
  })
})

describe("an infinite timeToLive", () => {
  it.effect.each<[string, KvNamespace.Operation<unknown>]>([
    ["set", Counts.set("a", 1, { timeToLive })],
    ["update", Counts.update("a", () => 1, { timeToLive })],
    ["touch", Counts.touch("a", timeToLive)],
    ["increment of a new key", Effect.andThen(Counts.remove("a"), Counts.increment("a", 1, { timeToLive }))]
  ])("leaves a key without a lifetime: %s", ([_, write]) =>
    Effect.gen(function*() {
      yield* Counts.set("a", 1, { timeToLive: "1 minute" })
      yield* write
      yield* TestClock.adjust("1 hour")
      expect(Option.getOrNull(yield* Counts.getEntry("a"))).toMatchObject({ value: 1, expiresAt: undefined })
    }).pipe(Effect.provide(platform)))

  it.effect("keeps an existing lifetime with keepTtl", () =>
    Effect.gen(function*() {
      yield* Counts.set("a", 1, { timeToLive: "1 minute" })
      yield* Counts.set("a", 2, { timeToLive, keepTtl: true })
      yield* Counts.update("a", () => 3, { timeToLive, keepTtl: true })
      yield* TestClock.adjust("1 hour")
      expect(yield* Counts.get("a")).toEqual(Option.none())
    }).pipe(Effect.provide(platform)))
})
