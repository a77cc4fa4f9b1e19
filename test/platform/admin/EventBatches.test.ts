import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Feed from "../../../src/library/events/Feed.ts"
import * as UserEvent from "../../../src/library/events/UserEvent.ts"
import { Membership } from "../../../src/library/membership/Membership.ts"
import * as AgentAdmin from "../../../src/platform/admin/AgentAdmin.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const Evict = UserEvent.define({ name: "evict", payload: Schema.Json })

const post = Effect.fnUntraced(function*(fields: Record<string, Schema.Json>) {
  const { handle } = yield* AgentAdmin.make({ membership: yield* Membership, keyring: undefined, leave: Effect.void })
  const body = new TextEncoder().encode(JSON.stringify({ name: "evict", ...fields }))
  return (yield* handle({ method: "POST", path: "/system/events", query: "", body })).status
})

it.effect("a batch of events arrives in order, and an invalid batch sends nothing", () =>
  Effect.gen(function*() {
    // The small queue makes the batch wait for space several times.
    const cluster = yield* TestCluster.make({ layer: Layer.empty, membership: { params: { broadcastBytes: 65_536 } } })
    const [a, b] = yield* cluster.startAll(["a", "b"])
    const received: Array<Schema.Json> = []
    yield* b.fork(Stream.runForEach(Evict.stream, ({ value }) => Effect.sync(() => received.push(value))))
    yield* TestClock.adjust("1 second")
    const payloads = Array.from({ length: 700 }, (_, i) => `${i}`.padEnd(i % 2 === 0 ? 4 : 100, "x"))
    assert.strictEqual(yield* a.run(post({ payloads: ["small", "x".repeat(900)] })), 413)
    assert.strictEqual(yield* a.run(post({ payloads, payload: "both" })), 400)
    assert.strictEqual(yield* a.run(post({ payloads })), 202)
    assert.strictEqual(yield* a.run(post({ payload: null })), 202)
    yield* TestClock.adjust("2 seconds")
    assert.deepStrictEqual(received, [...payloads, null])
  }))

it.effect("an event that is refused because the queue stays full is never sent", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer: Layer.empty })
    const [a] = yield* cluster.startAll(["a"])
    const real = yield* a.run(Membership)
    let sent = 0
    const broadcast = () => Effect.delay(Effect.sync(() => void sent++), "11 seconds")
    const posting = yield* a.fork(Effect.provideService(post({}), Membership, { ...real, broadcast }))
    yield* TestClock.adjust("20 seconds")
    assert.strictEqual(yield* Fiber.join(posting), 503)
    assert.strictEqual(sent, 0)
  }))

it.effect("events that arrive together reach a reader as one chunk", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ layer: Layer.empty })
    const [a] = yield* cluster.startAll(["a"])
    const events = Feed.read(yield* a.run(Membership), ["evict"])
    const reading = yield* a.fork(Stream.runCollect(Stream.take(Stream.chunks(events), 1)))
    yield* TestClock.adjust("1 second")
    yield* a.run(post({ payloads: [1, 2, 3] }))
    assert.deepStrictEqual((yield* Fiber.join(reading)).flat().map(({ payload }) => payload), [1, 2, 3])
  }))
