/** The delivery contract as an application sees it, in virtual time and on real sockets. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as UserEvent from "../../../src/library/events/UserEvent.ts"
import * as NodeMember from "../../../src/library/member/NodeMember.ts"
import { Membership } from "../../../src/library/membership/Membership.ts"
import { formatAddress } from "../../../src/library/membership/Transport.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const Note = UserEvent.define({ name: "note", payload: Schema.String })
const ready = Membership.use(({ ready }) => ready)
const texts = (count: number) => Array.from({ length: count }, (_, i) => `${i}`.padEnd(500, "x"))
const publish = (notes: ReadonlyArray<string>) => Effect.forEach(notes, Note.publish, { discard: true })

const record = (notes: Array<string>) =>
  Effect.forkScoped(Stream.runForEach(Note.stream, ({ value }) => Effect.sync(() => notes.push(value))), {
    startImmediately: true
  })

/** A cluster that records each member's notes across restarts, and all warnings. */
const simulate = Effect.fnUntraced(function*(membership?: Parameters<typeof TestCluster.make>[0]["membership"]) {
  const notes: Record<string, Array<string>> = { a: [], b: [], c: [] }
  const warnings: Array<string> = []
  const logger = Logger.make(({ fiber, logLevel, message }) => {
    const annotations = JSON.stringify(fiber.getRef(References.CurrentLogAnnotations))
    if (logLevel === "Warn") warnings.push(`${String(message)} ${annotations}`)
  })
  const cluster = yield* Effect.provide(
    TestCluster.make({ membership, layer: ({ name }) => Layer.effectDiscard(record(notes[name] ?? [])) }),
    Logger.layer([logger])
  )
  return { cluster, notes, warnings }
})

describe("A graceful leave", () => {
  for (const count of [50, 2000]) {
    it.effect(`delivers a backlog of ${count} events first`, () =>
      Effect.gen(function*() {
        const { cluster, notes, warnings } = yield* simulate()
        const [a] = yield* cluster.startAll(["a", "b", "c"])
        yield* TestClock.adjust("1 second")
        yield* a.run(publish(texts(count)))
        yield* a.stop
        assert.deepStrictEqual([notes["b"], notes["c"]], [texts(count), texts(count)])
        assert.deepStrictEqual(warnings, [])
      }))
  }

  it.effect("names the members that it could not reach", () =>
    Effect.gen(function*() {
      const { cluster, warnings } = yield* simulate()
      const [a, b] = yield* cluster.startAll(["a", "b"])
      yield* TestClock.adjust("1 second")
      yield* cluster.partition([a], [b])
      yield* a.run(publish(texts(3)))
      yield* a.stop
      assert.match(warnings.join("\n"), /may be lost .*"broadcasts":3.*did not respond.*"members":"b"/)
      assert.match(warnings.join("\n"), /no member acknowledged the leave/)
    }))

  it.effect("reports that no seed ever responded", () =>
    Effect.gen(function*() {
      const { cluster, warnings } = yield* simulate({ join: ["10.0.0.99:7946"] })
      const a = yield* cluster.start("a")
      yield* a.run(publish(texts(1)))
      yield* a.stop
      assert.match(warnings.join("\n"), /may be lost .*no seed responded/)
    }))
})

it.effect("an event reaches a partitioned member although its sender has restarted", () =>
  Effect.gen(function*() {
    const { cluster, notes } = yield* simulate()
    const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
    yield* TestClock.adjust("3 seconds")
    yield* cluster.partition([a, b], [c])
    yield* a.run(Note.publish("v1"))
    yield* TestClock.adjust("2 seconds")
    yield* a.stop
    yield* cluster.start("a")
    yield* TestClock.adjust("500 millis")
    yield* cluster.heal
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(notes, { a: ["v1"], b: ["v1"], c: ["v1"] })
  }))

it.effect("a seed becomes ready when a member joins it, although the other seed is down", () =>
  Effect.gen(function*() {
    const { cluster } = yield* simulate({ join: ["10.0.0.99:7946", "10.0.0.1:7946"] })
    const b = yield* cluster.start("b")
    assert.strictEqual((yield* Effect.flip(b.run(ready)))._tag, "MemberStalled")
    yield* cluster.start("c")
    yield* b.run(ready, { limit: "1 second" })
  }))

describe("On real sockets", () => {
  const start = Effect.fnUntraced(function*(options: NodeMember.Options, notes: Array<string> = []) {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const layer = Layer.provideMerge(
      Layer.effectDiscard(record(notes)),
      NodeMember.layer({ bind: "127.0.0.1:0", ...options })
    )
    const context = yield* Layer.buildWithScope(Layer.fresh(layer), scope)
    const { members, self } = Context.get(context, Membership)
    const alive = Effect.map(members, (all) => all.filter(({ status }) => status === "alive").length)
    return { context, alive, address: formatAddress((yield* self).address), stop: Scope.close(scope, Exit.void) }
  })
  const until = (holds: Effect.Effect<boolean>) =>
    Effect.timeout(Effect.repeat(holds, { until: (done) => done, schedule: Schedule.spaced(20) }), "60 seconds")
  const quietly = Effect.provideService(References.MinimumLogLevel, "Error")

  for (const [how, wait] of [["after it is ready", ready], ["without waiting to be ready", Effect.void]] as const) {
    it.live(`a program that publishes ${how} and exits loses no event`, () =>
      Effect.gen(function*() {
        const notes: Array<string> = []
        const peer = yield* start({ name: "peer" }, notes)
        const sender = NodeMember.layer({ name: "sender", bind: "127.0.0.1:0", join: [peer.address] })
        yield* Effect.provide(Effect.andThen(wait, publish(texts(100))), sender)
        assert.deepStrictEqual(notes, texts(100))
      }).pipe(quietly))
  }

  it.live("restarted seeds do not receive an old event again", () =>
    Effect.gen(function*() {
      const notes: Array<string> = []
      const a = yield* start({ name: "a" }, notes)
      const b = yield* start({ name: "b", join: [a.address] }, notes)
      const join = [a.address, b.address]
      const c = yield* start({ name: "c", join, pushPullInterval: "2 seconds" })
      yield* Effect.provide(Effect.andThen(ready, Note.publish("v1")), c.context)
      yield* until(Effect.sync(() => notes.length === 2))
      yield* Effect.sleep(100)
      yield* Effect.andThen(a.stop, b.stop)
      yield* start({ name: "a", bind: a.address, join }, notes)
      yield* start({ name: "b", bind: b.address, join }, notes)
      yield* until(Effect.map(c.alive, (count) => count === 3))
      yield* Effect.provide(Note.publish("v2"), c.context)
      yield* until(Effect.sync(() => notes.filter((note) => note === "v2").length === 2))
      assert.deepStrictEqual(notes, ["v1", "v1", "v2", "v2"])
    }).pipe(quietly))
})
