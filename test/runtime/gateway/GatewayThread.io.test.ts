import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Net from "node:net"
import type * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as NodeCipher from "../../../src/library/member/NodeCipher.ts"
import * as ClusterKey from "../../../src/library/membership/ClusterKey.ts"
import * as Keyring from "../../../src/library/membership/Keyring.ts"
import * as Tcp from "../../../src/os/net/Tcp.ts"
import * as GatewayThread from "../../../src/runtime/gateway/GatewayThread.ts"
import * as GatewayWorker from "../../../src/runtime/gateway/GatewayWorker.ts"
import * as Calls from "../executor/Calls.ts"
import * as Fakes from "./Fakes.ts"
import * as Nodes from "./Nodes.ts"

const free = { host: "127.0.0.1", port: 0 }
const tokenOf = ({ ring }: Keyring.Keyring["Service"]) => Redacted.value(ring.primary().token)

/** Starts a gateway thread with a fake control plane. */
const start = async (options: Partial<GatewayThread.Options> & { readonly entry?: URL } = {}) => {
  const { entry, ...changes } = options
  const cluster = new Fakes.FakeCluster()
  const control = new Fakes.FakeControl(cluster, { id: "a", bootId: 1, status: "alive", data: undefined })
  const written: Array<Executor.Log> = []
  const refused: Array<Tcp.Refused> = []
  const thread = new GatewayThread.GatewayThread(GatewayWorker.start(entry))
  control.serve(thread.link)
  const gateway = await thread.open({
    http: free,
    data: free,
    self: { id: "a", bootId: 1, label: "test" },
    spares: 1,
    ring: undefined,
    onSaid: () => {},
    onWritten: (line) => written.push(line),
    onRefused: (refusal) => refused.push(refusal),
    ...changes
  }).catch(async (error: unknown) => {
    await thread.close()
    throw error
  })
  const { data, http } = gateway.addresses
  const serve = (name: string) => {
    control.bundlePath = Calls.spec(name).bundlePath
    cluster.functions = [Fakes.functionOf(Fakes.manifestOf(name))]
    control.push(thread.link)
  }
  return {
    thread,
    gateway,
    control,
    written,
    refused,
    serve,
    data,
    call: (path: string, asking?: Nodes.Asking) => Nodes.call({ port: http.port }, path, asking),
    [Symbol.asyncDispose]: () => thread.close()
  }
}

const ringOf = (...fills: ReadonlyArray<number>) =>
  Effect.runPromise(
    Keyring.make({
      given: fills.map((fill) => Result.getOrThrow(ClusterKey.make(new Uint8Array(32).fill(fill)))),
      saved: undefined,
      save: () => Effect.void
    }).pipe(Effect.provide(NodeCipher.layer))
  ).then((made) => made?.keyring ?? assert.fail("no ring"))

describe("GatewayThread", () => {
  it("serves functions and relays logs and admin requests", async () => {
    await using started = await start()
    started.serve("hello")
    const answer = await started.call("/function/hello/x")
    assert.deepStrictEqual([answer.status, answer.text], [200, "hello /x"])
    started.serve("misbehave")
    await started.call("/function/misbehave/long-line")
    await Nodes.until(() => started.written.length > 0)
    assert.deepInclude(started.written[0], { name: "misbehave", level: "error" })
    const administration = await started.call("/system/members?a=b")
    assert.deepStrictEqual(JSON.parse(administration.text), { method: "GET", path: "/system/members", query: "a=b" })
    assert.include((await started.call("/metrics")).text, "shoal_gateway_calls_total")
  })

  it("drains and then exits on close", async () => {
    await using started = await start()
    started.serve("hello")
    await started.call("/function/hello")
    await started.gateway.drain()
    assert.strictEqual(started.control.count("drained"), 1)
    assert.strictEqual(await started.call("/healthz").then(() => "served", () => "refused"), "refused")
    await Promise.all([started.gateway.close(), started.gateway.close()])
  })

  it("says which port is in use", async () => {
    const server = Net.createServer()
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done))
    const { port } = server.address() as Net.AddressInfo
    const failure = await start({ http: { host: "127.0.0.1", port } }).then(() => undefined, (error: unknown) => error)
    server.close()
    assert.instanceOf(failure, Error)
    assert.include(failure.message, `port ${port} is in use`)
  })

  it("reports an unexpected exit and settles pending operations", async () => {
    await using started = await start({ entry: new URL("./BreakingMain.ts", import.meta.url) })
    started.control.push(started.thread.link)
    assert.match(await started.thread.ended, /^Error: broken on purpose\n/)
    await started.gateway.drain()
  })

  it("applies keyring changes to peer and admin authentication", async () => {
    const [old, next] = [await ringOf(1), await ringOf(2)]
    const ring = await ringOf(1)
    await using started = await start({ ring: ring.ring })
    /** Whether a peer with this keyring can complete the handshake. */
    const connects = (own: Keyring.Keyring["Service"]) => {
      const socket = Tcp.secured({ ring: own.ring, onRefused: () => {} }).connect(started.data)
      const { promise, resolve } = Promise.withResolvers<boolean>()
      socket.on("error", () => resolve(false)).on("secureConnect", () => resolve(true))
      return promise.finally(() => socket.destroy())
    }
    const administrates = async (own: Keyring.Keyring["Service"]) => {
      const headers = { authorization: `Bearer ${tokenOf(own)}` }
      return (await started.call("/system/members", { headers })).status === 200
    }
    const allowed = async () => [
      await connects(old),
      await administrates(old),
      await connects(next),
      await administrates(next)
    ]
    assert.deepStrictEqual(await allowed(), [true, true, false, false])
    assert.deepInclude(started.refused, { reason: "unknown-key", remote: "127.0.0.1" })
    const { secret } = next.ring.primary()
    await Effect.runPromise(ring.install(secret))
    assert.deepStrictEqual(await allowed(), [true, true, true, true])
    await Effect.runPromise(ring.use(next.ring.primary().id))
    await Effect.runPromise(ring.remove(old.ring.primary().id))
    assert.deepStrictEqual(await allowed(), [false, false, true, true])
  })
})
