/** What nodes ask each other about their logs, as Effect RPC on a control connection.
 *
 * Boundary: `LogBook` answers. Lines are pulled by whoever reads them; only copies for the time after a node's end are sent by the
 * node itself. The schemas are part of the protocol between releases: fields are only added, as optional ones. Nodes of release 0.1.0
 * know none of these calls. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import * as Journal from "./Journal.ts"
import * as Line from "./Line.ts"
import { Crowded, LogStore } from "./LogStore.ts"

const Batch = Schema.Struct({
  lines: Schema.Array(Line.Line),
  /** where the next one begins */
  next: Schema.Finite,
  /** lines between the last one and this one that were lost */
  lost: Schema.Finite
})

export class LogRpc extends RpcGroup.make(
  /** The newest lines that you keep, also of others, up to a number of characters; `next` is for `LogFollow`. */
  Rpc.make("LogHistory", {
    payload: { filter: Line.Filter, size: Schema.Finite },
    success: RpcSchema.Stream(Batch, Schema.Never)
  }),
  /** What you write from there on. */
  Rpc.make("LogFollow", {
    payload: { filter: Line.Filter, from: Schema.Finite },
    success: RpcSchema.Stream(Batch, Crowded)
  }),
  /** Keep these lines of mine, in case that I am gone when they are asked for. */
  Rpc.make("LogKeep", { payload: { lines: Schema.Array(Line.Line).check(Schema.isMaxLength(Journal.maxLines)) } })
) {}

/** For the RPC server of the node. */
export const layer: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof LogRpc>>, never, LogStore> = LogRpc.toLayer(
  Effect.gen(function*() {
    const book = yield* LogStore
    return LogRpc.of({
      LogHistory: ({ filter, size }) => book.history(filter, size),
      LogFollow: ({ filter, from }) => book.follow(filter, from),
      LogKeep: ({ lines }) => Effect.sync(() => book.keep(lines))
    })
  })
)
