/** Makes the master the leader of every election, and treats each reign as one term. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { type ClusterRoles, Roles } from "../Roles.ts"
import * as Reign from "../state/Reign.ts"
import * as Elections from "./Elections.ts"
import * as Fence from "./Fence.ts"
import type { Leadership } from "./Leadership.ts"

const stateOf = ({ reign, role, self }: ClusterRoles, { isObserver }: Elections.Election<void>): Leadership => {
  const leads = !isObserver && reign !== undefined && role === "master" && Reign.isHeldBy(reign, self)
  return {
    leader: reign?.id,
    term: leads ? { fence: Fence.ofTerm(reign.epoch, self.bootId) } : undefined,
    vacancy: undefined
  }
}

export const make: Effect.Effect<Elections.Elections<void>, never, Roles | Scope.Scope> = Effect.gen(
  function*() {
    const roles = yield* Roles
    const elections: Elections.Elections<void> = yield* Elections.make<void>({
      open: () => undefined,
      begin: (election) => Effect.flatMap(roles.current, (now) => elections.publish(election, stateOf(now, election))),
      refresh: () => Effect.void,
      resign: () => Effect.void
    })
    const follow = (now: ClusterRoles) =>
      Effect.forEach([...elections.all.values()], (election) => elections.publish(election, stateOf(now, election)), {
        discard: true
      })
    yield* Effect.forkScoped(Stream.runForEach(roles.changes, follow))
    return elections
  }
)
