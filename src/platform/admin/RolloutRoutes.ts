/** The admin routes for rolling out and erasing function versions. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Grant } from "../../contract/protocol/Grant.ts"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as AdminError from "../api/AdminError.ts"
import { badRequest } from "../api/AdminError.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as GroupDeploy from "../deploy/GroupDeploy.ts"
import * as KvDeploy from "../deploy/KvDeploy.ts"
import { fromPercent, toRollout } from "../deploy/RolloutDeploy.ts"
import type { RolloutController } from "../rollout/RolloutController.ts"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import * as RolloutState from "../rollout/RolloutState.ts"

/** Fails if the function does not exist, so that the error says "not found" instead of "no rollout". */
const ensureExists = (name: string) => Effect.flatMap(Catalog, (catalog) => catalog.resolve(name, undefined))

/** Checks the namespaces and the group of a canary that is about to get more traffic. */
const checkCanary = Effect.fnUntraced(function*(grant: Grant | undefined, name: string) {
  const catalog = yield* Catalog
  yield* catalog.refresh
  const release = Option.getOrUndefined(yield* catalog.value(RolloutRecord.kind, name))
  const record = Option.getOrUndefined(yield* catalog.describe(name))
  if (release === undefined || record === undefined || RolloutState.isOver(release)) return
  const canary = CatalogState.manifestOf(record, release.to)
  if (canary === undefined) return
  yield* KvDeploy.authorize(grant, canary)
  yield* GroupDeploy.checkStored(grant, canary)
})

export const make = (rollouts: RolloutController["Service"]): Handlers<Catalog | ClusterManager> => ({
  "functions.rollout": Effect.fnUntraced(function*({ params: { name } }) {
    const current = yield* rollouts.read(name)
    if (Option.isSome(current)) return toRollout(name, current.value)
    yield* ensureExists(name)
    const advice = "start one with `shoal deploy --share 10%`"
    return yield* AdminError.of("no-rollout", `${name.slice(0, 100)} has no rollout: ${advice}`)
  }),
  "functions.changeRollout": Effect.fnUntraced(function*({ grant, params: { name }, payload: { action, share } }) {
    if (share !== undefined && action !== "promote") {
      return yield* badRequest("share: only valid with `promote`")
    }
    if (share !== undefined && !(share > 0 && share <= 100)) {
      return yield* badRequest("the traffic share must be greater than 0% and at most 100%")
    }
    if (action === "promote" || action === "resume") yield* checkCanary(grant, name)
    const command: RolloutState.Command = action === "promote"
      ? { _tag: action, share: share === undefined ? undefined : fromPercent(share) }
      : { _tag: action }
    const result = Effect.tapError(
      rollouts.tell(name, command),
      (error) => error._tag === "RolloutRefused" && error.reason === "no-rollout" ? ensureExists(name) : Effect.void
    )
    return toRollout(name, yield* result)
  })
})

export const erase = Effect.fnUntraced(function*(target: { readonly name: string; readonly version: string }) {
  const catalog = yield* Catalog
  const version = yield* catalog.erase(target)
  const unconfirmed = yield* catalog.follow(target.name)
  return { name: target.name, version, removed: true, unconfirmed }
})
