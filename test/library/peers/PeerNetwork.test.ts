/** Programs that provide `PeerRpc.layer` more than once. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { Membership } from "../../../src/library/membership/Membership.ts"
import * as PeerRpc from "../../../src/library/peers/PeerRpc.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const Name = RpcGroup.make(Rpc.make("Name", { success: Schema.String }))

const part = (service: string, options?: PeerRpc.Options) =>
  PeerRpc.layerServer(service, Name).pipe(
    Layer.provide(Name.toLayer(Effect.gen(function*() {
      const { id } = yield* (yield* Membership).self
      return Name.of({ Name: () => Effect.succeed(`${service} of ${id}`) })
    }))),
    Layer.provideMerge(PeerRpc.layer(options))
  )

const ask = (service: string) =>
  Effect.scoped(Effect.gen(function*() {
    const client = yield* PeerRpc.client(service, Name, { where: ({ id }) => id === "b" })
    return yield* client.Name()
  }))

const both = Effect.all([ask("images"), ask("mails")])

describe("Multiple PeerRpc layers", () => {
  it.effect("are all reachable on a member", () =>
    Effect.gen(function*() {
      const parts = Layer.merge(part("images"), part("mails", { tags: { zone: "eu" } }))
      const cluster = yield* TestCluster.make({ layer: parts })
      const [a] = yield* cluster.startAll(["a", "b"])
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(yield* a.run(both), ["images of b", "mails of b"])
      const peers = yield* a.run(Effect.flatMap(PeerRpc.PeerNetwork, (network) => network.peers))
      assert.deepStrictEqual(peers.map(({ tags }) => tags), [{ zone: "eu" }, { zone: "eu" }])
    }))

  it.effect("are all reachable on a node", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.makeNodes({ layer: Layer.merge(part("images"), part("mails")) })
      const [a] = yield* cluster.startAll(["a", "b"])
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(yield* a.run(both), ["images of b", "mails of b"])
    }))

  it.effect("are reachable after closing and reopening", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: Layer.empty })
      const [a, b] = yield* cluster.startAll(["a", "b"])
      yield* b.run(Effect.scoped(Layer.build(part("images"))))
      yield* b.fork(Layer.launch(part("images")))
      yield* TestClock.adjust("3 seconds")
      assert.strictEqual(yield* a.run(Effect.provide(ask("images"), PeerRpc.layer())), "images of b")
    }))

  it.effect("do not leak when each call creates its own client", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: part("images") })
      const [a] = yield* cluster.startAll(["a", "b"])
      yield* TestClock.adjust("3 seconds")
      const held = Effect.scoped(Effect.gen(function*() {
        const { connections, servers } = yield* PeerRpc.PeerNetwork
        const [b] = (yield* servers("images")).filter(({ peer }) => peer.id === "b")
        assert(b !== undefined)
        const { scope } = yield* connections.connect({ ...b.peer, rpc: b.rpc, service: "images" })
        return scope.state._tag === "Open" ? scope.state.finalizers?.size : undefined
      }))
      yield* a.run(ask("images"))
      const before = yield* a.run(held)
      assert.isAbove(before ?? 0, 0)
      yield* a.run(Effect.repeat(ask("images"), { times: 20 }))
      assert.strictEqual(yield* a.run(held), before)
    }))

  it.effect("cannot listen on two addresses", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ layer: ({ ip }) => PeerRpc.layer({ bind: `${ip}:9000` }) })
      const a = yield* cluster.start("a")
      const open = (port: number) => Effect.scoped(Layer.build(PeerRpc.layer({ bind: `${a.ip}:${port}` })))
      yield* a.run(open(9000))
      const refused = yield* a.run(Effect.flip(open(9001)))
      assert.match(refused.message, /second RPC address: .* pass the same `bind`/)
    }))
})
