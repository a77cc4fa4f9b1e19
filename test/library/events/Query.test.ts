import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Query from "../../../src/library/events/Query.ts"
import * as UserEvent from "../../../src/library/events/UserEvent.ts"
import { Membership } from "../../../src/library/membership/Membership.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { Cluster } from "../membership/Cluster.ts"

const Repeat = Query.define({ name: "repeat", payload: Schema.Finite, response: Schema.String })
const Mismatched = Query.define({ name: "repeat", payload: Schema.String, response: Schema.String })
const Other = Query.define({ name: "other", payload: Schema.Void, response: Schema.Void })

/** A member's name selects its behavior. */
const handlerOf = (name: string) => {
  if (name === "idle") return Other.handle(() => Effect.void)
  if (name === "mismatched") return Mismatched.handle(Effect.succeed)
  if (name === "hangs") return Repeat.handle(() => Effect.never)
  if (name === "fails") return Repeat.handle(() => Effect.fail("disk full"))
  if (name === "dies") return Repeat.handle(() => Effect.die("bug"))
  return Repeat.handle((count) => Effect.succeed("é".repeat(count)))
}

const start = Effect.fnUntraced(function*<const Names extends ReadonlyArray<string>>(names: Names, loss = 0) {
  const cluster = yield* TestCluster.make({
    network: { loss },
    layer: ({ name }) => Layer.effectDiscard(handlerOf(name)),
    membership: ({ name }) => ({ metadata: new TextEncoder().encode(JSON.stringify({ tags: { name } })) })
  })
  const members = yield* cluster.startAll(names)
  yield* TestClock.adjust("3 seconds")
  return members
})

const summarize = ({ missing, responses }: Query.Results<string>) =>
  Object.fromEntries([...responses.map((_) => [_.member, _.value]), ...missing.map((_) => [_.member, _.reason])])

describe("Query", () => {
  it.effect("returns as soon as every member has replied", () =>
    Effect.gen(function*() {
      const [a] = yield* start(["a", "b", "idle", "fails", "dies", "mismatched"])
      const before = yield* Clock.currentTimeMillis
      assert.deepStrictEqual(summarize(yield* a.run(Repeat.ask(2))), {
        a: "éé",
        b: "éé",
        idle: "no-handler",
        fails: "failed",
        dies: "failed",
        mismatched: "invalid"
      })
      assert.isBelow((yield* Clock.currentTimeMillis) - before, 200)
    }))

  it.effect("tells a hanging handler from an unreachable member", () =>
    Effect.gen(function*() {
      const [a, gone] = yield* start(["a", "gone", "hangs"])
      yield* gone.vanish
      assert.deepStrictEqual(summarize(yield* a.run(Repeat.ask(1))), {
        a: "é",
        gone: "unreachable",
        hangs: "timeout"
      })
    }))

  it.effect("filters members and enforces size limits on a lossy network", () =>
    Effect.gen(function*() {
      const [a] = yield* start(["a", "b"], 0.1)
      assert.deepStrictEqual(summarize(yield* a.run(Repeat.ask(4095, { tags: { name: "b" } }))), {
        b: "é".repeat(4095)
      })
      assert.deepStrictEqual(summarize(yield* a.run(Repeat.ask(4096, { members: ["b"] }))), { b: "too-large" })
      assert.propertyVal(yield* a.run(Effect.flip(Repeat.ask(1, { tags: { name: "c" } }))), "reason", "no-match")
      assert.propertyVal(yield* a.run(Effect.flip(Mismatched.ask("x".repeat(899)))), "reason", "too-large")
      assert.deepStrictEqual(summarize(yield* a.run(Mismatched.ask("x".repeat(898)))), { a: "invalid", b: "invalid" })
    }))

  it.effect("reports an unknown name, but not a member that the tags exclude", () =>
    Effect.gen(function*() {
      const [a] = yield* start(["a", "b"])
      const filters = { members: ["typo", "a", "b", "typo"], tags: { name: "b" } }
      const results = yield* a.run(Repeat.ask(1, filters))
      assert.deepStrictEqual(summarize(results), { b: "é", typo: "unreachable" })
      assert.deepStrictEqual(results.missing.map(({ message }) => message), ["no such member"])
    }))

  it.effect("runs at most 64 handlers at once, and recovers afterward", () =>
    Effect.gen(function*() {
      const [a] = yield* start(["a", "hangs"])
      const flood = Effect.replicateEffect(Repeat.ask(1), 70, { concurrency: "unbounded" })
      assert.lengthOf((yield* a.run(flood)).filter((results) => summarize(results).hangs === "busy"), 6)
      yield* TestClock.adjust("1 second")
      assert.strictEqual(summarize(yield* a.run(Repeat.ask(1))).hangs, "timeout")
    }))
})

