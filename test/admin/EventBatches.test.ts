import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as AgentAdmin from "../../src/admin/AgentAdmin.ts"
import * as UserEvent from "../../src/events/UserEvent.ts"
import { Membership } from "../../src/membership/Membership.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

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
