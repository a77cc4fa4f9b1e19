/** Deletes the backups that `BackupPlan` lets expire, and explains what it leaves alone. */
import * as Effect from "effect/Effect"
import * as Struct from "effect/Struct"
import { iso } from "../../api/RolloutView.ts"
import type { PassphraseKey } from "../../secrets/SecretSchemas.ts"
import * as BackupPlan from "./BackupPlan.ts"
import { backupsIn, type Destination, markOf, OffsiteError } from "./Destination.ts"
import type { Hold } from "./Holds.ts"
import * as Marks from "./Marks.ts"
import * as Verification from "./Verification.ts"

export interface Rules extends BackupPlan.Owner {
  readonly keep: number
  readonly holds?: ReadonlyArray<Hold>
  readonly passphrase: PassphraseKey
}

/** An object without a mark may be another master's upload, until it is this old. */
const abandonedMs = 24 * 3_600_000
/** Each one costs a download. */
const maxExamined = 20

/** Finds the backups with a cluster's ID, newest first. */
export const storedBy = (clusterId: string, names: ReadonlyArray<string>): ReadonlyArray<BackupPlan.Stored> =>
  backupsIn(names).filter((backup) => backup.clusterId === clusterId)

/** Returns a warning if foreign backups have stopped the pruning. */
export const checkOrigins = (
  owner: BackupPlan.Owner,
  stored: ReadonlyArray<BackupPlan.Stored>
): ReadonlyArray<string> => {
  const [newest, ...older] = stored.filter((backup) => BackupPlan.isForeign(owner, backup))
  return newest === undefined ? [] : [
    `no backups are being deleted, because this cluster did not take ${newest.name}` +
    `${older.length > 0 ? ` and ${older.length} more` : ""} with its ID. If a copy of the cluster did, give the copy ` +
    "another destination and move its backups there; `shoal offsite list` shows them. If this machine returned to " +
    "an earlier image, restore the newest of them first. To make them this cluster's own, run `shoal offsite enable --adopt`"
  ]
}

interface Surplus {
  readonly expired: ReadonlyArray<BackupPlan.Stored>
  /** When the last hold ends that keeps other backups from expiring. */
  readonly heldUntil: number | undefined
}

const surplusOf = (
  stored: ReadonlyArray<BackupPlan.Retained>,
  added: BackupPlan.Retained,
  { holds = [], ...rules }: Pick<Rules, "holds" | "keep" | "lineage">
): Surplus => {
  const surplus = BackupPlan.expired(stored, added, rules)
  const held = holds.flatMap(({ endsAt, keep, upTo }) => {
    const spare = new Set(BackupPlan.expired(stored.filter(({ at }) => at <= upTo), added, { ...rules, keep }))
    const backups = new Set(surplus.filter((backup) => backup.at <= upTo && !spare.has(backup)))
    return backups.size === 0 ? [] : [{ backups, endsAt }]
  })
  return {
    expired: surplus.filter((backup) => !held.some(({ backups }) => backups.has(backup))),
    heldUntil: held.length === 0 ? undefined : Math.max(...held.map(({ endsAt }) => endsAt))
  }
}

/** Returns the backups to delete once `added` is among `stored`. */
export const findExpired = Effect.fnUntraced(function*(
  destination: Destination,
  { added, passphrase, stored, ...rules }: Pick<Rules, "holds" | "keep" | "lineage"> & {
    readonly added: BackupPlan.Retained
    readonly stored: ReadonlyArray<BackupPlan.Stored>
    readonly passphrase: PassphraseKey | undefined
  }
): Effect.fn.Return<Surplus, OffsiteError> {
  // Verified backups alone are simply counted.
  if (passphrase === undefined || !stored.some(({ mark }) => mark === "incomplete")) {
    return surplusOf(stored, added, rules)
  }
  const outline = Effect.fnUntraced(function*(backup: BackupPlan.Stored) {
    const summary = yield* Marks.read(destination, backup, () => Effect.succeed(passphrase.key))
    return { ...backup, summary: summary && Struct.omit(summary, ["functions", "lineage", "namespaces"]) }
  })
  return surplusOf(yield* Effect.forEach(stored, outline, { concurrency: 4 }), added, rules)
})

const removeAll = Effect.fnUntraced(function*({ remove }: Destination, backups: ReadonlyArray<BackupPlan.Stored>) {
  if (backups.length === 0) return
  yield* Effect.annotateLogs(Effect.logInfo("deleting old off-site backups"), {
    count: backups.length,
    oldest: backups.at(-1)?.name,
    newest: backups[0]?.name
  })
  for (const { mark, name } of backups) {
    if (mark !== undefined) yield* remove(markOf(name, mark))
    yield* remove(name)
  }
})

/** Marks an intact backup that has no mark, and deletes a damaged one. Returns a warning if it cannot tell. */
const examine = (
  destination: Destination,
  backup: BackupPlan.Stored,
  passphrase: PassphraseKey
): Effect.Effect<ReadonlyArray<string>, OffsiteError> =>
  Effect.matchEffect(Verification.run(destination, backup.name, passphrase), {
    onSuccess: (summary) => Effect.as(Marks.write(destination, backup.name, { summary, passphrase }), []),
    onFailure: (failure) => {
      if (Verification.isDamage(failure)) return Effect.as(removeAll(destination, [backup]), [])

      const problem = `${backup.name} has no mark and cannot be verified (${Verification.explain(failure)})`
      return Effect.succeed([`${problem}, so it stays until you delete it`])
    }
  })

/** Prunes after `added` has been stored, and returns warnings. */
export const run = Effect.fnUntraced(function*(destination: Destination, added: BackupPlan.Retained, rules: Rules) {
  const stored = storedBy(rules.clusterId, yield* destination.list)
  const warnings = [...checkOrigins(rules, stored)]
  if (warnings.length > 0) return warnings
  const { expired, heldUntil } = yield* findExpired(destination, { ...rules, added, stored })
  if (heldUntil !== undefined) {
    yield* Effect.annotateLogs(Effect.logInfo("keeping off-site backups from before a restart"), {
      until: iso(heldUntil)
    })
  }
  yield* removeAll(destination, expired)
  // This comes last, so that no intact backup is deleted before a preview could have named it.
  const unmarked = stored.filter(({ at, mark }) => mark === undefined && added.at - at > abandonedMs)
  for (const backup of unmarked.slice(0, maxExamined)) {
    warnings.push(...yield* examine(destination, backup, rules.passphrase))
  }
  return warnings
}, Effect.catch(({ message }) => Effect.succeed([`cannot delete old backups: ${message}`])))

/** Deletes the backups that exceed `keep` even without a new one, provided that the newest complete one is still
 * intact. It ignores holds, which must not stop the backups of a node that has only restarted. Returns
 * whether it has deleted any. */
export const makeRoom = Effect.fnUntraced(function*(destination: Destination, rules: Rules) {
  const stored = storedBy(rules.clusterId, yield* destination.list)
  const added = stored.find(({ mark }) => mark === "verified")
  if (added === undefined) return false
  const { expired } = yield* findExpired(destination, { ...rules, added, stored, holds: [] })
  if (expired.length === 0) return false
  yield* Effect.mapError(Verification.run(destination, added.name, rules.passphrase), (failure) => {
    const cause = `${added.name} cannot be verified: ${Verification.explain(failure)}`
    return new OffsiteError({ message: `the destination is full, and nothing was deleted because ${cause}` })
  })
  return yield* Effect.as(removeAll(destination, expired), true)
})
