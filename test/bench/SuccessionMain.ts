/** A member of `Succession.ts`: `node SuccessionMain.ts INDEX_FILE NAME [SEED]`. Prints its address, and then the name of
 * each step of work that it does as master. */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Context, Effect, Layer, Logger, Schema } from "effect"
import process from "node:process"
import type * as Shoal from "../../src/index.ts"

const [index = "", name = "", ...join] = process.argv.slice(2)
const { Handover, Leader, Membership, NodeMember, Roles }: typeof Shoal = await import(index)

class Last extends Context.Service<Last, Shoal.Handover.State<number>>()("Last") {}

const repeat = <E, R>(work: string, step: Effect.Effect<unknown, E, R>) =>
  Effect.forever(Effect.andThen(Effect.ignore(Effect.andThen(step, Console.log(work))), Effect.sleep(10)))

const layer = Leader.layerRun("job", () => repeat("leader", Effect.void)).pipe(
  Layer.provide(Leader.layerNode),
  Layer.merge(Handover.layerState(Last, { schema: Schema.Int, initial: 0 })),
  Layer.provide(Roles.layer),
  Layer.provideMerge(NodeMember.layer({ name, bind: "127.0.0.1:0", join }))
)

Effect.gen(function*() {
  const { address } = yield* (yield* Membership.Membership).self
  yield* Console.log(`${address.host}:${address.port}`)
  return yield* repeat("state", Last.use(({ modify }) => modify((last) => [last, last + 1])))
}).pipe(Effect.provide(Layer.provide(Layer.orDie(layer), Logger.layer([]))), NodeRuntime.runMain)
