/** Makes a member hold the states that only other members use, so that releases can add and drop states during a deploy. */
import * as Effect from "effect/Effect"
import type { ClusterActor } from "../cluster/ClusterActor.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import * as HandoverParts from "../cluster/handover/HandoverParts.ts"
import type * as StatePart from "./StatePart.ts"

/** `load` runs only once another member asks for a state, so a function node can import the code on demand. */
export const install = Effect.fnUntraced(function*(load: Effect.Effect<typeof StatePart.adopt>) {
  const context = yield* Effect.context<ClusterActor | ClusterManager>()
  const adopt = (name: string) => Effect.setContext(Effect.flatMap(load, (adopt) => adopt(name)), context)
  yield* (yield* ClusterManager).takesPart(HandoverParts.adopter(adopt))
})
