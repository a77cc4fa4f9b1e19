/** Calls made at startup, before the member has discovered its peers. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

class Names extends RpcGroup.make(Rpc.make("name", { success: Schema.String })) {}

describe("The first call of a program", () => {
  it.effect("waits for peer discovery, and fails promptly if no peer is reachable", () =>
    Effect.gen(function*() {
      const answers: Array<string> = []
      const serving = PeerRpc.layerServer("names", Names).pipe(
        Layer.provide(Names.toLayer({ name: () => Effect.succeed("a") }))
      )
      const calling = Layer.effectDiscard(Effect.gen(function*() {
        const { name } = yield* PeerRpc.client("names", Names)
        answers.push(yield* Effect.catch(name(), ({ message }) => Effect.succeed(message)))
      }))
      const cluster = yield* TestCluster.make({
        layer: ({ name }) => Layer.provide(name === "a" ? serving : calling, PeerRpc.layer())
      })
      const a = yield* cluster.start("a")
      yield* TestClock.adjust("1 second")
      yield* cluster.start("b")
      yield* a.vanish
      yield* cluster.start("c", { limit: "10 seconds" })
      assert.strictEqual(answers[0], "a")
      assert.match(answers[1] ?? "", /could not reach any member serving "names"/)
    }))
})
