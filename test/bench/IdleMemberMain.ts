/** An idle member of `IdleMember.ts`: `node IdleMemberMain.ts INDEX_FILE USE NAME [SEED]`. Prints its address. */
import { Console, Context, Effect, Layer, Logger, Schema } from "effect"
import process from "node:process"
import type * as Shoal from "../../src/index.ts"

const [index = "", use, name = "", ...join] = process.argv.slice(2)
const { Handover, Leader, Membership, NodeMember, Roles }: typeof Shoal = await import(index)

class Last extends Context.Service<Last, Shoal.Handover.State<number>>()("Last") {}

const member = NodeMember.layer({ name, bind: "127.0.0.1:0", join })
const leader = Layer.provide(Leader.layerRun("job", () => Effect.never), Leader.layer())
const state = Layer.provide(Handover.layerState(Last, { schema: Schema.Int, initial: 0 }), Roles.layer)
const layer = use === "state"
  ? Layer.provideMerge(state, member)
  : use === "leader"
  ? Layer.provideMerge(leader, member)
  : member

await Effect.gen(function*() {
  const { address } = yield* (yield* Membership.Membership).self
  yield* Console.log(`${address.host}:${address.port}`)
  return yield* Effect.never
}).pipe(Effect.provide(Layer.provide(Layer.orDie(layer), Logger.layer([]))), Effect.runPromise)
