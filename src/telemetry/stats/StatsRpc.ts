/** What nodes ask each other about calls, as Effect RPC on a control connection.
 *
 * Boundary: `Figures` asks, each node's `FigureBook` answers. The schemas are part of the protocol between releases. Nodes of release
 * 0.1.0 do not know this call. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import type { Tallies } from "../../functions/protocol/CallHistogram.ts"

/** Functions that are asked about at a time. */
export const maxNames = 1000

/** Calls that clients made through this node. */
export class FigureBook extends Context.Service<FigureBook, Tallies>()("shoal/telemetry/stats/FigureBook") {}

const Tally = Schema.Struct({
  name: Schema.String,
  errors: Schema.Finite,
  first: Schema.Finite,
  counts: Schema.Array(Schema.Finite)
})

export class StatsRpc extends RpcGroup.make(
  Rpc.make("CallFigures", {
    payload: { names: Schema.Array(Schema.String).check(Schema.isMaxLength(maxNames)) },
    success: Schema.Array(Tally)
  })
) {}

/** For the RPC server of the node. */
export const layer: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof StatsRpc>>, never, FigureBook> = StatsRpc.toLayer(
  Effect.gen(function*() {
    const book = yield* FigureBook
    return StatsRpc.of({ CallFigures: ({ names }) => Effect.sync(() => book.read(names)) })
  })
)
