/** Chooses whose backups in a destination a restore uses, and says which ones it passes over. */
import * as Effect from "effect/Effect"
import { isSameUrl } from "../../platform/api/OffsiteSchemas.ts"
import * as Lineage from "../../platform/backup/Lineage.ts"
import * as BackupPlan from "../../platform/backup/offsite/BackupPlan.ts"
import { backupsIn, lostIn, markOf } from "../../platform/backup/offsite/Destination.ts"
import * as Fork from "../../platform/backup/offsite/Fork.ts"
import type { Summary } from "../../platform/backup/offsite/Summary.ts"
import { CommandError } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import * as BackupLocation from "../input/BackupLocation.ts"
import { Session } from "../Session.ts"

export interface Flags {
  readonly file: string
  readonly fromCluster?: string | undefined
}

export const warn = (text: string) => Session.use(({ printError }) => printError(`shoal: warning: ${text}\n`))

/** Returns the backups of the cluster to restore from, and names the other clusters. */
const chooseCluster = Effect.fnUntraced(function*(
  { clusterId: own, storedIn }: BackupLocation.OwnBackups,
  { all, url }: { readonly all: ReadonlyArray<BackupPlan.Stored>; readonly url: string },
  flags: Flags
) {
  const chosen = flags.fromCluster ?? BackupPlan.clusterOf(all, own)
  const clusters = Map.groupBy(all, ({ clusterId }) => clusterId)
  const others = [...clusters].filter(([id]) => id !== chosen)
    .map(([id, [newest]]) => `${id} (last at ${BackupFile.formatTime(newest?.at ?? 0)})`)
  const backups = clusters.get(chosen ?? "")
  if (backups === undefined) {
    return yield* new CommandError({
      reason: "not-a-backup",
      message: `${flags.file} has no backups${chosen === undefined ? "" : ` of the cluster ${chosen}`}`,
      ...others.length > 0 && { remedy: `It has those of ${BackupFile.list(others)}.` }
    })
  }
  if (flags.fromCluster !== undefined) return backups
  if (chosen !== own && storedIn !== undefined && isSameUrl(storedIn, url)) {
    return yield* new CommandError({
      reason: "not-a-backup",
      message: `this cluster's own backups are gone from ${url}; nothing was restored`,
      remedy: `To restore another cluster's, pass --from-cluster with one of ${BackupFile.list([...clusters.keys()])}.`
    })
  }
  const source = chosen === own ? "this cluster's own backups" : `the backups of the cluster ${chosen}`
  if (others.length > 0) {
    const reason = chosen === own ? "" : ", which has the newest"
    yield* warn(`using ${source}${reason}; to use those of ${BackupFile.list(others)}, pass --from-cluster ID`)
  } else if (own !== undefined && chosen !== own) yield* warn(`using ${source}, because this cluster has none there`)
  return backups
})

const namesOf = (backups: ReadonlyArray<BackupPlan.Stored>): string => BackupFile.list(backups.map(({ name }) => name))

interface Place<E> {
  readonly url: string
  readonly names: ReadonlyArray<string>
  readonly summaryOf: (backup: BackupPlan.Stored) => Effect.Effect<Summary | undefined, E>
}

/** The evidence that the chosen history lacks the newest data. `chosen` is the address of its newest backup. */
export type Doubt =
  | {
    readonly _tag: "Forked"
    readonly chosen: string
    readonly other: string
    readonly fork: Fork.Fork
    readonly summary: Summary | undefined
  }
  | { readonly _tag: "Lost"; readonly chosen: string; readonly name: string }

/** Returns the marked backups of one history, newest first: the cluster's own, or else that of the newest backup. */
export const choose = Effect.fnUntraced(function*<E>(server: URL, { names, summaryOf, url }: Place<E>, flags: Flags) {
  const own = yield* BackupLocation.ownBackups(server)
  const stored = backupsIn(names)
  const byAddress = `give its full address, as in ${url}/NAME`
  const unmarked = stored.filter(({ mark }) => mark === undefined)
  if (unmarked.length > 0) {
    yield* warn(`ignoring ${namesOf(unmarked)}, for lack of a mark; to restore such a file, ${byAddress}`)
  }
  const all = yield* chooseCluster(own, { all: stored.filter(({ mark }) => mark !== undefined), url }, flags)
  const isOwnId = all[0]?.clusterId === own.clusterId
  const ownLineage = isOwnId ? own.lineage : undefined
  const lineage = ownLineage ?? (all[0] && (yield* summaryOf(all[0]))?.lineage)
  const isRelated = (backup: BackupPlan.Stored): boolean => lineage === undefined || Lineage.includes(lineage, backup)
  const backups = all.filter(isRelated)
  const foreign = namesOf(all.filter((backup) => !isRelated(backup)))
  const [newest] = backups
  if (newest === undefined) {
    return yield* new CommandError({
      reason: "not-a-backup",
      message: `this cluster's own backups are gone from ${url}; nothing was restored`,
      remedy: `A copy of the cluster took ${foreign}. To restore one of those, ${byAddress}.`
    })
  }
  if (foreign !== "") {
    const used = ownLineage === undefined ? "the history of the newest backup" : "this cluster's own history"
    yield* warn(`using ${used}, but another copy of the cluster took ${foreign}; to restore one of those, ${byAddress}`)
  }
  const expected = isOwnId && own.storedIn !== undefined && isSameUrl(own.storedIn, url) ? own.lastGood : undefined
  const lost = lostIn(expected === undefined ? names : [...names, markOf(expected, "verified")]).find((
    { clusterId, name }
  ) => clusterId === newest.clusterId && name > newest.name)
  if (lost !== undefined) yield* warn(`the newest backup, ${lost.name}, is gone from ${url}, so an older one is used`)

  const chosen = `${url}/${newest.name}`
  const fork = lineage && (yield* Fork.find(lineage, all, summaryOf))
  const name = (lost ?? unmarked.find((each) => each.name === expected && each.at > newest.at))?.name
  const doubt: Doubt | undefined = fork !== undefined
    ? { _tag: "Forked", chosen, fork, other: `${url}/${fork.ahead.name}`, summary: yield* summaryOf(fork.ahead) }
    : name === undefined
    ? undefined
    : { _tag: "Lost", chosen, name }
  return { backups, doubt }
})
