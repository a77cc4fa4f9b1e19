import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Socket from "effect/socket/Socket"
import { Transport } from "../../../src/library/membership/Transport.ts"
import * as Hello from "../../../src/library/peers/Hello.ts"
import * as Peers from "../../../src/library/peers/Peers.ts"
import * as PeerServer from "../../../src/library/peers/PeerServer.ts"
import { SimNet } from "../../../src/testing/SimNet.ts"
import { World } from "../../../src/testing/World.ts"

const peer: Peers.Peer = { id: "b", bootId: 2, rpc: { host: "10.0.0.2", port: 7000 } }

/** A transport whose dials all fail with this error code. */
const failing = (code: string): Layer.Layer<Transport> => {
  const cause = Object.assign(new Error(code), { code })
  const error = new Socket.SocketError({ reason: new Socket.SocketOpenError({ kind: "Unknown", cause }) })
  return Layer.succeed(
    Transport,
    Transport.of({
      datagrams: () => Effect.die("no datagrams"),
      listen: () => Effect.die("no listener"),
      dial: () => Effect.succeed(Socket.make({ reader: Effect.fail(error), writer: Effect.die("not open") }))
    })
  )
}

const reasonOf = (code: string) =>
  Effect.gen(function*() {
    const peers = yield* Peers.Peers
    return (yield* Effect.flip(peers.connect(peer))).reason
  }).pipe(
    Effect.scoped,
    Effect.provide(
      Layer.provide(Peers.layer({ id: "a", bootId: 1, label: "", epoch: Effect.succeed(0) }), failing(code))
    )
  )

describe("A failed dial", () => {
  it.effect("proves that the process is gone only if the connection was refused", () =>
    Effect.gen(function*() {
      assert.strictEqual(yield* reasonOf("ECONNREFUSED"), "Refused")
      for (const code of ["ENETUNREACH", "EHOSTUNREACH", "EMFILE", "ETIMEDOUT"]) {
        assert.strictEqual(yield* reasonOf(code), "Unreachable", code)
      }
    }))
})

interface Listening {
  readonly logs?: Array<unknown>
  /** Whether the node has finished starting. */
  readonly serves?: boolean
}

/** Returns a server's response to a peer that offers these serializations. `logs` collects the server's log. */
const answerTo = (spoken: ReadonlyArray<string>, { logs = [], serves = true }: Listening = {}) => {
  const world = new World({ seed: 1 })
  const net = new SimNet(world, { latency: [1, 1] })
  const address = { host: "10.0.0.1", port: 7000 }
  const self = { id: "a", bootId: 1, label: "", epoch: Effect.succeed(0) }
  const serve = Effect.flatMap(
    PeerServer.PeerServer,
    ({ sockets }) =>
      serves
        ? Effect.forEach(sockets, ({ server }) => server.run(() => Effect.never), { concurrency: "unbounded" })
        : Effect.never
  )
  const server = Layer.provide(PeerServer.layer({ self, bind: address }), net.layer(address.host))
  const logger = Logger.layer([Logger.make(({ message }) => logs.push(message))])
  world.fork(Effect.provide(serve, Layer.provideMerge(server, logger)))
  const ask = Effect.gen(function*() {
    const { dial } = yield* Transport
    const socket = yield* dial(address)
    const { pull } = yield* socket.reader
    const writer = yield* socket.writer
    const own = yield* Peers.ownHello({ ...self, id: "b" }, "control")
    yield* writer.write(Hello.toBytes({ ...own, serializations: spoken }))
    return (yield* Peers.readHello(pull)).hello
  })
  const exit = world.join(world.fork(ask.pipe(Effect.scoped, Effect.provide(net.layer("10.0.0.2")))), 1000)
  if (exit?._tag !== "Success") throw new Error("no hello came back")
  return exit.value
}

describe("The negotiated serialization", () => {
  it.effect("is binary when layouts match", () =>
    Effect.gen(function*() {
      const names = (yield* Peers.serializations).map(({ name }) => name)
      // The names that 0.11.0 offers.
      assert.deepStrictEqual(names, ["binary+look-ups/92eecfecdc835a31", "ndjson"])
      const hello = answerTo(names)
      assert.deepStrictEqual([hello.serializations, hello.refused], [names.slice(0, 1), undefined])
    }))

  it("is JSON when layouts differ", () => {
    const other = Peers.serializationsOf("0123456789abcdef").map(({ name }) => name)
    assert.deepStrictEqual(other, ["binary+look-ups/0123456789abcdef", "ndjson"])
    assert.deepStrictEqual(answerTo(other).serializations, ["ndjson"])
  })
})

