/** The RPC that measures clock skew between nodes. */
import * as Clock from "effect/Clock"
import type * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"

export class ClockRpc extends RpcGroup.make(
  /** Returns Unix time in milliseconds. */
  Rpc.make("ClockRead", { success: Schema.Finite })
) {}

export const layer: Layer.Layer<Rpc.ToHandler<RpcGroup.Rpcs<typeof ClockRpc>>> = ClockRpc.toLayer(
  ClockRpc.of({ ClockRead: () => Clock.currentTimeMillis })
)
