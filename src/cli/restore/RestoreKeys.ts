/** Previews and restores the key-value namespaces of a backup. Keys are added one by one, and none is ever deleted. A SQL
 * database is replaced whole. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Manifest from "../../contract/Manifest.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import { pluralize } from "../../os/text/Phrase.ts"
import { allNamespaces } from "../../platform/api/BackupSchemas.ts"
import * as Snapshot from "../../platform/catalog/Snapshot.ts"
import * as Lazy from "../../platform/lazy/Lazy.ts"
import type { Entry } from "../../sdk/kv/BulkJson.ts"
import * as Wire from "../../sdk/kv/Wire.ts"
import * as WorkflowKeys from "../../sdk/workflow/WorkflowKeys.ts"
import * as KvUpload from "../client/KvUpload.ts"
import * as WorkflowWake from "../client/WorkflowWake.ts"
import { CommandError, usage } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import type { Source } from "./RestoreSources.ts"
import { type Job, type NamespaceRow as Row, noResults, type Results } from "./RestoreSteps.ts"

const withDatabase = Lazy.fromImport(() => import("./RestoreDatabase.ts"))

const maxHeadBytes = 16 * 1024
const isHead = Schema.is(Schema.Struct({
  key: Schema.String,
  metadata: Schema.optionalKey(Schema.String),
  expiresAt: Schema.optionalKey(Schema.Finite)
}))

/** Maps the name in each `--namespace NAME[=TARGET]` to its target. */
export const parseTargets = Effect.fnUntraced(function*(given: ReadonlyArray<string>, skipsKv: boolean) {
  const targets = new Map<string, string>()
  if (skipsKv && given.length > 0) return yield* usage("pass either --namespace or --skip-kv")
  for (const text of given) {
    const [name = "", target = name] = text.split(/=(.*)/s)
    if (![name, target].every(KvNames.isStore)) {
      return yield* usage(
        `--namespace: expected NAME or NAME=NEW, where each is FUNCTION/BINDING or ${KvNames.sharedRule}`
      )
    }
    if (KvNames.isDatabase(name) !== KvNames.isDatabase(target)) {
      return yield* usage(`--namespace ${text}: a database, such as sql.NAME, can be restored only as another database`)
    }
    if (targets.has(name) || [...targets.values()].includes(target)) {
      return yield* usage(`--namespace ${text}: name each source and each target only once`)
    }
    targets.set(name, target)
  }
  return targets
})

const liveVersions = ({ inventory }: Source, names: Iterable<string>): ReadonlyArray<Manifest.Manifest> =>
  [...names].flatMap((name) => {
    const snapshot = inventory.functions.get(name)?.saved.function
    return snapshot?.versions.find(({ version }) => version === Snapshot.target(snapshot, Manifest.live)) ?? []
  })

/** Names the namespaces that the restored functions bind, and that the backup has or may lack. */
const boundIn = (source: Source): ReadonlyArray<string> => {
  const saved = new Set(source.inventory.namespaces.map(({ name }) => name))
  return liveVersions(source, source.functions).flatMap(KvNames.namespacesOf)
    .filter((name) => saved.has(name) || saved.has(allNamespaces))
}

/** Lists the targets of the namespaces that have transactions. */
const listTransactional = (sources: ReadonlyArray<Source>, planned: ReadonlyArray<Row>): ReadonlyArray<string> => {
  const versions = sources.flatMap((source) => liveVersions(source, source.inventory.functions.keys()))
  const used = new Set(
    versions.filter(KvNames.hasTransactions).flatMap(KvNames.namespacesOf).filter(KvNames.isNamespace)
  )
  return planned.filter(({ name, outcome }) => used.has(name) && outcome !== "skipped for the conflict")
    .map(({ target }) => target)
}

const warnOfTears = (sources: ReadonlyArray<Source>, planned: ReadonlyArray<Row>): ReadonlyArray<string> => {
  const targets = listTransactional(sources, planned)
  return targets.length === 0 ? [] : [
    `warning: ${BackupFile.list(targets)} will be restored key by key, beside any existing keys. Transactions stay ` +
    "atomic only if you restore into an empty namespace, and keep traffic away until the end"
  ]
}

