/** Typed tags on the members of a simulated cluster. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"
import * as Tags from "../../../src/library/peers/Tags.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const Place = Tags.define(Schema.Struct({ zone: Schema.String, slots: Schema.NumberFromString }))
const Weight = Tags.define(Schema.Struct({ weight: Schema.optionalKey(Schema.NumberFromString) }))

const zones = Effect.map(
  Place.members,
  (members) => members.map(({ member, tags }) => `${member.id} ${tags.zone} ${tags.slots + 1}`).sort()
)

describe("Tags", () => {
  it.effect("are decoded by every member", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.empty })
      const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
      yield* a.run(Place.set({ zone: "eu", slots: 4 }))
      yield* b.run(Place.set({ zone: "us", slots: 1 }))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(yield* c.run(zones), ["a eu 5", "b us 2"])
    }))

  it.effect("preserve other tags and services when updated", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: PeerRpc.layer({ tags: { disk: "ssd" } }) })
      const a = yield* cluster.start("a")
      const [before] = yield* a.members
      yield* a.run(Effect.all([Weight.set({ weight: 2 }), Place.set({ zone: "eu", slots: 4 })], { concurrency: 2 }))
      yield* a.run(Weight.set({}))
      const [self] = yield* a.run(Effect.flatMap(PeerRpc.PeerNetwork, ({ peers }) => peers))
      assert.deepStrictEqual(self?.tags, { disk: "ssd", zone: "eu", slots: "4" })
      const text = new TextDecoder().decode((yield* a.members)[0]?.meta)
      assert.include(text, /"rpc":"[^"]+"/.exec(new TextDecoder().decode(before?.meta))?.[0] ?? "no address")
    }))

  it.effect("are rejected if too long or invalid, or if the metadata is not JSON", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({
        layer: Layer.empty,
        membership: ({ name }) => name === "old" ? { metadata: new TextEncoder().encode("release 2") } : {}
      })
      const [a, old] = yield* cluster.startAll(["a", "old"])
      const long = yield* a.run(Effect.flip(Place.set({ zone: "x".repeat(600), slots: 4 })))
      assert.match(long.message, /the tags are too long: .* would be 6\d\d bytes, but the limit is 512; shorten/)
      const Port = Tags.define(Schema.Struct({ port: Schema.NumberFromString.check(Schema.isLessThan(65_536)) }))
      assert.match(
        (yield* a.run(Effect.flip(Port.set({ port: 70_000 })))).message,
        /do not match their schema: .*port/s
      )
      assert.match((yield* old.run(Effect.flip(Place.set({ zone: "eu", slots: 4 })))).message, /is not a JSON object/)
      for (const member of yield* old.members) assert.isTrue(Option.isNone(Place.read(member)))
    }))

  it("filter peers", () => {
    const inEurope = Place.where(({ slots, zone }) => zone === "eu" && slots > 2)
    assert.deepStrictEqual(
      [{ zone: "eu", slots: "4" }, { zone: "eu", slots: "1" }, { zone: "eu" }].map((tags) => inEurope({ tags })),
      [true, false, false]
    )
  })
})
