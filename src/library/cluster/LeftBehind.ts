/** Collects the work that a node could not hand over while it was leaving, for `shoal machine remove`. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"

/** Describes each item in lower case. By default, nothing is collected. */
export const LeftBehind = Context.Reference<Set<string> | undefined>("shoal/cluster/LeftBehind", {
  defaultValue: () => undefined
})

export const add = (text: string): Effect.Effect<void> => Effect.map(LeftBehind, (all) => void all?.add(text))
