/** `shoal restore FILE [NAME...]`: verifies the backups, asks the cluster what would change, prints that plan, and only
 * then carries it out. Repeating the command is safe. */
import * as Effect from "effect/Effect"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import { pluralize } from "../../os/text/Phrase.ts"
import { problemsOf, warningsOf } from "../../platform/api/BackupSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { CommandError, render, UsageError } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import * as BackupSecrets from "../input/BackupSecrets.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import * as RestoreChecklist from "../restore/RestoreChecklist.ts"
import * as RestoreGuard from "../restore/RestoreGuard.ts"
import * as RestoreKeys from "../restore/RestoreKeys.ts"
import * as RestoreSources from "../restore/RestoreSources.ts"
import type { Job, Results } from "../restore/RestoreSteps.ts"
import * as RestoreSteps from "../restore/RestoreSteps.ts"
import { Session } from "../Session.ts"
import type * as Backup from "./Backup.ts"
import * as Inspect from "./Inspect.ts"

export interface Flags extends Backup.Flags, RestoreSources.Flags, RestoreSteps.Flags {}

const actions = [
  ["functions", "restored", "add the functions"],
  ["functions", "overwritten", "switch to the backup's version of"],
  ["functions", "repaired", "upload the lost code of"],
  ["functions", "conflict", "leave alone, because of a conflict, the code of"],
  ["volumes", "restored", "add the volumes of"],
  ["volumes", "overwritten", "replace the data in the volumes of"],
  ["namespaces", "restored", "add the missing keys of"],
  ["namespaces", "overwritten", "add and replace the keys of"],
  ["namespaces", "kept the existing database", "leave alone, because it has other rows, the database"]
] as const

/** A database is restored whole. */
const databaseActions: Readonly<Record<string, string>> = {
  restored: "restore, unless it has rows, the database",
  overwritten: "replace every row of the database"
}

const renderPlan = ({ flags, sources }: Job, plan: Results): string =>
  sources.map((source) => {
    const steps = actions.flatMap(([kind, outcome, usual]) => {
      const action = outcome === "conflict" && flags.keepCode === true ? "keep the current code of" : usual
      const rows = plan[kind].filter((row) => row.outcome === outcome && source[kind].has(row.name))
      const byAction = Map.groupBy(rows, ({ name }) => (KvNames.isDatabase(name) && databaseActions[outcome]) || action)
      return [...byAction].map(([text, each]) => `  ${text} ${BackupFile.list(each.map(RestoreKeys.labelOf))}\n`)
    })
    const takenAt = BackupFile.formatTime(Date.parse(source.inventory.createdAt))
    return `from ${source.path}, taken at ${takenAt}:\n${steps.join("") || "  change no function or volume\n"}`
  }).join("")

const report = Effect.fnUntraced(function*(flags: Flags, results: Results) {
  const { functions, namespaces, secrets, tokens, volumes, warnings } = results
  const session = yield* Session
  const resultOf = (outcome: string): string =>
    outcome === "conflict" && flags.keepCode === true ? "code kept" : outcome
  const tables: ReadonlyArray<readonly [ReadonlyArray<string>, ReadonlyArray<ReadonlyArray<string>>]> = [
    [["SECRET OR KEY", "RESULT"], secrets.map(({ name, outcome }) => [name, outcome])],
    [["TOKEN", "ID", "RESULT"], tokens.map(({ id, name, outcome }) => [name, id, outcome])],
    [["VOLUME", "RESULT", "DATA IN BACKUP"], volumes.map(({ name, outcome, takenAt }) => [name, outcome, takenAt])],
    [["NAMESPACE", "KEYS IN BACKUP", "RESULT"], namespaces.map(RestoreKeys.toCells)],
    [
      ["NAME", "RESULT", "LIVE IN BACKUP", "VERSIONS"],
      functions.map((
        { live, name, outcome, versions }
      ) => [name, resultOf(outcome), live?.slice(0, 12) ?? "-", String(versions)])
    ]
  ]
  const texts = tables.filter(([, rows]) => rows.length > 0)
    .map(([headings, rows]) => `${Table.render(headings, rows, Inspect.style(session))}\n`)
  if (!flags.json) yield* session.print(texts.join("\n"))
  if (tokens.some(({ outcome }) => outcome === "restored")) {
    yield* session.printError(
      "shoal: warning: tokens that were revoked on another cluster after the backup was made may be valid again here; review `shoal token list`\n"
    )
  }
  for (const warning of warnings) yield* session.printError(`shoal: ${warning}\n`)
})

