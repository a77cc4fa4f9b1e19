/** RPCs for reading and replicating logs. New fields must be optional. */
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
  /** The cursor for the next batch. */
  next: Schema.Finite,
  /** The number of lines dropped since the previous batch. */
  lost: Schema.Finite,
  /** Present if lines that `filter.since` asks for are no longer kept. */
  gap: Schema.optionalKey(Schema.String)
})

export class LogRpc extends RpcGroup.make(
  /** Returns up to `size` characters of recent lines, including replicated ones. Pass `next` to `LogFollow` to
   * continue. */
  Rpc.make("LogHistory", {
    payload: { filter: Line.Filter, size: Schema.Finite },
    success: RpcSchema.Stream(Batch, Schema.Never)
  }),
  /** Streams the node's own lines from a cursor. */
  Rpc.make("LogFollow", {
    payload: { filter: Line.Filter, from: Schema.Finite },
    success: RpcSchema.Stream(Batch, Crowded)
  }),
  /** Stores a copy of the caller's lines. */
  Rpc.make("LogKeep", { payload: { lines: Schema.Array(Line.Line).check(Schema.isMaxLength(Journal.maxLines)) } })
) {}

export const layer: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof LogRpc>>, never, LogStore> = LogRpc.toLayer(
  Effect.gen(function*() {
    const logStore = yield* LogStore
    return LogRpc.of({
      LogHistory: ({ filter, size }) => logStore.history(filter, size),
      LogFollow: ({ filter, from }) => logStore.follow(filter, from),
      LogKeep: ({ lines }) => Effect.sync(() => logStore.keep(lines))
    })
  })
)
