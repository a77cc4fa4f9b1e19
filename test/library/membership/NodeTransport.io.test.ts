import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schedule from "effect/Schedule"
import type * as Socket from "effect/socket/Socket"
import * as Stream from "effect/Stream"
import * as Net from "node:net"
import * as NodeTransport from "../../../src/library/member/NodeTransport.ts"
import * as SocketTransport from "../../../src/library/member/SocketTransport.ts"
import type * as Config from "../../../src/library/membership/Config.ts"
import * as Membership from "../../../src/library/membership/Membership.ts"
import * as Transport from "../../../src/library/membership/Transport.ts"
import * as Tcp from "../../../src/os/net/Tcp.ts"
import { hangTimeoutMs } from "../../tools/Waiting.ts"

const member = Effect.fnUntraced(function*(
  name: string,
  join: ReadonlyArray<string>,
  options: Partial<Config.Options> = {},
  transport: Layer.Layer<Transport.Transport> = NodeTransport.layer
) {
  const layer = Membership.layer({ name, bind: "127.0.0.1:0", join, profile: "local", ...options })
  const context = yield* Layer.build(Layer.fresh(layer).pipe(Layer.provide(transport)))
  return Context.get(context, Membership.Membership)
})

/** Waits until `membership` sees exactly `expected` ("name:status", sorted). */
const sees = (membership: Membership.Membership["Service"], ...expected: ReadonlyArray<string>) =>
  membership.changes.pipe(
    Stream.mapEffect(() => membership.members),
    Stream.takeUntil((members) => members.map(({ id, status }) => `${id}:${status}`).sort().join() === expected.join()),
    Stream.runDrain,
    Effect.timeout(hangTimeoutMs)
  )

