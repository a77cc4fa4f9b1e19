/** Measures the CPU time of back-to-back RPCs between two processes on loopback, without a key. */
import * as NodeSocket from "@effect/platform-node/NodeSocket"
import * as NodeSocketServer from "@effect/platform-node/NodeSocketServer"
import { Effect, Layer, Schema } from "effect"
import { Rpc, RpcClient, RpcGroup, RpcSerialization, RpcServer } from "effect/rpc"
import { type ChildProcess, fork } from "node:child_process"
import { once } from "node:events"
import process from "node:process"
import { NodeMember, PeerRpc } from "../../../src/index.ts"
import * as Goal from "../Goal.ts"
import { median } from "../Row.ts"

const calls = { warmup: 12_000, round: 3000 }
const rounds = 9

const Row = Schema.Struct({ path: Schema.String, value: Schema.String, sequence: Schema.Finite })
const Rows = RpcGroup.make(Rpc.make("Apply", { payload: { rows: Schema.Array(Row) }, success: Schema.Finite }))
const payload = { rows: [1, 2].map((sequence) => ({ path: `visits/${sequence}`, value: "x".repeat(60), sequence })) }
const handlers = Rows.toLayer({ Apply: ({ rows }) => Effect.succeed(rows.length) })

const address = { host: "127.0.0.1", port: 17_100, noDelay: true }
const seed = "127.0.0.1:17101"
const binary = RpcSerialization.layerSchemaBinary()

/** Makes as many calls as each message asks for, and responds with the process's CPU time. */
const obey = <E>(call: Effect.Effect<unknown, E>) =>
  Effect.callback<never>(() => {
    process.on("message", async (count: number) => {
      for (let done = 0; done < count; done++) await Effect.runPromise(call)
      const { system, user } = process.cpuUsage()
      process.send?.(system + user)
    }).on("disconnect", () => process.exit())
    process.send?.(0)
  })

const member = (name: string, bind: string) =>
  Layer.provide(PeerRpc.layer(), NodeMember.layer({ name, bind, join: [seed] }))

const bareServer = RpcServer.layer(Rows, { disableTracing: true }).pipe(
  Layer.provide(RpcServer.layerProtocolSocketServer),
  Layer.provide([handlers, binary, NodeSocketServer.layer(address)])
)
const peerServer = Layer.provide(PeerRpc.layerServer("rows", Rows), [handlers, member("server", seed)])

const roles = {
  "bare server": Effect.orDie(Effect.provide(obey(Effect.void), bareServer)),
  "peer server": Effect.orDie(Effect.provide(obey(Effect.void), peerServer)),
  "bare client": RpcClient.make(Rows, { disableTracing: true }).pipe(
    Effect.flatMap((client) => obey(Effect.suspend(() => client.Apply(payload)))),
    Effect.provide(Layer.provide(RpcClient.layerProtocolSocket(), [binary, NodeSocket.layerNet(address)])),
    Effect.orDie
  ),
  "peer client": PeerRpc.client("rows", Rows).pipe(
    Effect.flatMap((client) => obey(Effect.suspend(() => client.Apply(payload)))),
    Effect.provide(member("client", "127.0.0.1:17102")),
    Effect.orDie
  )
}

const receive = async (child: ChildProcess): Promise<number> =>
  (await once(child, "message", { signal: AbortSignal.timeout(60_000) }))[0]

const ask = (child: ChildProcess, count: number): Promise<number> => {
  child.send(count)
  return receive(child)
}

/** Returns a function that measures the microseconds of a call, in both processes. */
const start = async (kind: "bare" | "peer") => {
  const server = fork(import.meta.filename, [`${kind} server`])
  await receive(server)
  const client = fork(import.meta.filename, [`${kind} client`])
  await receive(client)
  await ask(client, calls.warmup)

  return async (): Promise<number> => {
    const before = await ask(client, 0) + await ask(server, 0)
    return (await ask(client, calls.round) + await ask(server, 0) - before) / calls.round
  }
}

const role = process.argv[2] as keyof typeof roles | undefined
if (role !== undefined) await Effect.runPromise(Effect.scoped(roles[role]))

const measure = { bare: await start("bare"), peer: await start("peer") }
const samples = []
for (let round = 0; round < rounds; round++) samples.push({ bare: await measure.bare(), peer: await measure.peer() })

const bare = median(samples.map((sample) => sample.bare))
const peer = median(samples.map((sample) => sample.peer))
console.log(`Effect RPC alone: ${bare.toFixed(0)} µs of CPU per call; PeerRpc: ${peer.toFixed(0)} µs`)
Goal.report(`PeerRpc costs ${(peer / bare).toFixed(2)} times as much, and may cost 1.15`, peer / bare <= 1.15)
process.exit(0)
