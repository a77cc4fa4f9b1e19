// squares.ts: every process serves a procedure, and calls go to the eu zone
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer, Schema } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { NodeMember, PeerRpc } from "shoal"

const name = process.env["SHOAL_NAME"]
const [, , number] = process.argv

class Squares extends RpcGroup.make(Rpc.make("square", { payload: { n: Schema.Number }, success: Schema.String })) {}

const handlers = Squares.toLayer({ square: ({ n }) => Effect.succeed(`${n * n}, says ${name}`) })

const program = Effect.gen(function*() {
  if (number === undefined) return yield* Effect.never
  const squares = yield* PeerRpc.client("squares", Squares, { where: ({ tags }) => tags["zone"] === "eu" })
  yield* Console.log(yield* squares.square({ n: Number(number) }))
})

const server = PeerRpc.layerServer("squares", Squares).pipe(Layer.provide(handlers))
const peers = server.pipe(Layer.provideMerge(PeerRpc.layer()), Layer.provideMerge(NodeMember.layerFromEnv))

program.pipe(Effect.scoped, Effect.provide(peers), NodeRuntime.runMain)
