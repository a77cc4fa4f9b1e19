/** Running calls whose server or caller goes away. */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Leader from "../../../src/library/cluster/Leader.ts"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const Jobs = RpcGroup.make(
  Rpc.make("Sleep", { payload: { ms: Schema.Finite }, success: Schema.String }),
  Rpc.make("Watch", { success: Schema.String, stream: true }).annotate(PeerRpc.Idempotent, true)
)
const client = PeerRpc.client("jobs", Jobs)
const sleep = (ms: number) =>
  Effect.flatMap(client, (jobs) => jobs.Sleep({ ms })).pipe(
    Effect.scoped,
    Effect.catch(({ _tag }) => Effect.succeed(_tag))
  )
const hour = 3_600_000

const start = Effect.fnUntraced(function*(servers: ReadonlyArray<string>) {
  const interrupted: Array<number> = []
  const server = Layer.provide(
    PeerRpc.layerServer("jobs", Jobs),
    Jobs.toLayer({
      Sleep: ({ ms }) =>
        Effect.sleep(ms).pipe(Effect.as("done"), Effect.onInterrupt(() => Effect.sync(() => interrupted.push(ms)))),
      Watch: () => Stream.concat(Stream.make("first"), Stream.never)
    })
  )
  const cluster = yield* TestCluster.make({
    layer: ({ name }) =>
      Layer.provideMerge(
        servers.includes(name) ? server : Layer.empty,
        Layer.merge(PeerRpc.layer(), Leader.layerVoters({ voters: ["c"] }))
      )
  })
  const [a, b, c] = yield* cluster.startAll(["a", "b", "c"])
  yield* TestClock.adjust("2 seconds")
  return { a, b, c, interrupted, server }
})

describe("A PeerRpc server", () => {
  for (const [ms, outcome, limit] of [[2500, "done", 2500], [hour, "PeerLost", 5500]] as const) {
    it.effect(`stops within ${limit} ms, and a running call of ${ms} ms ends as ${outcome}`, () =>
      Effect.gen(function*() {
        const { a, b } = yield* start(["b"])
        const call = yield* a.fork(sleep(ms))
        yield* TestClock.adjust("1 second")
        const before = yield* Clock.currentTimeMillis
        yield* b.stop
        assert.isBelow((yield* Clock.currentTimeMillis) - before, limit)
        assert.strictEqual(yield* a.run(Fiber.join(call)), outcome)
      }))
  }

  it.effect("loses no call when it closes under load, and serves again after reopening", () =>
    Effect.gen(function*() {
      const { a, b, c, server } = yield* start(["c"])
      yield* b.fork(Effect.timeoutOption(Layer.launch(server), "300 millis"))
      const outcomes = yield* a.run(Effect.replicateEffect(sleep(50), 100, { concurrency: 8 }))
      assert.deepStrictEqual(new Set(outcomes), new Set(["done"]))
      yield* c.stop
      yield* TestClock.adjust("1 second")
      yield* b.fork(Layer.launch(server))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* a.run(sleep(1)), "done")
    }))

  it.effect("does not drain beyond a leader's lease", () =>
    Effect.gen(function*() {
      const { a, b, c, interrupted, server } = yield* start([])
      yield* b.fork(Leader.run("jobs", Layer.launch(server)))
      yield* TestClock.adjust("6 seconds")
      yield* a.fork(sleep(hour))
      yield* c.kill
      yield* TestClock.adjust("4100 millis")
      assert.deepStrictEqual(interrupted, [hour])
    }))

  it.effect("interrupts the handlers of a caller that vanished, and no others", () =>
    Effect.gen(function*() {
      const { a, c, interrupted } = yield* start(["b"])
      yield* a.fork(sleep(hour))
      yield* c.fork(sleep(2 * hour))
      yield* TestClock.adjust("1 second")
      yield* a.vanish
      yield* TestClock.adjust("15 seconds")
      assert.deepStrictEqual(interrupted, [hour])
    }))

  it.effect("that is killed mid-stream leaves the caller an error that says how to resume", () =>
    Effect.gen(function*() {
      const { a, b } = yield* start(["b"])
      const watch = yield* a.fork(Effect.scoped(Effect.flatMap(client, (jobs) => Stream.runDrain(jobs.Watch()))))
      yield* TestClock.adjust("1 second")
      yield* b.kill
      assert.match(
        (yield* a.run(Effect.flip(Fiber.join(watch)))).message,
        /lost the connection to .* while streaming "Watch".*call the procedure again/
      )
    }))
})
