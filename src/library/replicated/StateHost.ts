/** Makes a member hold the states that only other members use, so that releases can add and drop states during a deploy. */
import * as Effect from "effect/Effect"
import { ClusterActor } from "../cluster/ClusterActor.ts"
import type * as StatePart from "./StatePart.ts"

/** `load` runs only once another member asks for a state, so a function node can import the code on demand. */
export const install = Effect.fnUntraced(function*(load: Effect.Effect<typeof StatePart.adopt>) {
  const { parts } = yield* ClusterActor
  const context = yield* Effect.context<ClusterActor>()
  parts.adopt = (name) => Effect.setContext(Effect.flatMap(load, (adopt) => adopt(name)), context)
})
