/** Finds and verifies the backups that a restore reads. In a destination, `BackupPlan` chooses one for each function,
 * volume and namespace. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import { allNamespaces, describeNamespace } from "../../platform/api/BackupSchemas.ts"
import * as BackupPlan from "../../platform/backup/offsite/BackupPlan.ts"
import * as Marks from "../../platform/backup/offsite/Marks.ts"
import type { Summary } from "../../platform/backup/offsite/Summary.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import * as BackupLocation from "../input/BackupLocation.ts"
import type { Passphrase } from "../input/BackupSecrets.ts"
import type { Session } from "../Session.ts"
import * as RestoreHistory from "./RestoreHistory.ts"
import { warn } from "./RestoreHistory.ts"

export interface Flags extends BackupLocation.Flags, BackupPlan.Request, RestoreHistory.Flags {
  readonly json: boolean
  readonly skipDamaged?: boolean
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

interface Skipped {
  readonly path: string
  readonly error: CommandError
  /** Whether the restore gets older data without it. */
  readonly isNeeded: boolean
}

const scan = (input: BackupFile.Input, flags: Flags, passphrase: Passphrase | undefined) =>
  Effect.map(
    BackupFile.verify(input, { passphrase, isQuiet: flags.json }),
    (found): Candidate => ({ ...input, summary: found.inventory.contents.summary, verified: Effect.succeed(found) })
  )

const isDamaged = ({ reason = "" }: CommandError): boolean => ["not-a-backup", "truncated", "corrupt"].includes(reason)

/** Returns the candidates that a restore reads. A full one takes the secrets and tokens from the newest backup. */
const neededOf = (candidates: ReadonlyArray<Candidate>, flags: Flags): ReadonlyArray<Candidate> => {
  const chosen = new Set(BackupPlan.restore(candidates, flags).choices.map(({ backup }) => backup))
  return candidates.filter((candidate, index) => chosen.has(candidate) || (index === 0 && BackupPlan.isFull(flags)))
}

/** Fails unless the user has accepted older data in place of the damaged backups. */
const reportSkipped = Effect.fnUntraced(function*(
  skipped: ReadonlyArray<Skipped>,
  found: ReadonlyArray<Candidate>,
  flags: Flags
) {
  if (found.length === 0 && skipped[0] !== undefined) return yield* skipped[0].error
  const needed = skipped.find(({ isNeeded }) => isNeeded)
  if (needed !== undefined && flags.skipDamaged !== true) {
    const { message, reason = "corrupt" } = needed.error
    const intact = BackupFile.list(neededOf(found, flags).map(({ path }) => path))
    if (intact === "") return yield* needed.error
    const remedy = `Pass --skip-damaged to restore the newest intact data, from ${intact}`
    return yield* new CommandError({ reason, message, remedy })
  }
  for (const { error, path } of skipped) yield* warn(`skipping ${Path.basename(path)}: ${error.message}`)
})

