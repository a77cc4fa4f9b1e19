/** Signals that the master could not do its work. `ConnectionFailover` then checks whether another node could. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"

/** Open if there has been a failure since the last check. */
export const Pending = Context.Reference<Latch.Latch>("shoal/cluster/Pending", {
  defaultValue: () => Latch.makeUnsafe()
})

/** Gives a node its own signal. */
export const layer: Layer.Layer<never> = Layer.sync(Pending, () => Latch.makeUnsafe())

export const note: Effect.Effect<void> = Effect.flatMap(Effect.service(Pending), (latch) => Effect.asVoid(latch.open))