const progressOf = (plan: Results, done: Results): string =>
  `${done.functions.length} of ${pluralize(plan.functions.length, "function")}`

/** Extends an error with what has been restored so far, and what remains. */
const stopped = (plan: Results, done: Results, error: CommandError): CommandError => {
  const remaining = plan.functions.slice(done.functions.length).map(({ name }) => name)
  const written = done.volumes.filter(RestoreSteps.isWritten).map(({ name }) => name)
  const { reason = "failed", remedy, retryable = false } = error
  const progress = `Stopped after ${progressOf(plan, done)}, with ${BackupFile.list(remaining) || "none"} remaining. ` +
    (written.length === 0 ? "" : `The volumes of ${BackupFile.list(written)} already have the backup's data. `) +
    (done.namespaces.length === 0 ? "" : "The keys that were written remain. ") +
    "Fix the cause and run the command again to continue."
  return new CommandError({
    reason,
    retryable,
    message: error.message,
    remedy: remedy === undefined ? progress : `${remedy}\n${progress}`,
    answer: {
      ...error.answer,
      functions: done.functions,
      volumes: done.volumes,
      namespaces: done.namespaces,
      remaining
    }
  })
}

/** Secrets and data come first, because a function cannot start without them. */
const carryOut = Effect.fnUntraced(function*(job: Job & { readonly flags: Flags }, plan: Results, done: Results) {
  const { json } = job.flags
  yield* RestoreSteps.secrets(job, done, false)
  yield* RestoreSteps.tokens(job, done, false)
  yield* Progress.unless(json, "uploading volumes", RestoreSteps.uploadVolumes(job, plan))
  yield* RestoreSteps.importVolumes(job, plan, done)
  yield* Progress.unless(json, () => RestoreKeys.progressOf(plan, done), RestoreKeys.restore(job, plan, done))
  yield* Progress.unless(
    json,
    () => `restoring: ${progressOf(plan, done)}`,
    Effect.forEach(job.sources, (source) => RestoreSteps.functions(job, source, done))
  )
  yield* RestoreKeys.wakeWorkflows(job, done, json)
  yield* RestoreGuard.record(job, done)
})

/** A dry run also serves to verify a backup, so it prints the error that the restore would end with, and succeeds. */
const orPredict = ({ dryRun }: Flags, outcome: string, check: Effect.Effect<void, CommandError>) =>
  Effect.catchIf(check, () => dryRun, (error) => {
    const text = `shoal: warning: without --dry-run, this command ${outcome}:\n${render(error)}\n`
    return Session.use((_) => _.printError(text))
  })

/** Fails if a function or a database was left alone. */
const checkConflicts = Effect.fnUntraced(function*(
  { keepCode }: Flags,
  { functions, namespaces, volumes }: Results,
  answer: Readonly<Record<string, unknown>>
): Effect.fn.Return<void, CommandError> {
  const causes: Array<string> = []
  const remedies: Array<string> = []

  const conflicts = functions.filter(({ outcome }) => outcome === "conflict").map(({ name }) => name)
  if (conflicts.length > 0 && keepCode !== true) {
    causes.push(`did not restore ${BackupFile.list(conflicts)}: already deployed with a different version`)
    remedies.push("Pass --overwrite to switch to the version in the backup.")
    const hasData = [...volumes, ...namespaces].some(({ outcome }) => outcome === "skipped for the conflict")
    if (hasData) remedies.push("To restore only the data, pass --keep-code.")
  }

  const kept = namespaces.filter(({ outcome }) => outcome === "kept the existing database").map(({ target }) => target)
  if (kept.length > 0) {
    causes.push(`did not restore ${BackupFile.list(kept)}: a database that has other rows is never merged`)
    remedies.push(
      "To replace every row, pass --namespace NAME --overwrite-keys.",
      "To restore a database beside the live one, pass --namespace NAME=sql.NEW."
    )
  }

  if (causes.length === 0) return
  return yield* new CommandError({ reason: "conflict", message: causes.join("; "), remedy: remedies.join(" "), answer })
})