/** Describes a destination's intact backups, newest first, until older ones cannot matter. */
const search = Effect.fnUntraced(function*(server: URL, flags: Flags, passphrase: Passphrase | undefined) {
  const { destination, url } = yield* BackupLocation.open(flags.file, flags)
  const summaryOf = (backup: BackupPlan.Stored) =>
    Marks.read(destination, backup, BackupFile.keyFor(`${url}/${backup.name}`, passphrase))
  const { backups, doubt } = yield* RestoreHistory.choose(
    server,
    { url, names: yield* destination.list, summaryOf },
    flags
  )
  const found: Array<Candidate> = []
  const skipped: Array<Skipped> = []
  /** Verifies the backups that the plan needs. Dropping a damaged one can make it need another. */
  const dropDamaged: Effect.Effect<void, CommandError, Session> = Effect.gen(function*() {
    for (const candidate of neededOf(found, flags)) {
      const error = yield* Effect.catchIf(Effect.as(candidate.verified, undefined), isDamaged, Effect.succeed)
      if (error === undefined) continue
      skipped.push({ path: candidate.path, error, isNeeded: true })
      found.splice(found.indexOf(candidate), 1)
      return yield* dropDamaged
    }
  })
  for (const backup of backups) {
    const path = `${url}/${backup.name}`
    const input = { path, bytes: destination.read(backup.name), mayBePlain: false }
    const summary = yield* summaryOf(backup)
    if (summary !== undefined) {
      const verified = yield* Effect.cached(BackupFile.verify(input, { passphrase, isQuiet: flags.json }))
      found.push({ path, summary, verified })
    } else {
      const error = yield* scan(input, flags, passphrase).pipe(
        Effect.map((candidate) => void found.push(candidate)),
        // A former passphrase must not quietly select the former backups.
        Effect.catchIf(
          (error) => isDamaged(error) || (found.length + skipped.length > 0 && error.reason === "backup-locked"),
          Effect.succeed
        )
      )
      if (error !== undefined) skipped.push({ path, error, isNeeded: found.length === 0 && backup.mark === "verified" })
      // Each backup without a summary costs a download, so the search ends at a complete one.
      if (backup.mark === "verified" && (error === undefined || !isDamaged(error))) break
    }
    if (!BackupPlan.restore(found, flags).isFinal) continue
    yield* dropDamaged
    if (BackupPlan.restore(found, flags).isFinal) break
  }
  yield* dropDamaged
  yield* reportSkipped(skipped, found, flags)
  return { candidates: found, doubt }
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
    return {
      candidates: [yield* scan({ path: file, bytes: destination.read(name), mayBePlain: false }, flags, passphrase)],
      doubt: undefined
    }
  }
  const incomplete = BackupFile.incompletePath(file)
  if (((yield* statOf(incomplete))?.mtimeMs ?? 0) > (stats?.mtimeMs ?? Infinity)) {
    yield* warn(`${incomplete} is newer, but lacks the current data of some volume or namespace`)
  }
  return { candidates: [yield* scan(yield* BackupFile.open(file), flags, passphrase)], doubt: undefined }
})

const nouns = { function: "code", volume: "volume", namespace: "keys" }

/** A gap in the whole key-value store gives the same text for each namespace that comes from one backup. */
const explainSkip = ({ at, kind, name, skipped }: BackupPlan.Choice<Candidate>): ReadonlyArray<string> => {
  if (skipped?.gap === undefined) return []
  const { problem, state } = skipped.gap
  const subject = skipped.gap.name === allNamespaces
    ? describeNamespace(allNamespaces)
    : `the ${nouns[kind]} of ${name}`
  return [
    `using ${subject} as of ${BackupFile.formatTime(at)}, because later backups lack ` +
    (state === "partial" ? `part of it: ${problem}; to use the newest anyway, pass --allow-missing` : `it: ${problem}`)
  ]
}

/** Returns the backups to restore from, newest first. Fails if they lack a requested name. Also fails if some code or
 * a whole volume or namespace is missing, unless --allow-missing is set. */
export const open = Effect.fnUntraced(function*(server: URL, flags: Flags, passphrase: Passphrase | undefined) {
  const { candidates, doubt } = yield* findCandidates(server, flags, passphrase)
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
  for (const warning of new Set(choices.flatMap(explainSkip))) yield* warn(warning)
  const sources: Array<Source> = []
  for (const candidate of neededOf(candidates, flags)) {
    const taken = choices.filter(({ backup }) => backup === candidate)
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
  if (missing.length === 0 || flags.allowMissing) return { sources, missing, doubt }
  return yield* new CommandError({
    reason: "incomplete",
    message: `${flags.file} is missing code or data for ${BackupFile.list(missing)}; nothing was restored`,
    remedy:
      "Pass --allow-missing to restore everything else. An alias that points to a missing version will fall back to an earlier version.",
    answer: { missing }
  })
})
