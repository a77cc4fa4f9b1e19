/** The admin routes for rotating cluster keys. */
import * as Effect from "effect/Effect"
import type { Keys, Step } from "../../library/cluster/keys/Keys.ts"
import type { Handlers } from "../api/AdminRouter.ts"

export const make = (keys: Keys["Service"]): Handlers => {
  const apply = (step: Step) =>
    Effect.map(
      keys.apply(step),
      (outcomes) =>
        outcomes.map(({ node, problem, warnings }) => ({
          node,
          problem: problem ?? null,
          ...(warnings && { warnings })
        }))
    )
  return {
    "keys.list": () =>
      Effect.map(keys.list, (all) => all.map(({ keys, node, problem }) => ({ node, keys, problem: problem ?? null }))),
    "keys.install": ({ payload }) => apply({ _tag: "Install", ...payload }),
    "keys.remove": ({ payload: { force = false, id } }) => apply({ _tag: "Remove", id, force }),
    "keys.use": ({ payload: { force = false, id } }) => apply({ _tag: "Use", id, force })
  }
}