/** Extends a plan that already has its functions, and returns warnings about it. */
export const preview = Effect.fnUntraced(function*({ flags, server, sources, targets }: Job, plan: Results) {
  const conflicts = flags.keepCode === true ? [] : plan.functions.filter(({ outcome }) => outcome === "conflict")
  const saved = sources.flatMap(({ inventory, namespaces }) =>
    inventory.namespaces.filter(({ copy, name }) => copy !== null && namespaces.has(name))
  )
  for (const { keys, name } of saved) {
    const isSkipped = !targets.has(name) && conflicts.some((owner) => KvNames.belongsTo(name, owner.name))
    const outcome = isSkipped ? "skipped for the conflict" : flags.overwriteKeys === true ? "overwritten" : "restored"
    plan.namespaces.push({ name, target: targets.get(name) ?? name, outcome, keys })
  }
  const namespace = saved.map(({ name }) => name).find(KvNames.isNamespace)
  if (namespace !== undefined) yield* KvUpload.make(server, { namespace, overwrite: false }, KvUpload.noCounts()).flush
  const omitted = [...new Set(sources.flatMap(boundIn))].filter((name) => !sources.some((_) => _.namespaces.has(name)))
  const gaps = omitted.length === 0 || flags.skipKv === true
    ? []
    : [`this restore leaves out the keys of ${BackupFile.list(omitted)}, which its functions use; see --namespace`]
  return [...gaps, ...warnOfTears(sources, plan.namespaces)]
})

/** Returns a function that yields the entries that each part of a copy completes. It stops at a malformed frame. */
export const makeDecoder = () => {
  const decoder = new Wire.Decoder(maxHeadBytes)
  let header: ReturnType<Wire.Decoder["readHeader"]>
  return function*(part: Uint8Array): Generator<Entry> {
    if (header !== "malformed") decoder.push(Buffer.from(part.buffer, part.byteOffset, part.length))
    while (typeof (header ??= decoder.readHeader()) === "object") {
      const { fields, size } = header
      const value = decoder.readValue(size)
      if (value === undefined) return
      header = undefined
      if (isHead(fields)) yield { ...fields, value }
    }
  }
}

/** The list of each version's workflows describes the cluster's code, which may be newer than the backup, so it is never
 * overwritten. A restored version adds itself when it starts. */
const makeUpload = (
  server: URL,
  target: KvUpload.Target,
  counts: KvUpload.Counts
): ReturnType<typeof KvUpload.make> => {
  const data = KvUpload.make(server, target, counts)
  const lists: Array<Entry> = []
  function* withoutLists(entries: Iterable<Entry>): Generator<Entry> {
    for (const entry of entries) {
      if (WorkflowKeys.isHandlerList(entry.key)) lists.push(entry)
      else yield entry
    }
  }
  const kept = KvUpload.make(server, { ...target, overwrite: false }, counts)
  const flushLists = Effect.suspend(() =>
    lists.length === 0 ? Effect.void : Effect.andThen(kept.add(lists), kept.flush)
  )
  return { add: (entries) => data.add(withoutLists(entries)), flush: Effect.andThen(data.flush, flushLists) }
}

/** What becomes of the code that uses a database. */
const codeOf = ({ flags }: Job, source: Source, database: string): "kept" | "replaced" | "unknown" => {
  if (flags.keepCode === true) return "kept"
  const isOwned = [...source.functions].some((name) => KvNames.belongsTo(database, name))
  return flags.overwrite && isOwned ? "replaced" : "unknown"
}

