// Every process knows who is online anywhere. Users disappear with the process they were connected to.
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Context, Effect, Layer, Schema, Stream } from "effect"
import { MemberState, NodeMember, PeerRpc } from "shoal"

const make = Effect.gen(function*() {
  const users = yield* MemberState.make({ name: "users", schema: Schema.Array(Schema.String), initial: [] })
  return {
    connect: (user: string) => users.update((local) => [...local, user]),
    disconnect: (user: string) => users.update((local) => local.filter((other) => other !== user)),
    online: Stream.map(users.changes, (byMember) => [...byMember.values()].flat().sort())
  }
})

export class Presence extends Context.Service<Presence, Effect.Success<typeof make>>()("Presence") {}

export const presence = Layer.effect(Presence, make).pipe(Layer.provide(PeerRpc.layer()))

if (import.meta.main) {
  Effect.gen(function*() {
    const { connect, online } = yield* Presence
    yield* Effect.forEach(process.argv.slice(2), connect)
    yield* Stream.runForEach(online, (users) => Console.log(`online: ${users.join(", ")}`))
  }).pipe(Effect.provide(Layer.provide(presence, NodeMember.layerFromEnv)), NodeRuntime.runMain)
}
