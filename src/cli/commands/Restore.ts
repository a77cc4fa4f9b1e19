/** `shoal restore FILE [NAME...]`: verifies the whole archive, then loads it into a cluster one function at a time.
 *
 * Each function is restored atomically, and repeating the command is safe. */
import * as Arr from "effect/Array"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Input, Route } from "../../platform/api/AdminRequest.ts"
import { problemsOf, type Restore, Restored, type SavedFunction, warningsOf } from "../../platform/api/BackupSchemas.ts"
import type * as Archive from "../../platform/backup/Archive.ts"
import * as Snapshot from "../../platform/catalog/Snapshot.ts"
import * as Manifest from "../../platform/functions/Manifest.ts"
import * as RolloutState from "../../platform/rollout/RolloutState.ts"
import * as TokenSchemas from "../../platform/tokens/TokenSchemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { CommandError } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import type * as BackupLocation from "../input/BackupLocation.ts"
import * as BackupSecrets from "../input/BackupSecrets.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Backup from "./Backup.ts"
import * as Inspect from "./Inspect.ts"
import * as Volume from "./Volume.ts"

export interface Flags extends Backup.Flags, BackupLocation.Flags {
  readonly names: ReadonlyArray<string>
  readonly overwrite: boolean
  readonly overwriteVolumes?: boolean
  readonly dryRun: boolean
  readonly skipSecrets?: boolean
  readonly skipTokens?: boolean
}

interface Row {
  readonly name: string
  /** `repaired` means that the function already matched the backup, but its code had to be uploaded again. `missing`
   * means that the backup has no usable version of the function. */
  readonly outcome: Snapshot.Outcome | "repaired" | "missing"
  /** The live version in the backup. */
  readonly live: string | null
  readonly versions: number
}

interface Run {
  readonly server: URL
  readonly flags: Flags
  readonly inventory: BackupFile.Inventory
  readonly selected: ReadonlySet<string>
  readonly rows: Array<Row>
  readonly warnings: Array<string>
  /** The function being restored. */
  current?: { readonly request: Restore; readonly preview: Restored } | undefined
}

/** Sends a request and retries transient failures, such as during a change of master. All restore requests are
 * idempotent. */
const send = <R extends Route>(server: URL, route: R, input: Input<R>): AdminClient.Result<R> =>
  AdminClient.send<R>(server, route, Object.assign({ timeout: 60_000 }, input)).pipe(
    Effect.retry({ while: ({ retryable }) => retryable === true, times: 3, schedule: Schedule.exponential(250) }),
    Effect.mapError(Backup.explainOldNode)
  )

const post = (server: URL, payload: Restore): Effect.Effect<Restored, CommandError> =>
  Effect.flatMap(send(server, "POST /system/restore", { payload }), ({ read }) => read(Restored, "the restore"))

const begin = Effect.fnUntraced(function*(run: Run, saved: SavedFunction) {
  const { name } = saved.function
  if (!run.selected.has(name)) return
  const snapshot = Snapshot.without(saved.function, run.inventory.functions.get(name)?.missing ?? [])
  if (snapshot === undefined) return void run.rows.push({ name, outcome: "missing", live: null, versions: 0 })
  const request = { ...saved, function: snapshot, overwrite: run.flags.overwrite }
  run.current = { request, preview: yield* post(run.server, { ...request, dryRun: true }) }
})

const upload = Effect.fnUntraced(function*({ current, flags, server }: Run, { bytes, digest, kind }: Archive.Blob) {
  if (flags.dryRun || current === undefined || current.preview.missing.length === 0) return
  yield* send(server, `PUT /system/${kind}/:digest`, { params: { digest }, payload: bytes })
})

const finish = Effect.fnUntraced(function*(run: Run) {
  if (run.current === undefined) return
  const { preview, request } = run.current
  const { name, outcome, warnings = [] } = run.flags.dryRun ? preview : yield* post(run.server, request)
  run.current = undefined
  run.warnings.push(...warnings)
  run.rows.push({
    name,
    outcome: outcome === "unchanged" && preview.missing.length > 0 ? "repaired" : outcome,
    live: Snapshot.target(request.function, Manifest.live) ?? null,
    versions: request.function.versions.length
  })
  const isWritten = outcome === "restored" || outcome === "overwritten"
  if (isWritten && request.rollout !== undefined && !RolloutState.isOver(request.rollout)) {
    run.warnings.push(`the rollout of ${name} will not be resumed; its canary is available as ${name}:rollout`)
  }
})

/** Periodically repeats the dry run for the function being restored. Otherwise, during a slow upload, the node could
 * garbage-collect the function's first bundles before the last ones arrive. */