describe("A connection that receives undecodable data", () => {
  it("is closed, and the next call reconnects", () => {
    const world = new World({ seed: 1 })
    const net = new SimNet(world)
    const server = { id: "b", bootId: 2, label: "", epoch: Effect.succeed(0) }
    const babble = Effect.gen(function*() {
      const { listen } = yield* Transport
      const listener = yield* listen(peer.rpc)
      return yield* listener.run((socket) =>
        Effect.gen(function*() {
          const { pull } = yield* socket.reader
          const writer = yield* socket.writer
          yield* Peers.readHello(pull)
          yield* writer.write(Hello.toBytes(yield* Peers.ownHello(server, "control")))
          yield* writer.write(new Uint8Array(64).fill(255))
          return yield* Effect.never
        }).pipe(Effect.scoped, Effect.orDie)
      )
    })
    world.fork(Effect.scoped(Effect.provide(babble, net.layer(peer.rpc.host))))
    const connections = Effect.gen(function*() {
      const { connect } = yield* Peers.Peers
      const first = yield* connect(peer)
      yield* Effect.timeout(first.closed, "1 second")
      return first === (yield* connect(peer))
    }).pipe(
      Effect.scoped,
      Effect.provide(Layer.provide(Peers.layer({ ...server, id: "a", bootId: 1 }), net.layer("10.0.0.1")))
    )
    const exit = world.join(world.fork(connections), 5000)
    assert.isFalse(exit?._tag === "Success" ? exit.value : String(exit))
  })
})

describe("A server that is still starting", () => {
  it("rejects peers without a warning, since they will retry", () => {
    const logs: Array<unknown> = []
    assert.strictEqual(answerTo(["ndjson"], { logs, serves: false }).refused, "not serving yet")
    assert.deepStrictEqual(logs, [])
  })
})

describe("A peer that is slow to answer the hello", () => {
  /** Returns the outcome of a `connect` after each pause, and the number of connections that the peer accepted. */
  const connectAfter = (pauses: ReadonlyArray<number>, delays: ReadonlyArray<number>) => {
    const world = new World({ seed: 1 })
    const net = new SimNet(world, { latency: [1, 1] })
    const server = { id: "b", bootId: 2, label: "", epoch: Effect.succeed(0) }
    let accepted = 0
    const serve = Effect.gen(function*() {
      const listener = yield* (yield* Transport).listen(peer.rpc)
      return yield* listener.run((socket) =>
        Effect.gen(function*() {
          const delay = delays[accepted++] ?? 0
          yield* Peers.readHello((yield* socket.reader).pull)
          yield* Effect.sleep(delay)
          yield* (yield* socket.writer).write(Hello.toBytes(yield* Peers.ownHello(server, "control")))
          return yield* Effect.never
        }).pipe(Effect.scoped, Effect.ignore)
      )
    })
    world.fork(Effect.scoped(Effect.provide(serve, net.layer(peer.rpc.host))))
    const outcomes = Effect.flatMap(
      Peers.Peers,
      ({ connect }) =>
        Effect.forEach(pauses, (pause) =>
          Effect.scoped(connect(peer)).pipe(
            Effect.match({ onSuccess: () => "connected", onFailure: ({ reason }) => reason }),
            Effect.delay(pause)
          ))
    )
    const client = Layer.provide(Peers.layer({ ...server, id: "a", bootId: 1 }), net.layer("10.0.0.1"))
    const exit = world.join(world.fork(Effect.provide(outcomes, client)), 60_000)
    return { outcomes: exit?._tag === "Success" ? exit.value : String(exit), accepted }
  }

  it("gets one handshake, however many callers give up on it", () => {
    assert.deepStrictEqual(connectAfter([0, 0, 0], [5000]), {
      outcomes: ["Timeout", "Timeout", "connected"],
      accepted: 1
    })
  })

  it("gets a new handshake after one has failed with no caller waiting", () => {
    assert.deepStrictEqual(connectAfter([0, 15_000], [50_000]), { outcomes: ["Timeout", "connected"], accepted: 2 })
  })
})
