/** A function whose own SIGTERM listener uses a resource of its layer. */
import { Effect } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { Functions } from "shoal"

let state = "open"
process.once("SIGTERM", () => setTimeout(() => console.warn(`the pool is ${state}`), 100))

const Pool = RpcGroup.make(Rpc.make("Use"))
const handlers = Effect.as(Effect.addFinalizer(() => Effect.sync(() => state = "closed")), { Use: () => Effect.void })

export default Functions.serve(Pool, Pool.toLayer(handlers))