const keepUploads = (run: Run): Effect.Effect<never> =>
  Effect.suspend(() =>
    run.current === undefined ? Effect.void : Effect.ignore(post(run.server, { ...run.current.request, dryRun: true }))
  )
    .pipe(Effect.delay("2 minutes"), Effect.forever)

const apply = (run: Run, event: Archive.Event): Effect.Effect<void, CommandError> => {
  switch (event._tag) {
    case "Header":
    case "Secret":
    case "Token":
    case "Volume":
    case "VolumeBlob":
      return Effect.void
    case "Begin":
      return begin(run, event.saved)
    case "Blob":
      return upload(run, event.blob)
    case "End":
      return finish(run)
  }
}

/** Returns the names of the functions to restore. Fails if a requested function is not in the backup. Also fails if a
 * function's code or assets are missing, unless --allow-missing is set. */
const select = Effect.fnUntraced(function*(inventory: BackupFile.Inventory, { allowMissing, file, names }: Flags) {
  const all = inventory.names
  const unknown = names.filter((name) => !all.includes(name))
  if (unknown.length > 0) {
    return yield* new CommandError({
      reason: "not-in-backup",
      message: `${file} does not contain ${BackupFile.list(unknown)}; nothing was restored`,
      remedy: `It contains ${BackupFile.list(all) || "no functions"}.`
    })
  }
  const selected = new Set(names.length === 0 ? all : all.filter((name) => names.includes(name)))
  const missing = inventory.missing(selected)
  if (missing.length === 0 || allowMissing) return selected
  return yield* new CommandError({
    reason: "incomplete",
    message: `${file} is missing code or assets for ${BackupFile.list(missing)}; nothing was restored`,
    remedy:
      "Pass --allow-missing to restore everything else. An alias that points to a missing version will fall back to an earlier version.",
    answer: { missing }
  })
})

/** Extends an error with the number of functions processed so far and the names of the remaining functions. */
const stopped = ({ rows, selected }: Run, error: CommandError): CommandError => {
  const remaining = [...selected].slice(rows.length)
  const { reason = "failed", remedy, retryable = false } = error
  const progress = `Stopped after ${rows.length} of ${BackupFile.count(selected.size, "function")}, ` +
    `with ${BackupFile.list(remaining) || "none"} remaining. Fix the cause and run the command again to continue.`
  return new CommandError({
    reason,
    retryable,
    message: error.message,
    remedy: remedy === undefined ? progress : `${remedy}\n${progress}`,
    answer: { ...error.answer, functions: rows, remaining }
  })
}

const report = Effect.fnUntraced(function*({ flags, rows, warnings }: Run) {
  const session = yield* Session
  if (!flags.json && rows.length > 0) {
    const cells = rows.map((row) => [row.name, row.outcome, row.live?.slice(0, 12) ?? "-", String(row.versions)])
    yield* session.print(
      `${Table.render(["NAME", "RESULT", "LIVE IN BACKUP", "VERSIONS"], cells, Inspect.style(session))}\n`
    )
  }
  for (const warning of warnings) yield* session.printError(`shoal: ${warning}\n`)
})

/** Secrets are restored first, so that a function can start as soon as it is restored. */
const restoreSecrets = Effect.fnUntraced(function*(server: URL, inventory: BackupFile.Inventory, flags: Flags) {
  const saved = flags.skipSecrets === true ? [] : inventory.secretsOf(flags.names)
  if (saved.length === 0) return []
  const session = yield* Session
  const rows = yield* BackupSecrets.restore(saved, {
    ...flags,
    server,
    send: (payload) => send(server, "POST /system/restore/secrets", { payload })
  })
  const cells = rows.map(({ name, outcome }) => [name, outcome])
  if (!flags.json) {
    yield* session.print(`${Table.render(["SECRET OR KEY", "RESULT"], cells, Inspect.style(session))}\n\n`)
  }
  return rows
})

/** Tokens belong to the cluster rather than to a function, so only a full restore includes them. */
const restoreTokens = Effect.fnUntraced(function*(server: URL, inventory: BackupFile.Inventory, flags: Flags) {
  if (flags.skipTokens === true || flags.names.length > 0 || inventory.tokens.length === 0) return []
  const session = yield* Session
  const batches = yield* Effect.forEach(
    Arr.chunksOf(inventory.tokens, TokenSchemas.maxRestoreBatch),
    (tokens) =>
      Effect.flatMap(
        send(server, "POST /system/restore/tokens", { payload: { tokens, dryRun: flags.dryRun } }),
        ({ read }) => read(Schema.Array(TokenSchemas.Restored), "the restore")
      )
  )
  const rows = batches.flat()
  const cells = rows.map(({ id, name, outcome }) => [name, id, outcome])
  if (!flags.json) yield* session.print(`${Table.render(["TOKEN", "ID", "RESULT"], cells, Inspect.style(session))}\n\n`)
  if (rows.some(({ outcome }) => outcome === "restored")) {
    yield* session.printError(
      "shoal: warning: tokens that were revoked on another cluster after the backup was made may be valid again here; review `shoal token list`\n"
    )
  }
  return rows
})

