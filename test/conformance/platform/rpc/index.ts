import { Effect, Schema } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { Functions } from "shoal"

const Mail = RpcGroup.make(
  Rpc.make("Die"),
  Rpc.make("Fail", { error: Schema.String }),
  Rpc.make("Id", { success: Schema.String })
)

export default Functions.serve(
  Mail,
  Mail.toLayer({
    Die: () => Effect.die(new Error("no mail server")),
    Fail: () => Effect.fail("declared"),
    Id: () => Effect.map(Functions.Call, ({ callId }) => callId)
  })
)
