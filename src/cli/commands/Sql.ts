/** `shoal sql` and `shoal d1`: query, export, import and migrate a database. `WorkerdSql` reaches those on workerd. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Export from "../../bundler/workerd/launcher/Export.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import { pluralize } from "../../os/text/Phrase.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as SqlSchemas from "../../platform/api/SqlSchemas.ts"
import type * as Plans from "../../sdk/sql/Plans.ts"
import * as Script from "../../sdk/sql/Script.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import * as LiveSettings from "../deploy/LiveSettings.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as BackupFile from "../input/BackupFile.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as SqlFile from "../sql/SqlFile.ts"
import * as SqlTransfer from "../sql/SqlTransfer.ts"
import * as WorkerdSql from "../sql/WorkerdSql.ts"
import * as Inspect from "./Inspect.ts"
import * as Versions from "./Versions.ts"

interface Flags extends Inspect.Flags {
  readonly name: string
  readonly database: string | undefined
}

interface FileFlags extends Flags {
  readonly file: string
}

type Target = SqlTransfer.Target | WorkerdSql.Target

interface Result {
  readonly results: ReadonlyArray<Readonly<Record<string, unknown>>>
  readonly meta: { readonly changes: number }
}

/** The statements of a query are held in memory. */
const maxQueryBytes = 7 * 2 ** 20
const tailLength = 2 * WorkerdLink.endOfExport.length

const connect = Effect.fnUntraced(
  function*(flags: Flags): Effect.fn.Return<Target, CommandError | UsageError, Session> {
    const { database } = flags
    const server = yield* AdminClient.server(flags)
    if (KvNames.isDatabase(flags.name)) return { server, namespace: flags.name }

    const { name } = yield* Versions.checkName(flags.name)
    const live = yield* LiveSettings.read(server, name)
    if (live === undefined) return yield* new CommandError({ message: `${name} is not deployed` })
    if (live.options?.workerd !== undefined) return { name, database, server }

    const all = KvNames.databasesOf({ name, options: live.options })
    const [found, other] = all.filter(([binding]) => database === undefined || binding === database)
    if (found !== undefined && other === undefined) return { server, namespace: found[1] }
    return yield* new CommandError({
      message: all.length === 0
        ? `${name} has no database: add "sql" to its function.json`
        : `pass --database with one of ${all.map(([binding]) => binding).join(", ")}`
    })
  }
)

/** Reads a whole file before anything changes, and returns the size of its text. */
const measure = (file: string, maxBytes = Infinity): Effect.Effect<number, CommandError> =>
  SqlFile.attempt(`cannot read ${file}`, () => {
    let bytes = 0
    let tail = ""
    let isUnfinished = false
    const endings = new Set<string>()
    for (const chunk of TextFile.readChunks(file)) {
      if (bytes === 0) isUnfinished = chunk.startsWith(WorkerdLink.startOfExport)
      bytes += Buffer.byteLength(chunk)
      if (bytes > maxBytes) return bytes
      isUnfinished &&= !(tail + chunk).includes(WorkerdLink.endOfExport)
      for (const ending of "\r\n") if (chunk.includes(ending)) endings.add(ending)
      tail = chunk.slice(-tailLength)
    }
    // SQLite would take everything after the first `--` for a comment.
    if (endings.has("\r") && !endings.has("\n")) throw new Error("its lines end with CR alone: save it with LF or CRLF")
    if (isUnfinished) throw new Error(`it is truncated, because it lacks the line "${WorkerdLink.endOfExport}"`)
    return bytes
  })

const toJson = (value: unknown): unknown =>
  typeof value === "object" && value !== null ? Array.from(Uint8Array.fromBase64(Reflect.get(value, "blob"))) : value

const run = Effect.fnUntraced(function*({ namespace, server }: SqlTransfer.Target, text: string) {
  const { results } = yield* AdminClient.call(server, "POST /system/sql/query", {
    query: { namespace },
    payload: { statements: yield* SqlFile.attempt("cannot run the SQL", () => Script.splitClosed(text)) },
    reads: SqlSchemas.Results,
    timeout: SqlTransfer.timeout
  })
  return results.map(({ changes, columns, rows }) => {
    // A join may have several columns with one name.
    const names = columns.map((name, at) => columns.indexOf(name) === at ? name : `${name}:${at + 1}`)
    return {
      results: rows.map((row) => Object.fromEntries(names.map((name, at) => [name, toJson(row[at])]))),
      meta: { changes }
    }
  })
})

const cellOf = (value: unknown): string => {
  if (value === null) return "NULL"
  return Table.clean(typeof value === "string" ? value : Formatter.formatJson(value))
}

