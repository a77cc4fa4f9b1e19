import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const Names = RpcGroup.make(Rpc.make("Name", { success: Schema.String }))
const router = PeerRpc.router("names", Names)

const start = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({
    layer: ({ name }) =>
      PeerRpc.layerServer("names", Names).pipe(
        Layer.provide(Names.toLayer({ Name: () => Effect.succeed(name) })),
        Layer.provideMerge(PeerRpc.layer())
      )
  })
  return yield* Effect.tap(cluster.startAll(["a", "b", "c"]), () => TestClock.adjust("2 seconds"))
})

describe("PeerRpc.router", () => {
  it.effect("assigns keys identically on every member, and moves only a departed member's keys", () =>
    Effect.gen(function*() {
      const [a, b, c] = yield* start
      const keys = Array.from({ length: 60 }, (_, i) => `user-${i}`)
      const owners = ({ forKey }: Effect.Success<typeof router>) => Effect.forEach(keys, (key) => forKey(key).Name())
      const onA = yield* a.run(Effect.scoped(router))
      const before = yield* a.run(owners(onA))
      for (const { name } of [a, b, c]) assert.isAbove(before.filter((owner) => owner === name).length, 10)
      assert.deepStrictEqual(yield* b.run(Effect.scoped(Effect.flatMap(router, owners))), before)
      yield* c.stop
      const after = yield* a.run(owners(onA))
      assert.deepStrictEqual(after.map((owner, i) => owner !== before[i]), before.map((owner) => owner === "c"))
    }))

  it.effect("calls every server, and reports each failure separately", () =>
    Effect.gen(function*() {
      const [a, , c] = yield* start
      yield* c.kill
      const replies = yield* a.run(Effect.scoped(Effect.flatMap(router, ({ all }) => all((client) => client.Name()))))
      const outcomes = replies.map(({ peer, result }) => `${peer.id}: ${Result.getOrElse(result, ({ _tag }) => _tag)}`)
      assert.sameMembers(outcomes, ["a: a", "b: b", "c: NoPeer"])
    }))
})

describe("PeerRpc.watchPeers", () => {
  it.effect("emits only when the accepted members change", () =>
    Effect.gen(function*() {
      const [a, b, c] = yield* start
      const seen: Array<string> = []
      const peers = PeerRpc.watchPeers(({ id }) => id !== "b")
      yield* a.fork(Stream.runForEach(peers, (all) => Effect.sync(() => seen.push(all.map(({ id }) => id).join()))))
      yield* b.stop
      yield* c.kill
      yield* TestClock.adjust("15 seconds")
      assert.deepStrictEqual(seen, ["a,c", "a"])
    }))
})
