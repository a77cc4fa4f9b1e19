/** `shoal d1`: queries, exports and imports a Worker's databases. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import type * as Config from "../../bundler/workerd/Config.ts"
import { isOwn, quoteName } from "../../bundler/workerd/launcher/Sql.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import * as SystemError from "../../os/SystemError.ts"
import { pluralize } from "../../os/text/Phrase.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as D1Launcher from "../client/D1Launcher.ts"
import * as ProgressStream from "../client/ProgressStream.ts"
import { pick } from "../client/Responses.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import * as LiveSettings from "../deploy/LiveSettings.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"
import * as Versions from "./Versions.ts"
import * as Volume from "./Volume.ts"

interface Flags extends Inspect.Flags {
  readonly name: string
  readonly database: string | undefined
}

type Target = D1Launcher.Target

/** The statements of a query are held in the Worker's memory. */
const maxQueryBytes = 8 * 2 ** 20
/** About ten thousand short statements. */
const longQueryBytes = 2 ** 19
const tailLength = 2 * WorkerdLink.endOfExport.length

const Results = Schema.Array(Schema.Struct({
  results: Schema.Array(Schema.Record(Schema.String, Schema.Json)),
  meta: Schema.Struct({ changes: Schema.Finite })
}))
const Imported = Schema.Struct({
  database: Schema.String,
  statements: Schema.Finite,
  migrations: Schema.Array(Schema.String),
  marked: Schema.Array(Schema.String)
})

const connect = Effect.fnUntraced(function*(flags: Flags) {
  const { name } = yield* Versions.checkName(flags.name)
  const server = yield* AdminClient.server(flags)
  const live = yield* LiveSettings.read(server, name)
  if (live?.options?.workerd !== undefined) return { ...flags, server } satisfies Target
  return yield* new CommandError({
    message: live === undefined
      ? `${name} is not deployed`
      : `${name} does not run on workerd, so it has no D1 database`
  })
})

/** Reads a whole file before anything changes, and returns the size of its text. */
const measure = (file: string, maxBytes = Infinity): Effect.Effect<number, CommandError> =>
  Effect.try({
    try: () => {
      let bytes = 0
      let tail = ""
      let isUnfinished = false
      for (const chunk of TextFile.readChunks(file)) {
        if (bytes === 0) isUnfinished = chunk.startsWith(WorkerdLink.startOfExport)
        if ((bytes += Buffer.byteLength(chunk)) > maxBytes) return bytes
        isUnfinished &&= !(tail + chunk).includes(WorkerdLink.endOfExport)
        tail = chunk.slice(-tailLength)
      }
      if (isUnfinished) throw new Error(`it is truncated, because it lacks the line "${WorkerdLink.endOfExport}"`)
      return bytes
    },
    catch: (cause) => new CommandError({ message: `cannot read ${file}: ${SystemError.messageOf(cause)}` })
  })

const run = (target: Target, sql: Iterable<string>, options: Config.CommandOptions = {}) =>
  D1Launcher.call(target, { action: "query", sql, options }, Results)

const cellOf = (value: unknown): string =>
  Table.clean(typeof value === "string" ? value : value === null ? "NULL" : Formatter.formatJson(value))

export const query = Effect.fn("D1.query")(
  function*({ file, sql, ...flags }: Flags & { readonly sql: string | undefined; readonly file: string | undefined }) {
    if ((sql === undefined) === (file === undefined)) {
      return yield* new UsageError({ message: "pass either the SQL or --file" })
    }
    const bytes = file === undefined ? 0 : yield* measure(file, maxQueryBytes)
    if (bytes > maxQueryBytes) {
      return yield* new CommandError({
        message: `${file} exceeds ${maxQueryBytes / 2 ** 20} MiB: split it, or load an export with \`shoal d1 import\``
      })
    }
    if (flags.json && bytes > longQueryBytes) {
      yield* DeployReport.warn("--json needs a result for each statement, so a long file blocks the Worker far longer")
    }

    const running = run(yield* connect(flags), file === undefined ? [sql ?? ""] : TextFile.readChunks(file), {
      sumsChanges: !flags.json
    })
    const all = yield* Progress.unless(flags.json, "running the query", running)
    const style = Inspect.style(yield* Session)
    const tables = all.filter(({ results }) => results.length > 0).map(({ results }) =>
      Table.render(
        Object.keys(results[0] ?? {}).map(cellOf),
        results.map((row) => Object.values(row).map(cellOf)),
        style
      ).trimEnd()
    )
    const changes = all.reduce((sum, { meta }) => sum + meta.changes, 0)
    const summary = tables.length > 0 && changes === 0
      ? []
      : [`ran ${pluralize(all.length, "statement")}, and changed ${pluralize(changes, "row")}`]
    yield* Inspect.report(flags, all, [...tables, ...summary].join("\n\n"))
  }
)

