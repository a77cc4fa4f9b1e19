// A cache that the master owns and the replicas copy. It survives the replacement of every member.
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Context, Effect, HashMap, Layer, Schedule, Schema } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { ClusterManager, Handover, NodeMember, PeerRpc, Roles } from "shoal"

class Entries extends Context.Service<Entries, Handover.State<HashMap.HashMap<string, string>>>()("Entries") {}

const schema = Schema.HashMap(Schema.String, Schema.String)
const entries = Handover.layerState(Entries, { schema, initial: HashMap.empty() })

const Api = RpcGroup.make(
  Rpc.make("Get", {
    payload: { key: Schema.String },
    success: Schema.Option(Schema.String),
    error: Handover.NotMaster
  }),
  Rpc.make("Set", { payload: { key: Schema.String, value: Schema.String }, error: Handover.NotMaster })
)

const handlers = Api.toLayer(Effect.map(Entries, ({ get, update }) => ({
  Get: ({ key }) => Effect.map(get, HashMap.get(key)),
  Set: ({ key, value }) => update(HashMap.set(key, value))
})))

const make = Effect.gen(function*() {
  const { masterCall } = yield* ClusterManager.ClusterManager
  const { forMember } = yield* PeerRpc.router("cache", Api)
  const retry = { retryOn: ({ _tag }: { _tag: string }) => _tag === "NoPeer" || _tag === "PeerLost" }
  return {
    get: (key: string) => masterCall(({ id }) => forMember(id).Get({ key }), retry),
    set: (key: string, value: string) => masterCall(({ id }) => forMember(id).Set({ key, value }), retry)
  }
})

export class Cache extends Context.Service<Cache, Effect.Success<typeof make>>()("Cache") {}

export const cache = Layer.effect(Cache, make).pipe(
  Layer.provide(PeerRpc.layerServer("cache", Api)),
  Layer.provide(handlers),
  Layer.provide(entries),
  Layer.provideMerge(Roles.layer)
)

if (import.meta.main) {
  const visit = Effect.gen(function*() {
    const { get, set } = yield* Cache
    const { role, self } = yield* (yield* Roles.Roles).current
    yield* Console.log(`${role}: the last visitor was`, yield* get("visitor"))
    yield* set("visitor", self.id)
  }).pipe(Effect.ignore({ log: true }))
  const layer = Layer.provide(cache, NodeMember.layerFromEnv)
  visit.pipe(Effect.repeat(Schedule.spaced("1 second")), Effect.provide(layer), NodeRuntime.runMain)
}
