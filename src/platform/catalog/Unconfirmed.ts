/** Names the nodes that did not confirm a change, for routes whose result has no field for them. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"

/** The admin API provides this for each request. */
export const Listener = Context.Reference<(nodes: ReadonlyArray<string>) => void>("shoal/catalog/Listener", {
  defaultValue: () => () => {}
})

/** Takes the result of `Catalog.follow`. */
export const report = <R>(follow: Effect.Effect<ReadonlyArray<string>, never, R>): Effect.Effect<void, never, R> =>
  Effect.flatMap(follow, (nodes) => Listener.useSync((listen) => listen(nodes)))