const requireEmpty = Effect.fnUntraced(function*(target: Target, tables: ReadonlyArray<string>) {
  const samples = tables.length === 0
    ? []
    : yield* run(target, tables.map((name) => `SELECT 1 FROM ${quoteName(name)} LIMIT 1;`))
  const filled = tables.find((_, at) => samples[at]?.results.length === 1)
  if (filled === undefined) return
  return yield* new CommandError({
    message: `the table ${filled} has rows. To replace the whole database, pass --overwrite`
  })
})

const listTables = `SELECT name FROM sqlite_schema WHERE type = 'table' AND ${isOwn} AND name != 'd1_migrations'`

/** Returns the ID of a new snapshot with the databases. The request fails if only those fit, but still saves them. */
const saveDatabases = Effect.fnUntraced(function*({ name, server }: Target) {
  const newest = Effect.map(Volume.readAll(server), (all) => all.find((each) => each.name === name)?.snapshots[0])
  const before = yield* newest
  return yield* Volume.change(server, "POST /system/volumes/:name/snapshot", { params: { name } }).pipe(
    Effect.map(({ snapshot }) => snapshot?.id),
    Effect.catch((error) =>
      Effect.flatMap(
        newest,
        (after) =>
          after?.hasStaleBuckets === true && after.takenAt !== before?.takenAt
            ? Effect.succeed(after.id)
            : Effect.fail(error)
      )
    )
  )
})

interface FileFlags extends Flags {
  readonly file: string
}

export const exportFile = Effect.fn("D1.exportFile")(function*({ file, ...flags }: FileFlags) {
  const { print } = yield* Session
  const target = yield* connect(flags)
  const output = file === "-" ? undefined : yield* BackupFile.create(file)

  let bytes = 0
  let tail = ""
  const write = (chunk: Buffer): Effect.Effect<void, CommandError> => {
    bytes += chunk.length
    tail = (tail + chunk.subarray(-tailLength).toString()).slice(-tailLength)
    return output?.append(chunk) ?? print(chunk)
  }
  yield* Progress.unless(
    flags.json || output === undefined,
    () => `exporting: ${DeployReport.size(bytes)}`,
    D1Launcher.stream(target, { action: "export", sql: [] }, write)
  )
  if (!tail.includes(WorkerdLink.endOfExport)) {
    return yield* new CommandError({ reason: "truncated", message: "the export was cut off; try again" })
  }
  if (output === undefined) return undefined

  yield* output.commit({ keepsExisting: false })
  return yield* Inspect.report(
    flags,
    { name: target.name, file, bytes },
    `exported ${DeployReport.size(bytes)} to ${file}`
  )
}, Effect.scoped)

export const importFile = Effect.fn("D1.importFile")(
  function*(
    { file, markApplied, overwrite, runMigrations, ...flags }: FileFlags & Config.Choices & {
      readonly overwrite: boolean
    }
  ) {
    const total = yield* measure(file)
    const target = yield* connect(flags)
    const { name, server } = target
    const params = { name }
    const [tables] = yield* run(target, [listTables])
    if (!overwrite) yield* requireEmpty(target, tables?.results.map((row) => cellOf(row["name"])) ?? [])
    const { stopped } = yield* AdminClient.call(server, "GET /system/functions/:name", {
      params,
      reads: pick(Schemas.Described, "stopped")
    })
    let sent = 0
    const importing = Effect.gen(function*() {
      if (stopped !== true) {
        const start = ProgressStream.send(server, AdminRequest.make("POST /system/functions/:name/start", { params }))
        yield* Effect.addFinalizer(() =>
          Effect.catch(start, ({ message }) => DeployReport.warn(`${message}. Run \`shoal start ${name}\``))
        )
        yield* ProgressStream.send(
          server,
          AdminRequest.make("POST /system/functions/:name/stop", { params, payload: {} })
        )
      }
      const snapshot = yield* saveDatabases(target)
      const onRead = (bytes: number): void => void (sent += bytes)
      const request = { sql: TextFile.readChunks(file), options: { markApplied, runMigrations }, onRead }
      return { ...yield* D1Launcher.call(target, { ...request, action: "import" }, Imported), snapshot }
    })
    const label = (): string => `importing ${DeployReport.size(sent)} of ${DeployReport.size(total)}`
    const result = yield* Progress.unless(flags.json, label, Effect.scoped(importing))
    const statementCount = pluralize(result.statements, "statement")
    yield* Inspect.report(
      flags,
      result,
      [
        `imported ${statementCount} into ${result.database}; snapshot ${result.snapshot} has the previous data`,
        ...result.marked.map((each) => `marked the migration ${each} as applied`),
        ...result.migrations.map((each) => `applied the migration ${each}`)
      ].join("\n")
    )
  }
)
