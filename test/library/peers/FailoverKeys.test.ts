import { assert, it } from "@effect/vitest"
import { Effect, Layer, Logger, Option, Schedule, Schema, Stream } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { TestClock } from "effect/testing"
import { PeerRpc } from "../../../src/index.ts"
import { TestCluster } from "../../../src/testing/index.ts"

const Rooms = RpcGroup.make(Rpc.make("Listen", { success: Schema.String, stream: true }))
const layer = ({ name }: TestCluster.Self) =>
  PeerRpc.layerServer("rooms", Rooms, { drainTimeout: 0 }).pipe(
    Layer.provide(Rooms.toLayer({ Listen: () => Stream.concat(Stream.make(name), Stream.never) })),
    Layer.provideMerge(PeerRpc.layer())
  )
const rooms = Array.from({ length: 20 }, (_, i) => `room ${i}`)

for (
  const [onKeyMoved, follows, warns] of [["fail", true, 0], ["continue", false, 0], [undefined, false, 1]] as const
) {
  it.effect(`a stream ${follows ? "follows its key" : "stays on its server"} with onKeyMoved: ${onKeyMoved}`, () => {
    const warnings: Array<string> = []
    const logger = Logger.make(({ logLevel, message }) => logLevel === "Warn" && warnings.push(String(message)))
    return Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer })
      const a = yield* cluster.start("a")
      const servers = new Map<string, string>()
      const errors: Array<PeerRpc.Failure> = []
      yield* a.fork(
        Effect.scoped(
          Effect.flatMap(
            PeerRpc.router("rooms", Rooms, { onKeyMoved }),
            ({ forKey }) =>
              Effect.forEach(rooms, (room) =>
                forKey(room).Listen().pipe(
                  Stream.tapError((error) => Effect.sync(() => errors.push(error))),
                  Stream.retry(Schedule.spaced(100)),
                  Stream.runForEach((server) => Effect.sync(() => servers.set(room, server)))
                ), { concurrency: "unbounded" })
          )
        )
      )
      yield* TestClock.adjust("1 second")
      yield* cluster.start("b")
      yield* TestClock.adjust("3 seconds")
      const owners = yield* a.run(Effect.scoped(Effect.flatMap(
        PeerRpc.router("rooms", Rooms),
        ({ ownerOf }) =>
          Effect.forEach(rooms, (room) => Effect.map(ownerOf(room), (owner) => `${Option.getOrThrow(owner).id}`))
      )))
      assert.include(owners, "b")
      assert.deepStrictEqual(rooms.map((room) => servers.get(room)), follows ? owners : rooms.map(() => "a"))
      assert.deepStrictEqual(
        errors.map((error) => error._tag === "PeerLost" && error.keyMoved),
        owners.filter((owner) => follows && owner === "b").map(() => true)
      )
      assert.lengthOf(warnings, warns)
    }).pipe(Effect.provide(Logger.layer([logger])))
  })
}