const restoreFrom = Effect.fnUntraced(
  function*(job: Job, source: Source, planned: ReadonlyArray<Row>, into: Results) {
    const { flags: { dryRun }, server } = job
    const copies = new Map(source.inventory.namespaces.map(({ copy, name }) => [name, copy]))
    const rows = new Map(planned.map((row) => [copies.get(row.name), row]))
    const begin = Effect.fnUntraced(function*({ outcome, ...rest }: Row) {
      const row: Row & KvUpload.Counts = { ...rest, outcome: "partly restored", ...KvUpload.noCounts() }
      into.namespaces.push(row)
      const target = { namespace: row.target, overwrite: outcome === "overwritten" }
      const code = codeOf(job, source, row.target)
      const scope = yield* Scope.fork(yield* Effect.scope)
      const report = { counts: row, warn: (message: string) => void into.warnings.push(message) }
      const upload = KvNames.isDatabase(row.target)
        ? yield* Scope.provide(withDatabase((_) => _.make(server, { ...target, code, dryRun }, report)), scope)
        : makeUpload(server, target, row)
      return { row, scope, upload, decode: makeDecoder() }
    })
    let current: Effect.Success<ReturnType<typeof begin>> | undefined
    yield* Stream.runForEach(
      source.events,
      Effect.fnUntraced(function*(event) {
        if (event._tag !== "KvPart" && event._tag !== "Namespace") return undefined
        const wanted = rows.get((event._tag === "KvPart" ? event : event.saved).copy)
        if (wanted === undefined) return undefined
        current ??= yield* begin(wanted)
        const { decode, row, scope, upload } = current
        if (event._tag === "KvPart") return yield* upload.add(decode(event.bytes))
        yield* upload.flush
        yield* Scope.close(scope, Exit.void)
        if (row.written + row.kept + row.expired !== row.keys) {
          const message = `${source.path} is corrupt: ${row.name} does not have ${row.keys} keys`
          return yield* new CommandError({ reason: "corrupt", message, remedy: "Use another backup." })
        }
        row.outcome = KvNames.isDatabase(row.name) && row.kept > 0 ? "kept the existing database" : wanted.outcome
        current = undefined
        return undefined
      })
    )
  },
  Effect.scoped
)

export const restore = Effect.fnUntraced(function*(job: Job, plan: Results, into: Results) {
  const isSkipped = ({ outcome }: Row): boolean => outcome === "skipped for the conflict"
  into.namespaces.push(...plan.namespaces.filter(isSkipped))
  for (const source of job.sources) {
    const planned = plan.namespaces.filter((row) => source.namespaces.has(row.name) && !isSkipped(row))
    if (planned.length > 0) yield* restoreFrom(job, source, planned, into)
  }
})

/** Completes the plan of a dry run. Only a database can tell whether its rows differ from those of the backup. */
export const tryDatabases = Effect.fnUntraced(function*(job: Job, plan: Results) {
  const planned = plan.namespaces.filter(({ name, outcome }) => KvNames.isDatabase(name) && outcome === "restored")
  const tried = noResults()
  yield* restore(job, { ...plan, namespaces: planned }, tried)
  const outcomes = new Map(tried.namespaces.map(({ name, outcome }) => [name, outcome]))
  for (const row of planned) row.outcome = outcomes.get(row.name) ?? row.outcome
})

/** A backup has no jobs, so its unfinished workflow executions need new ones. Call it once their functions are live. */
export const wakeWorkflows = Effect.fnUntraced(function*({ server, sources }: Job, done: Results, isQuiet: boolean) {
  for (const namespace of listTransactional(sources, done.namespaces)) {
    const count = yield* WorkflowWake.run(server, { namespace }, isQuiet)
    if (count > 0) {
      done.warnings.push(`${pluralize(count, "unfinished workflow execution")} in ${namespace} will continue`)
    }
  }
})

export const progressOf = (plan: Results, done: Results): string => {
  const sent = done.namespaces.reduce(
    (sum, { expired = 0, kept = 0, written = 0 }) => sum + expired + kept + written,
    0
  )
  return `restoring: ${sent} of ${pluralize(plan.namespaces.reduce((sum, { keys }) => sum + keys, 0), "key")}`
}

export const labelOf = ({ name, target = name }: { readonly name: string; readonly target?: string }): string =>
  name === target ? name : `${name} as ${target}`

export const toCells = ({ expired = 0, kept = 0, keys, outcome, written, ...names }: Row): ReadonlyArray<string> => {
  // A database's keys are its pages and its log, so their number means nothing to a user.
  if (KvNames.isDatabase(names.name)) return [labelOf(names), "-", outcome]
  if (written === undefined) return [labelOf(names), String(keys), outcome]

  const result = outcome === "overwritten" && kept > 0
    ? `${KvUpload.describe({ written, expired, kept: 0 }, "")}, kept ${kept} about the deployed code`
    : KvUpload.describe({ written, expired, kept }, "--overwrite-keys")
  return [labelOf(names), String(keys), `${outcome}: ${result}`]
}
