import { describe, expect, it } from "@effect/vitest"
import { Duration, Effect, Option } from "effect"
import { TestClock } from "effect/testing"
import * as KvNamespace from "../../../src/sdk/effect/KvNamespace.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"

const Counts = KvNamespace.counters("DATA")
const timeToLive = Duration.infinity
const platform = TestFunctions.layer({ app: { handler: () => new Response(), kv: ["DATA"] } })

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
