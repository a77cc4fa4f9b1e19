/** Calls Effect's real RPC server over a simulated network. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Rpc from "effect/rpc/Rpc"
import type { RpcClientError } from "effect/rpc/RpcClientError"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { ClusterActor } from "../../../src/library/cluster/ClusterActor.ts"
import { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as ControlServer from "../../../src/library/cluster/ControlServer.ts"
import * as PeerClient from "../../../src/library/cluster/PeerClient.ts"
import * as Peers from "../../../src/library/peers/Peers.ts"
import * as PeerServer from "../../../src/library/peers/PeerServer.ts"
import { SimNet } from "../../../src/testing/SimNet.ts"
import { World } from "../../../src/testing/World.ts"

class Rejected extends Schema.TaggedError<Rejected>()("Rejected", {}) {}

const Old = RpcGroup.make(
  Rpc.make("Ping", { success: Schema.String }),
  Rpc.make("Annotations", { success: Schema.Array(Schema.String) }),
  Rpc.make("Reject", { error: Rejected }),
  Rpc.make("Die"),
  Rpc.make("Interrupt"),
  Rpc.make("Hang")
)
const New = Old.add(Rpc.make("Added"), Rpc.make("AddedStream", { success: Schema.Number, stream: true }))

const handlers = Old.toLayer({
  Ping: () => Effect.succeed("pong"),
  Annotations: () => References.CurrentLogAnnotations.useSync((annotations) => Object.keys(annotations)),
  Reject: () => new Rejected(),
  Die: () => Effect.die("broken"),
  Interrupt: () => Effect.interrupt,
  Hang: () => Effect.never
})

const self = (id: string): Peers.Self => ({ id, bootId: 1, label: "test", epoch: Effect.succeed(1) })

const server = ControlServer.layer(Old, handlers).pipe(
  Layer.provide(Layer.mock(ClusterActor, {} as never)),
  Layer.provide(PeerServer.layer({ self: self("old"), bind: { host: "10.0.0.1", port: 7000 } }))
)

const members = [
  { id: "old", bootId: 1, meta: { rpc: "10.0.0.1:7000" } },
  { id: "exited", bootId: 1, meta: { rpc: "10.0.0.1:7001" } },
  { id: "replaced", bootId: 1, meta: { rpc: "10.0.0.1:7000" } },
  { id: "agent", bootId: 1, meta: undefined }
]

type Client = PeerClient.PeerClient<RpcGroup.Rpcs<typeof New>>

const run = <A, E>(use: (client: Client, net: SimNet) => Effect.Effect<A, E>): A => {
  const world = new World({ seed: 1 })
  const net = new SimNet(world, { latency: [1, 1] })
  world.fork(Layer.launch(Layer.provide(server, net.layer("10.0.0.1"))))
  const exit = world.join(
    world.fork(Effect.provide(Effect.flatMap(PeerClient.make(New), (client) => use(client, net)), [
      Layer.provide(Peers.layer(self("new")), net.layer("10.0.0.2")),
      Layer.mock(ClusterManager, { view: Effect.succeed({ members } as never) })
    ])),
    10_000
  )
  assert(exit !== undefined && Exit.isSuccess(exit), String(exit))
  return exit.value
}

const failure = (id: string, tag: "Ping" | "Reject" | "Die" | "Interrupt" | "Hang" | "Added") =>
  run(({ call }) =>
    Effect.flip(
      Effect.asVoid(
        call({ id, within: "1 second" }, (client): Effect.Effect<unknown, Rejected | RpcClientError> => client[tag]())
      )
    )
  )

describe("PeerClient", () => {
  it("returns results and typed errors unchanged", () => {
    assert.strictEqual(run(({ call }) => call({ id: "old" }, (client) => client.Ping())), "pong")
    assert.instanceOf(failure("old", "Reject"), Rejected)
  })

  it.each(
    [
      ["old", "Added", "Unsupported", "no response"],
      ["old", "Die", "Defect", "no response"],
      ["old", "Interrupt", "Interrupted", "no response"],
      ["old", "Hang", "Timeout", "timed out"],
      ["exited", "Ping", "Refused", "10.0.0.1:7001"],
      ["replaced", "Ping", "Dial", "old answers at 10.0.0.1:7000"],
      ["agent", "Ping", "NoAddress", "no known address"],
      ["stranger", "Ping", "NoAddress", "no known address"]
    ] as const
  )("reports a call to %s of %s as %s", (id, tag, reason, summary) => {
    const error = failure(id, tag)
    assert(Schema.is(PeerClient.Unreachable)(error))
    assert.deepStrictEqual([error.id, error.reason, PeerClient.summarize(error)], [id, reason, summary])
  })

  it("reports an exit only to a caller that has it confirmed", () => {
    const hasExited = (confirmsExit: boolean) =>
      PeerClient.hasExited(run(({ call }) => Effect.flip(call({ id: "exited", confirmsExit }, (_) => _.Ping()))))
    assert.deepStrictEqual([false, true].map(hasExited), [false, true])
  })

  it("reports a connection that closes during a call", () => {
    const error = run(({ call }, net) => {
      net.world.after(100, () => net.kill("10.0.0.1"))
      return Effect.flip(call({ id: "old" }, (client) => client.Hang()))
    })
    assert.strictEqual(error.reason, "Closed")
  })

  it("gives an unshared call its own connection, and closes it even if the call hangs", () => {
    const counts = run(({ call }, net) =>
      Effect.gen(function*() {
        const count = Effect.delay(Effect.sync(() => net.hostOf("10.0.0.1")?.streams.size), "500 millis")
        const hang = Effect.flip(call({ id: "old", unshared: true, within: "1 second" }, (client) => client.Hang()))
        yield* call({ id: "old" }, (client) => client.Ping())
        const [during] = yield* Effect.all([count, hang, hang], { concurrency: 3 })
        return [during, yield* count]
      })
    )
    assert.deepStrictEqual(counts, [3, 1])
  })

  it("recognizes a stream that an older peer does not have", () => {
    const name = run(({ connect }) =>
      connect({ id: "old" }).pipe(
        Effect.flatMap((client) => Stream.runDrain(client.AddedStream())),
        Effect.matchCause({ onFailure: Peers.unknownProcedure, onSuccess: () => undefined }),
        Effect.scoped
      )
    )
    assert.strictEqual(name, "AddedStream")
  })
})

it("keeps the RPC server's log annotations from its handlers", () => {
  assert.deepStrictEqual(run(({ call }) => call({ id: "old" }, (client) => client.Annotations())), [])
})