export const query = Effect.fn("Sql.query")(
  function*({ file, sql, ...flags }: Flags & { readonly sql: string | undefined; readonly file: string | undefined }) {
    if ((sql === undefined) === (file === undefined)) {
      return yield* new UsageError({ message: "pass either the SQL or --file" })
    }
    if (file !== undefined && (yield* measure(file, maxQueryBytes)) > maxQueryBytes) {
      return yield* new CommandError({
        message: `${file} exceeds ${maxQueryBytes / 2 ** 20} MiB: split it, or load an export with \`shoal sql import\``
      })
    }

    const text = file === undefined ? sql ?? "" : [...TextFile.readChunks(file)].join("")
    const target = yield* connect(flags)
    const running: Effect.Effect<ReadonlyArray<Result>, CommandError, Session> = "namespace" in target
      ? run(target, text)
      : WorkerdSql.query(target, text, flags.json)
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

const isDatabaseFile = (file: string): boolean => /\.(?:db|sqlite)3?$/i.test(file)

const download = Effect.fnUntraced(function*(
  target: SqlTransfer.Target,
  { file, previous }: { readonly file: string; readonly previous: boolean },
  write: WorkerdSql.Write
) {
  const subject = `cannot export ${target.namespace}`
  const assembled = yield* SqlTransfer.download(target, previous ? "previous" : "latest")
  const compacted = Path.join(Path.dirname(assembled), "export.db")
  if (isDatabaseFile(file)) yield* SqlFile.attempt(subject, () => SqlFile.compact(assembled, compacted))

  const chunks: AsyncIterator<Buffer | string> | Iterator<string> = isDatabaseFile(file)
    ? Fs.createReadStream(compacted, { highWaterMark: 2 ** 20 })[Symbol.asyncIterator]()
    : Export.run(assembled)
  while (true) {
    const next = yield* SqlFile.attempt(subject, () => chunks.next())
    if (next.done === true) return
    yield* write(Buffer.from(next.value))
  }
})

export const exportFile = Effect.fn("Sql.exportFile")(function*(flags: FileFlags & { readonly previous: boolean }) {
  const { file, name, previous } = flags
  const { print } = yield* Session
  const target = yield* connect(flags)
  if (!("namespace" in target) && (previous || isDatabaseFile(file))) {
    return yield* new CommandError({ message: `${name} runs on workerd, which exports only its current data, as .sql` })
  }

  const output = file === "-" ? undefined : yield* BackupFile.create(file)
  let bytes = 0
  const write: WorkerdSql.Write = (chunk) => {
    bytes += chunk.length
    return output?.append(chunk) ?? print(chunk)
  }
  const exporting: Effect.Effect<void, CommandError, Session> = "namespace" in target
    ? Effect.scoped(download(target, flags, write))
    : WorkerdSql.dump(target, write)
  yield* Progress.unless(flags.json || output === undefined, () => `exporting: ${DeployReport.size(bytes)}`, exporting)
  if (output === undefined) return undefined

  // SQLite would apply the log of an earlier file to this one.
  if (isDatabaseFile(file)) {
    for (const suffix of ["-wal", "-shm", "-journal"]) Fs.rmSync(file + suffix, { force: true })
  }
  yield* output.commit({ keepsExisting: false })
  return yield* Inspect.report(flags, { name, file, bytes }, `exported ${DeployReport.size(bytes)} to ${file}`)
}, Effect.scoped)

const choicesOf = ({ markApplied = [], runMigrations = false }: Plans.Choices) => ({ markApplied, runMigrations })

const describe = (namespace: string, { hasCopy, migrations }: SqlSchemas.Changed): ReadonlyArray<string> => [
  ...migrations.map((each) => `applied the migration ${each}`),
  ...hasCopy ? [`\`shoal sql export ${namespace} FILE --previous\` has the data from before`] : []
]

export const importFile = Effect.fn("Sql.importFile")(
  function*(flags: FileFlags & Plans.Choices & { readonly overwrite: boolean }) {
    const { file, overwrite } = flags
    const isSqlite = yield* SqlFile.attempt(`cannot read ${file}`, () => SqlFile.isSqlite(file))
    const total = isSqlite ? 0 : yield* measure(file)
    const target = yield* connect(flags)
    if (!("namespace" in target)) {
      if (!isSqlite) return yield* WorkerdSql.importFile(target, { ...flags, total })
      return yield* new CommandError({ message: `${flags.name} runs on workerd, which imports only a dump in SQL` })
    }

    const importing = Effect.gen(function*() {
      const directory = yield* SqlFile.makeScratch
      const prepared = yield* SqlFile.attempt(`cannot import ${file}`, () => SqlFile.prepare(file, directory))
      return yield* SqlTransfer.replace(target, prepared, { overwrite, ...choicesOf(flags) })
    })
    const changed = yield* Progress.unless(flags.json, `importing ${file}`, Effect.scoped(importing))
    const { namespace } = target
    const lines = [`imported ${file} into ${namespace}`, ...describe(namespace, changed)]
    return yield* Inspect.report(flags, { database: namespace, ...changed }, lines.join("\n"))
  }
)

export const migrate = Effect.fn("Sql.migrate")(function*(flags: Flags & Plans.Choices) {
  const target = yield* connect(flags)
  if (!("namespace" in target)) {
    return yield* new CommandError({ message: `${flags.name} runs on workerd, which migrates whenever it starts` })
  }

  const { namespace, server } = target
  const changed = yield* AdminClient.call(server, "POST /system/sql/migrate", {
    query: { namespace },
    payload: choicesOf(flags),
    reads: SqlSchemas.Changed,
    timeout: SqlTransfer.timeout
  })
  const summary = describe(namespace, changed).join("\n") || `${namespace} has every migration of the live code`
  return yield* Inspect.report(flags, { database: namespace, ...changed }, summary)
})