describe("Membership on real loopback sockets", () => {
  it.live("joins by host name, propagates metadata and items, and leaves", () =>
    Effect.gen(function*() {
      const a = yield* member("a", [])
      const { address } = yield* a.self
      const seed = [`localhost:${address.port}`]
      const [b, c] = yield* Effect.all([member("b", seed), member("c", seed)])
      yield* Effect.all([b.ready, c.ready], { concurrency: "unbounded" })
      for (const one of [a, b, c]) yield* sees(one, "a:alive", "b:alive", "c:alive")
      yield* b.setItem("reign", Uint8Array.of(7))
      yield* c.changes.pipe(
        Stream.takeUntil((change) =>
          change._tag === "ItemChanged" || change._tag === "Snapshot" && change.items.length > 0
        ),
        Stream.runDrain,
        Effect.timeout(hangTimeoutMs)
      )
      yield* c.leave
      for (const one of [a, b]) yield* sees(one, "a:alive", "b:alive", "c:left")
      const { datagramsIn, rejected, streamsAccepted } = yield* a.statistics
      assert.isAbove(datagramsIn, 0)
      assert.isAtLeast(streamsAccepted, 2)
      assert.deepStrictEqual(rejected, {})
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("reaches IPv4 members when it is allowed to bind all interfaces", () =>
    Effect.gen(function*() {
      const everywhere = { bind: "[::]:0", advertise: "127.0.0.1:0" }
      for (const transport of [NodeTransport.layer, NodeTransport.layerUdp]) {
        assert.include((yield* Effect.flip(member("a", [], everywhere, transport))).message, "needs a cluster key")
      }

      const a = yield* member("a", [], everywhere, NodeTransport.layerWith({ allowUnencrypted: true }))
      const b = yield* member("b", [Transport.formatAddress((yield* a.self).address)])
      for (const one of [a, b]) yield* sees(one, "a:alive", "b:alive")
      // b responds to a's pings over IPv4.
      yield* Effect.repeat(a.statistics, {
        until: ({ datagramsOut }) => datagramsOut >= 8,
        schedule: Schedule.spaced("20 millis")
      }).pipe(Effect.timeout(hangTimeoutMs))
      const { datagramsUnsent } = yield* a.statistics
      assert.deepStrictEqual(datagramsUnsent, {})
      assert.deepStrictEqual((yield* a.health).routes, [])
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("reports which address is in use", () =>
    Effect.gen(function*() {
      const a = yield* member("a", [])
      const { address } = yield* a.self
      const layer = Membership.layer({ name: "b", bind: `127.0.0.1:${address.port}` })
      const error = yield* Effect.flip(Layer.build(Layer.fresh(layer).pipe(Layer.provide(NodeTransport.layer))))
      assert.include(error.message, `port ${address.port} is in use (127.0.0.1); stop the process that is using it`)
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("advertises an IP address when bound to a host name", () =>
    Effect.gen(function*() {
      const layer = Membership.layer({ name: "a", bind: "localhost:0" }).pipe(Layer.provide(NodeTransport.layer))
      const { address } = yield* Context.get(yield* Layer.build(layer), Membership.Membership).self
      assert.include(["127.0.0.1", "::1"], address.host)
      assert.isAbove(address.port, 0)
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("releases its port after leaving", () =>
    Effect.gen(function*() {
      const a = yield* member("a", [])
      const { address } = yield* a.self
      yield* a.leave
      const layer = Membership.layer({ name: "b", bind: `127.0.0.1:${address.port}` })
      yield* Layer.build(Layer.fresh(layer).pipe(Layer.provide(NodeTransport.layer)))
    }).pipe(Effect.scoped, Effect.provide(Logger.layer([]))))

  it.live("sends the rest of a batch when some datagrams fail, and reports why", () =>
    Effect.gen(function*() {
      const transport = yield* Transport.Transport
      const near = yield* transport.datagrams({ host: "127.0.0.1", port: 0 })
      const far = yield* transport.datagrams({ host: "localhost", port: 0 })
      const send = (length: number, host = "127.0.0.1") =>
        near.sendAll([
          { payload: new Uint8Array(length), to: { host, port: far.address.port } },
          { payload: Uint8Array.of(7), to: far.address }
        ])
      assert.deepInclude(yield* Effect.flip(send(70_000)), { reason: "too-large", count: 1 })
      assert.deepInclude(yield* Effect.flip(send(1, "no.such.host")), { reason: "no-address", count: 1 })
      const heard: Array<string> = []
      while (heard.length < 2) {
        for (const { from, payload } of yield* far.pull) heard.push(`${payload[0]} ${Transport.formatAddress(from)}`)
      }
      const expected = `7 ${Transport.formatAddress(near.address)}`
      assert.deepStrictEqual(heard, [expected, expected])
    }).pipe(Effect.scoped, Effect.timeout(hangTimeoutMs), Effect.provide(NodeTransport.layer)))

  // Draining before a timeout relies on an event loop turn delivering the datagrams buffered in the kernel.
  it.live("receives all buffered datagrams before a turn comes up empty", () =>
    Effect.gen(function*() {
      const transport = yield* Transport.Transport
      const near = yield* transport.datagrams({ host: "127.0.0.1", port: 0 })
      const far = yield* transport.datagrams({ host: "127.0.0.1", port: 0 })
      let heard = 0
      const hear = Effect.map(far.pull, (batch) => {
        heard += batch.length
      })
      yield* Effect.forkScoped(Effect.forever(hear), { startImmediately: true })
      yield* Effect.yieldNow // run as a scheduler task, like the membership actor
      const outgoing = { payload: new Uint8Array(100), to: far.address }
      yield* near.sendAll([outgoing, ...Array.from({ length: 99 }, () => outgoing)])
      for (let before = -1; heard > before;) {
        before = heard
        yield* Effect.yieldNow
      }
      assert.strictEqual(heard, 100)
    }).pipe(Effect.scoped, Effect.provide(NodeTransport.layer)))

  it.live("closes its listener although a handshake finishes afterward", () =>
    Effect.gen(function*() {
      const accepted = yield* Deferred.make<Net.Socket>()
      const createServer: Tcp.Tcp["createServer"] = (onConnection) => {
        const server = Net.createServer((socket) => {
          const close = server.close.bind(server)
          server.close = (done) => {
            close(done)
            onConnection(socket)
            return server
          }
          Deferred.doneUnsafe(accepted, Effect.succeed(socket))
        })
        return server
      }

      const socket = yield* Effect.scoped(Effect.gen(function*() {
        const transport = SocketTransport.make({ ...Tcp.plain, createServer })
        const { address } = yield* transport.listen({ host: "127.0.0.1", port: 0 })
        Net.connect(address).resume()
        return yield* Deferred.await(accepted)
      }))
      assert.isTrue(socket.destroyed)
    }))

  it.live("closes a half-closed connection when its reader is released", () =>
    Effect.gen(function*() {
      const transport = yield* Transport.Transport
      const seen: Array<string> = []
      const server = Net.createServer({ allowHalfOpen: true }, (socket) => {
        socket.on("end", () => seen.push("ended"))
        socket.resume()
        socket.end()
      })
      yield* Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void)))
      const { port } = server.address() as Net.AddressInfo
      yield* Effect.scoped(Effect.gen(function*() {
        const { reader } = yield* transport.dial({ host: "127.0.0.1", port })
        const { pull } = yield* reader
        yield* Effect.flip(pull)
        yield* Effect.repeat(Effect.yieldNow, { times: 20 })
        assert.deepStrictEqual(seen, [])
      }))
      yield* Effect.callback<void>((resume) => void server.close(() => resume(Effect.void)))
      assert.deepStrictEqual(seen, ["ended"])
    }).pipe(Effect.timeout(hangTimeoutMs), Effect.scoped, Effect.provide(NodeTransport.layer)))

  for (const [how, leave] of [["ended", "end"], ["broken", "resetAndDestroy"]] as const) {
    it.live(`reports that a connection is ${how} before its reader finds out`, () =>
      Effect.gen(function*() {
        const transport = yield* Transport.Transport
        const accepted: Array<Net.Socket> = []
        const server = Net.createServer((socket) => void accepted.push(socket.resume().on("error", () => {})))
        yield* Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void)))
        const { port } = server.address() as Net.AddressInfo
        const seen: Array<string> = []
        yield* Effect.scoped(Effect.gen(function*() {
          const onEnd = () => seen.push("end") > 0
          const { reader } = yield* transport.dial({ host: "127.0.0.1", port }, { onEnd })
          const { pull } = yield* reader
          yield* Effect.repeat(Effect.yieldNow, { until: () => accepted.length > 0 })
          const reading = yield* Effect.forkScoped(Effect.flip(pull), { startImmediately: true })
          accepted[0]?.[leave]()
          yield* Effect.repeat(Effect.yieldNow, { until: () => seen.length > 0 })
          assert.isUndefined(reading.pollUnsafe())
          yield* Fiber.join(reading)
          assert.deepStrictEqual(seen, ["end"])
        }))
        yield* Effect.callback<void>((resume) => void server.close(() => resume(Effect.void)))
      }).pipe(Effect.timeout(hangTimeoutMs), Effect.scoped, Effect.provide(NodeTransport.layer)))
  }

  // The kernel still delivers buffered data after a write fails. A destroyed stream would then throw an uncaught
  // exception and crash the process.
  it.live("tolerates data that arrives after a failed write", () =>
    Effect.gen(function*() {
      const transport = yield* Transport.Transport
      const accepted: Array<Net.Socket> = []
      const server = Net.createServer((socket) => void accepted.push(socket.on("error", () => {})))
      yield* Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void)))
      const { port } = server.address() as Net.AddressInfo
      const error = yield* Effect.scoped(Effect.gen(function*() {
        const { reader, writer } = yield* transport.dial({ host: "127.0.0.1", port }, { onEnd: () => true })
        const { pull } = yield* reader
        const { write } = yield* writer
        yield* Effect.repeat(Effect.yieldNow, { until: () => accepted.length > 0 })
        const reading = yield* Effect.forkScoped(Effect.flip(Effect.forever(pull)), { startImmediately: true })
        accepted[0]?.write("the last words")
        accepted[0]?.resetAndDestroy()
        yield* Effect.ignore(write("too late"))
        return yield* Fiber.join(reading)
      }))
      assert.strictEqual(error.reason._tag, "SocketReadError")
      yield* Effect.callback<void>((resume) => void server.close(() => resume(Effect.void)))
    }).pipe(Effect.timeout(hangTimeoutMs), Effect.scoped, Effect.provide(NodeTransport.layer)))

  it.live("delays the disconnect for an unhurried reader", () =>
    Effect.gen(function*() {
      const transport = yield* Transport.Transport
      const seen: Array<string> = []
      let reading = 0
      const client = Effect.fnUntraced(function*(name: string, unhurried: boolean) {
        const { address, run } = yield* transport.listen({ host: "127.0.0.1", port: 0 }, { unhurried })
        const read = (socket: Socket.Socket) =>
          Effect.gen(function*() {
            const { pull } = yield* socket.reader
            reading++
            yield* Effect.ignore(Effect.forever(pull))
            seen.push(name)
          }).pipe(Effect.scoped, Effect.ignore)
        yield* Effect.forkScoped(run(read))
        return Net.connect(address.port, address.host).resume()
      })
      const clients = [yield* client("unhurried", true), yield* client("other", false)]
      yield* Effect.repeat(Effect.yieldNow, { until: () => reading === clients.length })
      for (const one of clients) one.end()
      yield* Effect.repeat(Effect.yieldNow, { until: () => seen.length === clients.length })
      assert.deepStrictEqual(seen, ["other", "unhurried"])
    }).pipe(Effect.scoped, Effect.timeout(hangTimeoutMs), Effect.provide(NodeTransport.layer)))
})
