/** The admin routes for backup and restore, loaded on first use.
 *
 * A backup is streamed in a single response. A restore sends each blob and each function in a separate request, to
 * stay within the gateway's body size limit. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as Lifecycle from "../../contract/Lifecycle.ts"
import type * as Manifest from "../../contract/Manifest.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { RouteRequest } from "../api/AdminRouter.ts"
import { type Restore, type Restored } from "../api/BackupSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as Unconfirmed from "../catalog/Unconfirmed.ts"
import * as DomainDeploy from "../deploy/DomainDeploy.ts"
import * as GroupDeploy from "../deploy/GroupDeploy.ts"
import * as StoppedFunctions from "../placement/StoppedFunctions.ts"
import { RolloutRefused } from "../rollout/RolloutController.ts"
import * as RolloutRecord from "../rollout/RolloutRecord.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import type { PassphraseKey } from "../secrets/SecretSchemas.ts"
import * as ClusterBackup from "./ClusterBackup.ts"

type Query = RouteRequest<"functions.backup">["query"]

export const { sealed } = ClusterBackup

export const backup = Effect.fnUntraced(function*(query: Query, passphrase?: PassphraseKey) {
  // The margin leaves time to respond before the request times out.
  const allowMissing = query.get("allowMissing") === "true"
  const withinMs = Lifecycle.maxRequestMs - 60_000
  const { body, problems } = yield* ClusterBackup.prepare({ allowMissing, withinMs, passphrase })
  return AdminResponse.bytes(
    "application/x-tar",
    body.pipe(
      // Convert to a plain Uint8Array, whose `slice` makes a copy. `Buffer.slice` returns a view, and posting a view to
      // the gateway thread would clone the whole blob.
      Stream.map((bytes) => new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)),
      Stream.onEnd(Effect.suspend(() => problems.length === 0 ? ClusterBackup.recordSuccess : Effect.void)),
      Stream.orDie
    )
  )
})

const noCalls = { calls: 0, errors: 0 }

/** Restores a rollout record, marking it as ended. An unfinished rollout is not resumed, because its canary may have
 * failed after the backup was taken. */
const restoreRollout = Effect.fnUntraced(function*(name: Manifest.FunctionName, saved: RolloutState.RolloutState) {
  const { verdict: _, ...undecided } = saved
  const ended = RolloutState.isOver(saved)
    ? saved
    : RolloutState.end(undecided, yield* Clock.currentTimeMillis, { former: noCalls, next: noCalls })
  yield* (yield* Catalog).update(RolloutRecord.kind, name, (existing) => Result.succeed(existing ?? ended))
})

export const restore = Effect.fnUntraced(function*(request: Restore) {
  const catalog = yield* Catalog
  const { domains = [], dryRun = false, function: snapshot, overwrite = false, rollout, stopped } = request
  const { name } = snapshot
  const { missing, outcome: expected } = yield* catalog.backup.preview({ snapshot, overwrite })
  const existing = yield* catalog.value(RolloutRecord.kind, name)
  if (expected === "overwritten" && Option.isSome(existing) && !RolloutState.isOver(existing.value)) {
    const detail = `${name} has a rollout in progress: run \`shoal rollout ${name} abort\` first`
    return yield* new RolloutRefused({ reason: "running", detail })
  }
  const exposed = yield* GroupDeploy.warnings(undefined, snapshot.versions)
  const finish = Effect.fnUntraced(function*(restored: Restored) {
    const warnings = restored.outcome === "conflict"
      ? []
      : [
        ...yield* DomainDeploy.restore(name, { saved: domains, declared: request.declaredDomains ?? [] }, dryRun),
        ...exposed
      ]
    return warnings.length === 0 ? restored : { ...restored, warnings }
  })
  if (dryRun) return yield* finish({ name, outcome: expected, missing })
  // This comes first, so that the app is never online. A function that exists keeps its own state.
  if (stopped !== undefined && expected === "restored") yield* StoppedFunctions.set(name, stopped)
  const outcome = yield* catalog.backup.restore({ snapshot, overwrite })
  if (outcome !== "conflict" && rollout !== undefined && Option.isNone(existing)) yield* restoreRollout(name, rollout)
  yield* Unconfirmed.report(catalog.follow(name))
  return yield* finish({ name, outcome, missing: [] })
})
