import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as RpcMessage from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import type * as RpcServer from "effect/rpc/RpcServer"
import * as Heartbeats from "../../../../src/library/cluster/election/Heartbeats.ts"
import { Caller } from "../../../../src/library/peers/PeerServer.ts"

/** Creates a connection whose peer has subscribed to heartbeats. */
const asked = Effect.fnUntraced(function*(caller: Caller["Service"], send: Effect.Effect<void>) {
  const request = { _tag: "Request", id: 1, tag: "ClusterBeat", payload: {}, headers: [] } as const
  const sent: Array<unknown> = []
  const served: Array<unknown> = []
  const protocol: RpcServer.Protocol["Service"] = {
    run: (serve) => Effect.andThen(serve(7, request), Effect.never),
    send: (client, message) => Effect.andThen(Effect.sync(() => sent.push([client, message])), send),
    disconnects: yield* Queue.make<number>(),
    end: () => Effect.void,
    clientIds: Effect.succeed(new Set([7])),
    initialMessage: Effect.succeedNone,
    supportsAck: true,
    supportsTransferables: false,
    supportsSpanPropagation: false,
    supportsNotifications: false,
    codecFor: RpcSerialization.json.codecFor
  }
  const running = Heartbeats.withBriefHeartbeats(protocol).run((_client, message) =>
    Effect.sync(() => void served.push(message))
  )
  yield* Effect.forkScoped(Effect.provideService(running, Caller, caller), { startImmediately: true })
  assert.deepStrictEqual(served, [request])
  return sent
})

const caller = () => Caller.of({ id: "a", bootId: 1, epoch: 0 })

describe("Heartbeats", () => {
  it.effect("are sent while the peer is subscribed", () =>
    Effect.gen(function*() {
      const peer = caller()
      const sent = yield* asked(peer, Effect.void)
      const listeners = new Heartbeats.Listeners()
      yield* Effect.scoped(Effect.gen(function*() {
        assert.isTrue(yield* listeners.add(peer))
        yield* listeners.repeat
        yield* listeners.repeat
      }))
      yield* listeners.repeat
      assert.deepStrictEqual(sent, [[7, RpcMessage.constPong], [7, RpcMessage.constPong]])
    }).pipe(Effect.scoped))

  it.effect("do not block on a stalled peer", () =>
    Effect.gen(function*() {
      const peer = caller()
      const room = yield* Deferred.make<void>()
      const sent = yield* asked(peer, Deferred.await(room))
      const listeners = new Heartbeats.Listeners()
      yield* listeners.add(peer)
      for (let i = 0; i < 5; i++) yield* listeners.repeat
      assert.lengthOf(sent, 1)
      yield* Deferred.succeed(room, undefined)
      yield* Effect.yieldNow
      yield* listeners.repeat
      assert.lengthOf(sent, 2)
    }).pipe(Effect.scoped))

  it.effect("are sent in full if the connection lacks brief mode", () =>
    Effect.gen(function*() {
      assert.isFalse(yield* new Heartbeats.Listeners().add(caller()))
    }).pipe(Effect.scoped))
})
