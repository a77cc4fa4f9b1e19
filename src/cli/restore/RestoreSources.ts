/** Finds and verifies the backups that a restore reads. In a destination, `BackupPlan` chooses one for each function,
 * volume and namespace. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs/promises"
import { describeNamespace } from "../../platform/api/BackupSchemas.ts"
import { isSameUrl } from "../../platform/api/OffsiteSchemas.ts"
import * as BackupPlan from "../../platform/backup/offsite/BackupPlan.ts"
import { backupsIn, lostIn } from "../../platform/backup/offsite/Destination.ts"
import * as Marks from "../../platform/backup/offsite/Marks.ts"
import type { Summary } from "../../platform/backup/offsite/Summary.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import * as BackupLocation from "../input/BackupLocation.ts"
import type { Passphrase } from "../input/BackupSecrets.ts"
import { Session } from "../Session.ts"

export interface Flags extends BackupLocation.Flags, BackupPlan.Request {
  readonly file: string
  readonly json: boolean
  readonly fromCluster?: string | undefined
}

/** A backup, and the names to take from it. */
export interface Source extends BackupFile.Verified {
  readonly functions: ReadonlySet<string>
  readonly volumes: ReadonlySet<string>
  readonly namespaces: ReadonlySet<string>
}

interface Candidate {
  readonly path: string
  readonly summary: Summary
  readonly verified: Effect.Effect<BackupFile.Verified, CommandError, Session>
}

const warn = (text: string) => Session.use(({ printError }) => printError(`shoal: warning: ${text}\n`))

const scan = (input: BackupFile.Input, flags: Flags, passphrase: Passphrase | undefined) =>
  Effect.map(
    BackupFile.verify(input, { passphrase, isQuiet: flags.json }),
    (found): Candidate => ({ ...input, summary: found.inventory.contents.summary, verified: Effect.succeed(found) })
  )

