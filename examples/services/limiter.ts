// Allows five requests per key and minute across the cluster. A key's count restarts when its owner changes.
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Context, Effect, Layer, Schedule, Schema } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { NodeMember, PeerRpc } from "shoal"

const Limits = RpcGroup.make(Rpc.make("Take", { payload: { key: Schema.String }, success: Schema.Boolean }))

const handlers = Limits.toLayer(Effect.gen(function*() {
  const used = new Map<string, number>()
  yield* Effect.sync(() => used.clear()).pipe(Effect.schedule(Schedule.cron("* * * * *")), Effect.forkScoped)
  const take = (key: string) => {
    const count = (used.get(key) ?? 0) + 1
    used.set(key, count)
    return count <= 5
  }
  return { Take: ({ key }) => Effect.sync(() => take(key)) }
}))

const make = Effect.map(PeerRpc.router("limits", Limits), ({ forKey }) => (key: string) => forKey(key).Take({ key }))

export class Limiter extends Context.Service<Limiter, Effect.Success<typeof make>>()("Limiter") {}

const server = PeerRpc.layerServer("limits", Limits).pipe(Layer.provide(handlers))
export const limiter = Layer.merge(Layer.effect(Limiter, make), server).pipe(Layer.provide(PeerRpc.layer()))

if (import.meta.main) {
  const request = Limiter.use((allow) => allow("ada")).pipe(Effect.tap(Console.log), Effect.ignore({ log: true }))
  const layer = Layer.provide(limiter, NodeMember.layerFromEnv)
  request.pipe(Effect.repeat(Schedule.spaced("1 second")), Effect.provide(layer), NodeRuntime.runMain)
}
