/** The RPC for fetching a peer's call statistics. It must stay compatible across releases. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { LocalGateway } from "../../placement/LocalGateway.ts"

/** The maximum number of functions per request. */
export const maxNames = 1000

const Tally = Schema.Struct({
  name: Schema.String,
  errors: Schema.Finite,
  first: Schema.Finite,
  counts: Schema.Array(Schema.Finite),
  coldStarts: Schema.optionalKey(Schema.Finite),
  evictions: Schema.optionalKey(Schema.Finite)
})

export class StatsRpc extends RpcGroup.make(
  Rpc.make("CallFigures", {
    payload: { names: Schema.Array(Schema.String).check(Schema.isMaxLength(maxNames)) },
    success: Schema.Array(Tally)
  })
) {}

export const layer: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof StatsRpc>>, never, LocalGateway> = StatsRpc.toLayer(
  Effect.gen(function*() {
    const gateway = yield* LocalGateway
    return StatsRpc.of({ CallFigures: ({ names }) => gateway.totals(names) })
  })
)
