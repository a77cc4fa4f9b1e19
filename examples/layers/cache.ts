// A cache that every member can use. Writes go to the master, and reads go to a local cache and then to a replica.
// It survives the replacement of every member. Start four members, so that the last is a worker:
//   export SHOAL_JOIN=127.0.0.1:7946 SHOAL_LOG_LEVEL=error
//   for n in 6 7 8 9; do SHOAL_NAME=m$n SHOAL_BIND=127.0.0.1:794$n node cache.ts & sleep 2; done
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Context, Effect, Layer, Option, Schedule, Schema } from "effect"
import { Handover, NodeMember, Roles } from "shoal"

export class Cache extends Context.Service<Cache, Handover.ReplicatedMap<string>>()("Cache") {}

export const cache = Handover.layerMap(Cache, { schema: Schema.String, prefer: "availability" }).pipe(
  Layer.provideMerge(Roles.layerWith({ group: "cache" }))
)

if (import.meta.main) {
  const visit = Effect.gen(function*() {
    const { get, set } = yield* Cache
    const { replica, role, self } = yield* (yield* Roles.Roles).current
    const founder = yield* get("founder")
    if (Option.isNone(founder) && role === "master") yield* set("founder", self.id)
    const visitor = yield* get("visitor")
    yield* set("visitor", self.id)
    const source = replica === undefined ? role : `${role} of ${replica}`
    yield* Console.log(`${source}: founder ${Option.getOrNull(founder)}, last visitor ${Option.getOrNull(visitor)}`)
  }).pipe(Effect.ignore({ log: true }))
  const layer = Layer.provide(cache, NodeMember.layerFromEnv)
  visit.pipe(Effect.repeat(Schedule.spaced("1 second")), Effect.provide(layer), NodeRuntime.runMain)
}