describe("UserEvent", () => {
  it.effect("arrives once and in order, skipping payloads of another schema", () =>
    Effect.gen(function*() {
      const [a, b] = yield* start(["a", "b", "c"], 0.1)
      const Tick = UserEvent.define({ name: "tick", payload: Schema.Finite })
      const sent = Array.from({ length: 200 }, (_, i) => i)
      const reader = yield* b.fork(Stream.runCollect(Stream.take(Tick.stream, sent.length)))
      yield* a.run(UserEvent.define({ name: "tick", payload: Schema.String }).publish("text"))
      yield* a.run(Effect.forEach(sent, Tick.publish))
      assert.deepStrictEqual((yield* b.run(Fiber.join(reader))).map(({ value }) => value), sent)
    }))
})

it("a member that ignores queries is reported as unsupported", () => {
  const cluster = new Cluster()
  const old = cluster.start("old", "10.0.0.1")
  const a = cluster.start("a", "10.0.0.2", { join: [`${old.ip}:7946`] })
  cluster.run(a.service.ready)
  const results = cluster.run(Effect.provideService(Repeat.ask(1, { members: ["old"] }), Membership, a.service))
  assert.deepStrictEqual(summarize(results), { old: "unsupported" })
})

describe("A query under strain", () => {
  const simulate = Effect.fnUntraced(
    function*(options: Pick<Parameters<typeof TestCluster.make>[0], "network" | "membership">) {
      const cluster = yield* TestCluster.make({ ...options, layer: Layer.effectDiscard(handlerOf("any")) })
      const [a, b] = yield* cluster.startAll(["a", "b", "c", "d"])
      yield* TestClock.adjust("10 seconds")
      return { a, b, cluster }
    }
  )
  const toB = { members: ["b"] }

  it.effect("returns a large response in a few round trips on a slow link", () =>
    Effect.gen(function*() {
      const { a } = yield* simulate({ network: { latency: [140, 150] }, membership: { profile: "wan" } })
      const results = yield* a.run(Repeat.ask(4000, { ...toB, timeout: "1 second" }))
      assert.deepStrictEqual(summarize(results), { b: "é".repeat(4000) })
    }))

  it.effect("returns many large responses at once, although their parts overflow the send queue", () =>
    Effect.gen(function*() {
      const { a } = yield* simulate({ network: { loss: 0.02 } })
      const all = yield* a.run(Effect.replicateEffect(Repeat.ask(4000, toB), 30, { concurrency: "unbounded" }))
      assert.deepStrictEqual(all.map(summarize), Array.from({ length: 30 }, () => ({ b: "é".repeat(4000) })))
    }))

  for (const profile of ["lan", "wan"] as const) {
    it.effect(`reaches a member through a relay when the direct link is down (${profile})`, () =>
      Effect.gen(function*() {
        const { a, b, cluster } = yield* simulate({ membership: { profile } })
        yield* Effect.andThen(cluster.cut(a, b), cluster.cut(b, a))
        for (const wait of ["0 seconds", "1 minute"] as const) {
          yield* TestClock.adjust(wait)
          assert.deepStrictEqual(summarize(yield* a.run(Repeat.ask(1))), { a: "é", b: "é", c: "é", d: "é" })
        }
      }))
  }

  it.effect("reports a member as busy when too many queries to it are in flight", () =>
    Effect.gen(function*() {
      const { a } = yield* simulate({})
      const all = yield* a.run(Effect.replicateEffect(Repeat.ask(1, toB), 300, { concurrency: "unbounded" }))
      assert.sameMembers([...new Set(all.map((results) => summarize(results)["b"]))], ["é", "busy"])
    }))
})
