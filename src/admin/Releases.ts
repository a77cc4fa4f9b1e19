/** Releases of Shoal itself as requests and replies.
 *
 * Boundary: `Upgrades` does it; here are the words of programs for it, in which shares are percent and times ISO 8601. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Judgement from "../rollout/Judgement.ts"
import type * as Commands from "../upgrade/Commands.ts"
import type * as Upgrade from "../upgrade/Upgrade.ts"
import type { Status, Upgrades } from "../upgrade/Upgrades.ts"
import * as Refusal from "./Refusal.ts"
import * as Shapes from "./Shapes.ts"
import { iso, toStepwise } from "./Stepwise.ts"

type Service = Upgrades["Service"]

const CommandBody = Schema.fromJsonString(Shapes.ReleaseCommand)

const toRelease = (
  { final, launches, leaving, release, settledAt, steps }: Upgrade.Upgrade,
  numbers: Judgement.Numbers
): Shapes.Upgrade => ({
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

export const toStatus = (status: Status): Shapes.ReleaseStatus => {
  const { failed, found, numbers, policy, problem, running, source, upgrade } = status
  return {
    running,
    source: source ?? null,
    policy,
    found: found?.version ?? null,
    problem: problem ?? null,
    failed: failed.map(({ at, digest, reason, version }) => ({ version, digest, reason, at: iso(at) })),
    release: upgrade === undefined ? null : toRelease(upgrade, numbers)
  }
}

export const read = Effect.fnUntraced(function*(upgrades: Service | undefined) {
  if (upgrades === undefined) return yield* Refusal.noReleases
  return yield* Refusal.json(200, toStatus(yield* upgrades.status))
})

export const tell = Effect.fnUntraced(function*(upgrades: Service | undefined, body: Uint8Array | undefined) {
  if (upgrades === undefined) return yield* Refusal.noReleases
  const { action, version } = yield* Refusal.decodeBody(CommandBody, body, `{ "action": "apply" }`)
  if (version !== undefined && action !== "apply") return yield* Refusal.badRequest("version: only `apply` takes one")
  const command: Commands.Command = action === "apply" ? { _tag: action, version } : { _tag: action }
  return yield* Refusal.json(200, toStatus(yield* upgrades.tell(command)))
})
