/** The admin routes for inspecting and controlling cluster upgrades. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as CanaryAnalysis from "../rollout/CanaryAnalysis.ts"
import type * as Commands from "../upgrade/Commands.ts"
import type * as Upgrade from "../upgrade/Upgrade.ts"
import type { Status, Upgrades } from "../upgrade/Upgrades.ts"
import * as AdminError from "./AdminError.ts"
import { iso, toStepwise } from "./RolloutView.ts"
import * as Schemas from "./Schemas.ts"

type Service = Upgrades["Service"]

const CommandBody = Schema.fromJsonString(Schemas.ReleaseCommand)

const toUpgrade = (
  { final, launches, leaving, release, settledAt, steps }: Upgrade.Upgrade,
  numbers: CanaryAnalysis.Numbers
): Schemas.Upgrade => ({
  ...toStepwise(release, numbers),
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

export const read = Effect.fnUntraced(function*(upgrades: Service | undefined) {
  if (upgrades === undefined) return yield* AdminError.upgradesDisabled
  return yield* AdminError.json(200, toStatus(yield* upgrades.status))
})

export const runCommand = Effect.fnUntraced(function*(upgrades: Service | undefined, body: Uint8Array | undefined) {
  if (upgrades === undefined) return yield* AdminError.upgradesDisabled
  const { action, version } = yield* AdminError.decodeBody(CommandBody, body, `{ "action": "apply" }`)
  if (version !== undefined && action !== "apply") {
    return yield* AdminError.badRequest("version: only valid with `apply`")
  }
  const command: Commands.Command = action === "apply" ? { _tag: action, version } : { _tag: action }
  return yield* AdminError.json(200, toStatus(yield* upgrades.tell(command)))
})