const conclude = Effect.fnUntraced(function*(
  job: Job & { readonly flags: Flags },
  done: Results,
  missing: ReadonlyArray<string>
) {
  const { flags, sources } = job
  const { dryRun } = flags
  const { functions, namespaces, secrets, tokens, volumes } = done
  const backups = sources.map(({ functions, inventory: { createdAt }, path, volumes }) => ({
    file: path,
    createdAt,
    functions: [...functions],
    volumes: [...volumes]
  }))
  const { createdAt = "", file = flags.file } = backups[0] ?? {}
  const toSetUp = dryRun ? [] : yield* RestoreChecklist.make(job, done)
  const result = {
    file,
    createdAt,
    dryRun,
    functions,
    secrets,
    tokens,
    missing,
    ...volumes.length > 0 && { volumes },
    ...namespaces.length > 0 && { namespaces },
    backups,
    ...toSetUp.length > 0 && { toSetUp }
  }
  yield* orPredict(flags, "restores the rest, and then fails", checkConflicts(flags, done, result))

  const written = pluralize(namespaces.filter(RestoreSteps.isWritten).length, "namespace")
  const changed = pluralize(functions.filter(RestoreSteps.isWritten).length, "function") +
    (namespaces.length === 0 ? "" : ` and ${written}`)
  const older = backups.length > 1 ? ` and ${pluralize(backups.length - 1, "earlier backup")}` : ""
  const summary = `${dryRun ? "would restore" : "restored"} ${changed} from the backup created at ${createdAt}${older}`
  yield* Inspect.report(flags, result, summary)
  if (flags.json || toSetUp.length === 0) return

  const items = toSetUp.map((item) => `  ${Table.clean(item)}\n`).join("")
  yield* (yield* Session).printError(`the backup did not restore these, so set up again any that you had:\n${items}`)
})

export const restore = Effect.fn("Restore.restore")(function*(given: Flags) {
  if (given.overwrite && given.keepCode === true) {
    return yield* new UsageError({
      message: "--overwrite replaces the code, so it cannot be combined with --keep-code"
    })
  }
  const targets = yield* RestoreKeys.parseTargets(given.namespaces ?? [], given.skipKv === true)
  const flags = { ...given, namespaces: [...targets.keys()] }
  const { dryRun, json } = flags
  const { printError } = yield* Session
  const server = yield* AdminClient.server(flags)
  const passphrase = yield* BackupSecrets.open(flags.passphraseFile, server)
  const { doubt, missing, sources } = yield* RestoreSources.open(server, flags, passphrase)
  const job = { server, flags, sources, targets, passphrase }
  const plan = RestoreSteps.noResults()
  yield* Progress.unless(json, () => `comparing: ${plan.functions.length} functions`, RestoreSteps.preview(job, plan))
  const keyWarnings = yield* RestoreKeys.preview(job, plan)
  yield* orPredict(flags, "stops", RestoreGuard.check(job, plan, doubt))
  if (dryRun) yield* Progress.unless(json, "comparing databases", RestoreKeys.tryDatabases(job, plan))

  if (!json) yield* printError(renderPlan(job, plan))
  const saved = sources.flatMap(RestoreSteps.savedVolumes)
  const gaps = missing.length === 0 ? [] : [`skipped incomplete versions: ${BackupFile.list(missing)}`]
  for (const gap of [...gaps, ...keyWarnings, ...problemsOf(saved), ...dryRun ? warningsOf(saved) : []]) {
    yield* printError(`shoal: ${gap}\n`)
  }
  const done = dryRun ? plan : RestoreSteps.noResults()
  yield* (dryRun ? Effect.void : carryOut(job, plan, done)).pipe(
    Effect.mapError((error) => stopped(plan, done, error)),
    Effect.onInterrupt(() =>
      Effect.sync(() =>
        done.warnings.push(`interrupted after ${progressOf(plan, done)}; run the command again to continue`)
      )
    ),
    Effect.ensuring(Effect.suspend(() => report(flags, done)))
  )
  return yield* conclude(job, done, missing)
}, Effect.scoped)