/** Volumes come before their functions, which cannot start without them. An existing one is replaced only on request. */
const restoreVolumes = Effect.fnUntraced(function*(
  { flags, inventory, selected, server }: Run,
  events: Stream.Stream<Archive.Event, CommandError>
) {
  const saved = inventory.volumes.filter(({ name, snapshot }) => selected.has(name) && snapshot !== null)
  if (saved.length === 0) return []
  const existing = new Set((yield* Volume.readAll(server)).map(({ name }) => name))
  const isKept = (name: string): boolean => existing.has(name) && flags.overwriteVolumes !== true
  const wanted = flags.dryRun ? [] : saved.filter(({ name }) => !isKept(name))
  const blobs = events.pipe(
    Stream.filter((event) => event._tag === "VolumeBlob"),
    Stream.filter((blob) => wanted.some(({ name }) => name === blob.name)),
    Stream.mapEffect(({ bytes, digest }) => Volume.sendBlob(server, digest, bytes), { concurrency: 4 })
  )
  if (wanted.length > 0) yield* Progress.unless(flags.json, "uploading volumes", Stream.runDrain(blobs))
  for (const { name, paths, settings, snapshot } of wanted) {
    if (snapshot === null) continue
    yield* Volume.change(server, "POST /system/volumes/:name/import", {
      params: { name },
      payload: { ...snapshot, paths, ...settings && { settings } }
    })
  }
  const rows = saved.map(({ name, snapshot }) => ({
    name,
    outcome: isKept(name) ? "kept the existing volume" : existing.has(name) ? "overwritten" : "restored",
    takenAt: DateTime.formatIso(DateTime.makeUnsafe(snapshot?.at ?? 0))
  }))
  const session = yield* Session
  const table = Table.render(["VOLUME", "RESULT", "DATA IN BACKUP"], rows.map(Object.values), Inspect.style(session))
  if (!flags.json) yield* session.print(`${table}\n\n`)
  return rows
})

export const restore = Effect.fn("Restore.restore")(function*(flags: Flags) {
  const server = yield* AdminClient.server(flags)
  const [{ dryRun }, { events, path: file }] = [flags, yield* BackupFile.open(server, flags)]
  const inventory = new BackupFile.Inventory()
  yield* Progress.unless(flags.json, () => `verifying: ${inventory.progress}`, Stream.runForEach(events, inventory.add))
  const selected = yield* select(inventory, flags)
  const missing = inventory.missing(selected)
  const warnings = missing.length === 0 ? [] : [`skipped incomplete versions: ${BackupFile.list(missing)}`]
  const saved = inventory.volumes.filter(({ name }) => selected.has(name))
  warnings.push(...problemsOf(saved), ...dryRun ? warningsOf(saved) : [])
  const secrets = yield* restoreSecrets(server, inventory, flags)
  const tokens = yield* restoreTokens(server, inventory, flags)
  const run: Run = { server, flags, inventory, selected, rows: [], warnings }
  const volumes = yield* restoreVolumes(run, events)
  yield* Effect.forkScoped(keepUploads(run))
  const progress = (): string => `${run.rows.length} of ${BackupFile.count(selected.size, "function")}`
  yield* Progress.unless(
    flags.json,
    () => `restoring: ${progress()}`,
    Stream.runForEach(events, (event) => apply(run, event))
  ).pipe(
    Effect.mapError((error) => stopped(run, error)),
    Effect.onInterrupt(() =>
      Effect.sync(() => warnings.push(`interrupted after ${progress()}; run the command again to continue`))
    ),
    Effect.ensuring(report(run))
  )
  const result = {
    file,
    createdAt: inventory.createdAt,
    dryRun,
    functions: run.rows,
    secrets,
    tokens,
    missing,
    ...volumes.length > 0 && { volumes }
  }
  const conflicts = run.rows.filter(({ outcome }) => outcome === "conflict").map(({ name }) => name)
  if (conflicts.length > 0 && !dryRun) {
    return yield* new CommandError({
      reason: "conflict",
      message: `did not restore ${BackupFile.list(conflicts)}: already deployed with a different version`,
      remedy: "Pass --overwrite to switch to the version in the backup.",
      answer: result
    })
  }
  const changed = run.rows.filter(({ outcome }) => ["restored", "overwritten", "repaired"].includes(outcome)).length
  const summary = `${dryRun ? "would restore" : "restored"} ${BackupFile.count(changed, "function")}`
  yield* Inspect.report(flags, result, `${summary} from the backup created at ${result.createdAt}`)
}, Effect.scoped)
