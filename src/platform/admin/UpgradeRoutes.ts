/** The admin routes for inspecting and controlling cluster upgrades. */
import * as Effect from "effect/Effect"
import * as AdminError from "../api/AdminError.ts"
import { badRequest } from "../api/AdminError.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import { iso, toStepwise } from "../api/RolloutView.ts"
import type * as Schemas from "../api/Schemas.ts"
import type * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import type * as Upgrade from "../upgrade/Upgrade.ts"
import type { Status, Upgrades } from "../upgrade/Upgrades.ts"

const toUpgrade = (
  { final, launches, leaving, release, settledAt, size, steps }: Upgrade.Upgrade,
  numbers: CanaryAnalysis.Numbers
): Schemas.Upgrade => ({
  ...toStepwise(release, numbers),
  // A single node that has restarted in place shares its calls with no other.
  ...size === 1 && release.verdict === undefined && launches.some((_) => _.name === _.replaces && _.state !== "failed")
    ? { share: 100 }
    : {},
  nodes: launches.map(({ at, detail, name, replaces, state, version }) => ({
    name,
    replaces,
    version,
    state,
    at: iso(at),
    detail: detail ?? null
  })),
  leaving: leaving.map(({ name }) => name),
  steps: steps.map(({ at, text }) => ({ at: iso(at), text })),
  settledAt: settledAt === undefined ? null : iso(settledAt),
  final
})

export const toStatus = (status: Status): Schemas.ReleaseStatus => {
  const { failed, found, numbers, policy, problem, running, source, upgrade } = status
  return {
    running,
    source: source ?? null,
    policy,
    found: found?.version ?? null,
    problem: problem ?? null,
    failed: failed.map(({ at, digest, reason, version }) => ({ version, digest, reason, at: iso(at) })),
    release: upgrade === undefined ? null : toUpgrade(upgrade, numbers)
  }
}

const disabled = AdminError.of(
  "no-releases",
  "upgrades are not enabled on this node: run `shoal machine upgrade`, or start all nodes with --releases SOURCE"
)

export const make = (upgrades: Upgrades["Service"] | undefined): Handlers =>
  upgrades === undefined ? { "release.status": disabled, "release.change": disabled } : {
    "release.status": () => Effect.map(upgrades.status, toStatus),
    "release.change": ({ payload: { accept, action, version } }) => {
      if (version !== undefined && action !== "apply") return badRequest("version: only valid with `apply`")
      return Effect.map(
        upgrades.tell({ ...action === "apply" ? { _tag: action, version } : { _tag: action }, accept }),
        toStatus
      )
    }
  }
