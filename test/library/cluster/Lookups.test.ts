import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import type * as RpcClient from "effect/rpc/RpcClient"
import * as RpcMessage from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import type * as RpcServer from "effect/rpc/RpcServer"
import * as Schema from "effect/Schema"
import { type Found, Query } from "../../../src/library/cluster/ClusterRpc.ts"
import * as Lookups from "../../../src/library/cluster/Lookups.ts"
import * as FrameParser from "../../../src/library/peers/FrameParser.ts"
import type * as Peers from "../../../src/library/peers/Peers.ts"
import * as Member from "../../../src/library/swim/Member.ts"

const known: Found = { _tag: "Known", nodes: [{ id: Member.id("b"), bootId: 7 }] }

const binary = Effect.provide(RpcSerialization.RpcSerialization, FrameParser.layer)

/** Creates an in-memory connection. `served` records the requests that reach the RPC server. */
const connected = Effect.fnUntraced(function*(
  glance: Lookups.SyncResolver,
  serialization: RpcSerialization.RpcSerialization["Service"] = RpcSerialization.json
) {
  const { codecFor } = serialization
  const ends = { here: serialization.makeUnsafe(), there: serialization.makeUnsafe() }
  /** Simulates sending a message over the wire. */
  const across = <A>(message: A): A => {
    const bytes = ends.here.encode(message)
    if (bytes === undefined) throw new Error("nothing was sent")
    const [arrived] = ends.there.decode(bytes)
    return arrived as A
  }
  const served: Array<RpcMessage.FromClientEncoded> = []
  let toServer: (message: RpcMessage.FromClientEncoded) => Effect.Effect<void> = () => Effect.void
  let toClient: (message: RpcMessage.FromServerEncoded) => Effect.Effect<void> = () => Effect.void
  const server: RpcServer.Protocol["Service"] = {
    run: (f) => {
      toServer = (message) => f(0, message)
      return Effect.never
    },
    disconnects: yield* Queue.make<number>(),
    send: (_client, message) => toClient(across(message)),
    end: () => Effect.void,
    clientIds: Effect.succeed(new Set([0])),
    initialMessage: Effect.succeedNone,
    supportsAck: true,
    supportsTransferables: false,
    supportsSpanPropagation: false,
    supportsNotifications: false,
    codecFor
  }
  const protocol: RpcClient.Protocol["Service"] = {
    run: (_client, f) => {
      toClient = f
      return Effect.never
    },
    send: (_client, message) => toServer(across(message)),
    supportsAck: true,
    supportsTransferables: false,
    codecFor
  }
  yield* Effect.forkScoped(
    Lookups.withFastPath(server, glance).run((_client, message) => Effect.sync(() => void served.push(message))),
    { startImmediately: true }
  )
  let requests = 0
  const connection: Peers.Connection = {
    peer: { id: "b", bootId: 7, rpc: { host: "10.0.0.2", port: 7000 } },
    hello: undefined as never,
    protocol,
    closed: Effect.never,
    isClosed: () => false,
    scope: yield* Effect.scope,
    nextRequestId: () => RpcMessage.RequestId(++requests),
    hasShortFrames: serialization !== RpcSerialization.json,
    listeners: new Set()
  }
  const ask = Lookups.toEffect(yield* Lookups.makeClient(connection))
  const begin = (version: string) => Effect.forkChild(ask({ version, live: 0 }), { startImmediately: true })
  return { ask, begin, hear: (message: RpcMessage.FromServerEncoded) => toClient(message), served }
})

describe("Lookups", () => {
  it.effect("resolve synchronously or fall through to the server", () =>
    Effect.gen(function*() {
      const { ask, begin, served } = yield* connected(({ version }) => version === "f" ? known : undefined)
      assert.deepStrictEqual(yield* ask({ version: "f", live: 0 }), known)
      assert.deepStrictEqual(served, [])
      const other = yield* begin("g")
      assert.deepStrictEqual(served.map((message) => message._tag === "Request" && message.tag), ["ClusterQuery"])
      assert.isUndefined(other.pollUnsafe())
    }).pipe(Effect.scoped))

  it.effect("use short frames, which are converted for the server", () =>
    Effect.gen(function*() {
      const serialization = yield* binary
      const { ask, begin, served } = yield* connected(
        ({ version }) => version === "f" ? known : undefined,
        serialization
      )
      assert.deepStrictEqual(yield* ask({ version: "f", live: 3 }), known)
      yield* begin("g")
      yield* begin("größer") // This version cannot use a short frame.
      const payloads = served.map((message) => message._tag === "Request" ? message.payload : undefined)
      const decode = Schema.decodeUnknownEffect(serialization.codecFor(Query.payloadSchema))
      const read = yield* Effect.forEach(payloads, (payload) => decode(payload))
      assert.deepStrictEqual(read, [{ version: "g", live: 0 }, { version: "größer", live: 0 }])
    }).pipe(Effect.scoped))

  it.effect("fail when the connection closes", () =>
    Effect.gen(function*() {
      const { begin, hear } = yield* connected(() => undefined)
      const asking = [yield* begin("f"), yield* begin("g")]
      yield* hear({ _tag: "Defect", defect: "gone" })
      for (const one of asking) assert.isTrue(Exit.hasDies(yield* Fiber.await(one)))
    }).pipe(Effect.scoped))

  it.effect("die on a malformed response without affecting other calls", () =>
    Effect.gen(function*() {
      const { begin, hear } = yield* connected(() => undefined)
      const [first, second] = [yield* begin("f"), yield* begin("g")]
      yield* hear({ _tag: "Exit", requestId: 1, exit: { _tag: "Success", value: { _tag: "Nonsense" } } })
      assert.isTrue(Exit.hasDies(yield* Fiber.await(first)))
      assert.isUndefined(second.pollUnsafe())
    }).pipe(Effect.scoped))
})
