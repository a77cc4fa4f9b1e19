import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { ClusterActor } from "../../../../src/library/cluster/ClusterActor.ts"
import { ClusterManager } from "../../../../src/library/cluster/ClusterManager.ts"
import * as ControlServer from "../../../../src/library/cluster/ControlServer.ts"
import * as Peers from "../../../../src/library/peers/Peers.ts"
import * as PeerServer from "../../../../src/library/peers/PeerServer.ts"
import * as LogRpc from "../../../../src/platform/telemetry/logs/LogRpc.ts"
import * as LogStore from "../../../../src/platform/telemetry/logs/LogStore.ts"
import * as Sources from "../../../../src/platform/telemetry/logs/Sources.ts"
import { SimNet } from "../../../../src/testing/SimNet.ts"
import { World } from "../../../../src/testing/World.ts"

const self = (id: string): Peers.Self => ({ id, bootId: 1, label: "test", epoch: Effect.succeed(1) })

/** Serves two lines and ignores a search, as a node of 0.11.0 does. */
const makeOlderNode = () => {
  const store = LogStore.make({ node: "old", run: 1 })
  for (const text of ["paid", "Card declined"]) store.write({ at: 1, level: "info", function: "shop", text })

  const older = Layer.succeed(LogStore.LogStore, {
    ...store,
    history: ({ search: _, ...filter }, size) => store.history(filter, size),
    follow: ({ search: _, ...filter }, from) => store.follow(filter, from)
  })
  return ControlServer.layer(LogRpc.LogRpc, Layer.provide(LogRpc.layer, older)).pipe(
    Layer.provide(Layer.mock(ClusterActor, {} as never)),
    Layer.provide(PeerServer.layer({ self: self("old"), bind: { host: "10.0.0.1", port: 7000 } }))
  )
}

describe("a peer's log", () => {
  it("has only the lines that a search finds, although the peer ignores it", () => {
    const world = new World({ seed: 1 })
    const net = new SimNet(world, { latency: [1, 1] })
    world.fork(Layer.launch(Layer.provide(makeOlderNode(), net.layer("10.0.0.1"))))
    const view = { self: "new", members: [{ id: "old", bootId: 1, status: "alive", meta: { rpc: "10.0.0.1:7000" } }] }

    const read = Effect.gen(function*() {
      const [source] = (yield* Sources.make)(yield* (yield* ClusterManager).view)
      assert(source !== undefined)
      const past = yield* Stream.runCollect(source.history({ search: "card" }, 10_000))
      const live = yield* Stream.runCollect(Stream.take(source.follow({ search: "card" }, 0), 1))
      return [past, live].map((batches) => batches.flatMap(({ lines }) => lines.map(({ text }) => text)))
    })
    const fiber = world.fork(Effect.provide(read, [
      Layer.provide(Peers.layer(self("new")), net.layer("10.0.0.2")),
      Layer.mock(ClusterManager, { view: Effect.succeed(view as never) }),
      Layer.succeed(LogStore.LogStore, LogStore.make({ node: "new", run: 1 }))
    ]))
    assert.deepStrictEqual(world.join(fiber, 10_000), Exit.succeed([["Card declined"], ["Card declined"]]))
  })
})