/** Returns the backups of the cluster to restore from, and names the other clusters. */
const chooseCluster = Effect.fnUntraced(function*(
  server: URL,
  { all, url }: { readonly all: ReadonlyArray<BackupPlan.Stored>; readonly url: string },
  flags: Flags
) {
  const { clusterId: own, storedIn } = yield* BackupLocation.ownBackups(server)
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

const isDamaged = ({ reason = "" }: CommandError): boolean => ["not-a-backup", "truncated", "corrupt"].includes(reason)

/** Describes a destination's backups, newest first, until older ones cannot matter. */
const search = Effect.fnUntraced(function*(server: URL, flags: Flags, passphrase: Passphrase | undefined) {
  const { destination, url } = yield* BackupLocation.open(flags.file, flags)
  const names = yield* destination.list
  const all = backupsIn(names).filter(({ mark }) => mark !== undefined)
  const backups = yield* chooseCluster(server, { all, url }, flags)
  const lost = lostIn(names).find(({ clusterId, name }) =>
    clusterId === backups[0]?.clusterId && name > backups[0].name
  )
  if (lost !== undefined) yield* warn(`the newest backup, ${lost.name}, is gone from ${url}, so an older one is used`)
  const found: Array<Candidate> = []
  const skipped: Array<{ readonly name: string; readonly error: CommandError }> = []
  for (const [index, backup] of backups.entries()) {
    const path = `${url}/${backup.name}`
    const next = backups[index + 1]
    const input = {
      path,
      bytes: destination.read(backup.name),
      mayBePlain: false,
      earlier: next && `${url}/${next.name}`
    }
    const summary = yield* Marks.read(destination, backup, BackupFile.keyFor(path, passphrase))
    if (summary !== undefined) {
      found.push({ path, summary, verified: BackupFile.verify(input, { passphrase, isQuiet: flags.json }) })
    } else {
      yield* scan(input, flags, passphrase).pipe(
        Effect.map((candidate) => found.push(candidate)),
        Effect.catchIf(
          // A former passphrase must not quietly select the former backups.
          (error) =>
            found.length > 0
              ? isDamaged(error) || error.reason === "backup-locked"
              : isDamaged(error) && backup.mark === "incomplete",
          (error) => Effect.sync(() => skipped.push({ name: backup.name, error }))
        )
      )
      // Each backup without a summary costs a download, so the search ends at a complete one.
      if (backup.mark === "verified") break
    }
    if (BackupPlan.restore(found, flags).isFinal) break
  }
  if (found.length === 0 && skipped[0] !== undefined) return yield* skipped[0].error
  for (const { error, name } of skipped) yield* warn(`skipping ${name}: ${error.message}`)
  return found
}, Effect.catchTag("OffsiteError", BackupLocation.toCommandError))

const statOf = (path: string) => Effect.promise(() => Fs.stat(path).catch(() => undefined))

const findCandidates = Effect.fnUntraced(function*(server: URL, flags: Flags, passphrase: Passphrase | undefined) {
  const { file } = flags
  const isBucket = BackupLocation.isBucket(file)
  const stats = isBucket ? undefined : yield* statOf(file)
  const name = /(?<=\/)[^/]+\.backup$/.exec(file)?.[0]
  if (isBucket ? name === undefined : stats?.isDirectory() === true) return yield* search(server, flags, passphrase)
  if (flags.fromCluster !== undefined) {
    return yield* new UsageError({ message: `--from-cluster needs a bucket or a directory, but ${file} is one backup` })
  }
  if (isBucket && name !== undefined) {
    const { destination } = yield* BackupLocation.open(file.slice(0, -name.length), flags)
    return [yield* scan({ path: file, bytes: destination.read(name), mayBePlain: false }, flags, passphrase)]
  }
  const incomplete = BackupFile.incompletePath(file)
  if (((yield* statOf(incomplete))?.mtimeMs ?? 0) > (stats?.mtimeMs ?? Infinity)) {
    yield* warn(`${incomplete} is newer, but lacks the current data of some volume or namespace`)
  }
  return [yield* scan(yield* BackupFile.open(file), flags, passphrase)]
})

const nouns = { function: "code", volume: "volume", namespace: "keys" }

const explainSkip = ({ at, kind, name, skipped }: BackupPlan.Choice<Candidate>): ReadonlyArray<string> =>
  skipped?.gap === undefined ? [] : [
    `using the ${nouns[kind]} of ${name} as of ${BackupFile.formatTime(at)}, because later backups lack ` +
    `${skipped.gap.state === "partial" ? "part of it" : "it"}: ${skipped.gap.problem}` +
    (skipped.gap.state === "partial" ? "; to use the newest anyway, pass --allow-missing" : "")
  ]

/** Returns the backups to restore from, newest first. Fails if they lack a requested name. Also fails if some code or
 * a whole volume or namespace is missing, unless --allow-missing is set. */
export const open = Effect.fnUntraced(function*(server: URL, flags: Flags, passphrase: Passphrase | undefined) {
  const candidates = yield* findCandidates(server, flags, passphrase)
  const { choices } = BackupPlan.restore(candidates, flags)
  const labelOf = ({ kind, name }: BackupPlan.Subject): string => kind === "namespace" ? describeNamespace(name) : name
  const found = new Set(choices.map(labelOf))
  const unknown = [...flags.names, ...flags.namespaces?.map(describeNamespace) ?? []].filter((name) => !found.has(name))
  if (unknown.length > 0) {
    const newest = BackupPlan.restore(candidates.slice(0, 1), { ...flags, names: [], namespaces: [] }).choices
    return yield* new CommandError({
      reason: "not-in-backup",
      message: `${flags.file} does not contain ${BackupFile.list(unknown)}; nothing was restored`,
      remedy: `It contains ${BackupFile.list([...new Set(newest.map(labelOf))]) || "no functions"}.`
    })
  }
  for (const warning of choices.flatMap(explainSkip)) yield* warn(warning)
  const sources: Array<Source> = []
  for (const [index, candidate] of candidates.entries()) {
    const taken = choices.filter(({ backup }) => backup === candidate)
    // A full restore takes the secrets and tokens from the newest backup.
    if (taken.length === 0 && (index > 0 || !BackupPlan.isFull(flags))) continue
    const namesOf = (kind: BackupPlan.Subject["kind"]) =>
      new Set(taken.filter((each) => each.kind === kind).map(({ name }) => name))
    sources.push({
      ...yield* candidate.verified,
      functions: namesOf("function"),
      volumes: namesOf("volume"),
      namespaces: namesOf("namespace")
    })
  }
  const missing = sources.flatMap((source) => source.inventory.missing(source))
  if (missing.length === 0 || flags.allowMissing) return { sources, missing }
  return yield* new CommandError({
    reason: "incomplete",
    message: `${flags.file} is missing code or data for ${BackupFile.list(missing)}; nothing was restored`,
    remedy:
      "Pass --allow-missing to restore everything else. An alias that points to a missing version will fall back to an earlier version.",
    answer: { missing }
  })
})
