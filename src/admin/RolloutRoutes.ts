/** The admin routes for rolling out, rolling back and erasing function versions. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { Catalog } from "../catalog/Catalog.ts"
import { ClusterManager } from "../cluster/ClusterManager.ts"
import type { Starter } from "../functions/StartupCheck.ts"
import * as Rollback from "../rollout/Rollback.ts"
import type { RolloutController, RolloutStatus } from "../rollout/RolloutController.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import * as AdminError from "./AdminError.ts"
import { perPercent, toStepwise } from "./RolloutView.ts"
import * as Schemas from "./Schemas.ts"

type Service = RolloutController["Service"]

const RollbackBody = Schema.fromJsonString(Schemas.Rollback)
const CommandBody = Schema.fromJsonString(Schemas.RolloutCommand)

const defaults = { holdMs: 60_000, calls: 100 }
const deadlineMs = 3_600_000
const manualDeadlineMs = 86_400_000

/** Converts a percentage to basis points. Rounding removes floating-point error: 0.07 * 100 is 7.000000000000001. */
const fromPercent = (percent: number): number => Math.round(percent * perPercent * 1e6) / 1e6

/** Applies defaults to the requested steps and validates the resulting plan. */
export const makePlan = (steps: Schemas.Steps): Effect.Effect<RolloutState.Plan, AdminError.AdminError> => {
  const { byHand = false, shares, ...given } = steps
  if (given.calls === 0) {
    return Effect.fail(AdminError.badRequest("a rollout needs at least 1 call per step to evaluate the canary"))
  }
  const defaultDeadlineMs = byHand
    ? manualDeadlineMs
    : Math.max(deadlineMs, 2 * shares.length * (given.holdMs ?? defaults.holdMs))
  const plan = { ...defaults, deadlineMs: defaultDeadlineMs, byHand, ...given, shares: shares.map(fromPercent) }
  return Effect.mapError(
    Schema.decodeEffect(RolloutState.Plan)(plan),
    (error) => AdminError.badRequest(`rollout: ${error.message.slice(0, AdminError.maxDetail)}`)
  )
}

export const toRollout = (name: string, { numbers, release }: RolloutStatus): Schemas.Rollout => ({
  name,
  ...toStepwise(release, numbers),
  byHand: release.plan.byHand
})

/** Fails if the function does not exist, so that the error says "not found" instead of "no rollout". */
const ensureExists = (name: string) => Effect.flatMap(Catalog, (catalog) => catalog.resolve(name, undefined))

export const read = Effect.fnUntraced(function*(rollouts: Service, name: string) {
  const current = yield* rollouts.read(name)
  if (Option.isSome(current)) return yield* AdminError.json(200, toRollout(name, current.value))
  yield* ensureExists(name)
  return yield* AdminError.noRollout(name)
})

export const runCommand = Effect.fnUntraced(function*(rollouts: Service, name: string, body: Uint8Array | undefined) {
  const { action, share } = yield* AdminError.decodeBody(CommandBody, body, `{ "action": "promote" }`)
  if (share !== undefined && action !== "promote") {
    return yield* AdminError.badRequest("share: only valid with `promote`")
  }
  if (share !== undefined && !(share > 0 && share <= 100)) {
    return yield* AdminError.badRequest("the traffic share must be greater than 0% and at most 100%")
  }
  const command: RolloutState.Command = action === "promote"
    ? { _tag: action, share: share === undefined ? undefined : fromPercent(share) }
    : { _tag: action }
  const result = Effect.tapError(
    rollouts.tell(name, command),
    (error) => error._tag === "RolloutRefused" && error.reason === "no-rollout" ? ensureExists(name) : Effect.void
  )
  return yield* AdminError.json(200, toRollout(name, yield* result))
})

export const erase = Effect.fnUntraced(function*(target: { readonly name: string; readonly version: string }) {
  const catalog = yield* Catalog
  const version = yield* Effect.catchTags(catalog.erase(target), {
    NotErased: AdminError.ofNotErased,
    FeatureUnavailable: AdminError.notReady
  })
  const { members } = yield* (yield* ClusterManager).view
  const failed = members.filter(({ meta, status }) => status === "dead" && meta !== undefined).map(({ id }) => id)
  const unconfirmed = [...yield* catalog.follow(target.name), ...failed]
  return yield* AdminError.json(
    200,
    { name: target.name, version, removed: true, unconfirmed } satisfies Schemas.Erased
  )
})

export const rollback = Effect.fnUntraced(function*(options: {
  readonly name: string
  readonly body: Uint8Array | undefined
  readonly starter: Starter | undefined
  readonly rollouts: Service | undefined
}) {
  const { body, name, ...using } = options
  const isEmpty = body === undefined || body.length === 0
  const { version } = isEmpty ? {} : yield* AdminError.decodeBody(RollbackBody, body, `{ "version": "3f2a9c" }`)
  const { former, manifest, unconfirmed } = yield* Effect.catchTag(
    Rollback.rollback({ name, version, ...using }),
    "NoVersion",
    AdminError.ofNoVersion
  )
  const done: Schemas.RolledBack = { name, version: manifest.version, former: former ?? null, unconfirmed }
  return yield* AdminError.json(200, done)
})
