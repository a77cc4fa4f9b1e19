/** `shoal d1`: runs SQL through the launcher that is deployed with a Worker, as `shoal run` would. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Schema from "effect/Schema"
import { Readable } from "node:stream"
import { pluralize } from "../../os/Phrase.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/TextFile.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as TaskSchemas from "../../platform/api/TaskSchemas.ts"
import { quoteName } from "../../platform/bundler/workerd/launcher/Sql.ts"
import * as WorkerdLink from "../../platform/functions/protocol/WorkerdLink.ts"
import { quote } from "../../platform/functions/Scripts.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as ProgressStream from "../client/ProgressStream.ts"
import { pick } from "../client/Responses.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import * as LiveSettings from "../deploy/LiveSettings.ts"
import { CommandError, UsageError } from "../Failure.ts"
import * as RunInput from "../input/RunInput.ts"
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

interface Target extends Pick<Flags, "database" | "name"> {
  readonly server: URL
}

/** The statements of a query are held in the Worker's memory. */
const maxQueryBytes = 8 * 2 ** 20

const Results = Schema.Array(Schema.Struct({
  results: Schema.Array(Schema.Record(Schema.String, Schema.Json)),
  meta: Schema.Struct({ changes: Schema.Finite })
}))
const Imported = Schema.Struct({
  database: Schema.String,
  statements: Schema.Finite,
  migrations: Schema.Array(Schema.String)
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
      for (const chunk of TextFile.readChunks(file)) if ((bytes += Buffer.byteLength(chunk)) > maxBytes) break
      return bytes
    },
    catch: (cause) => new CommandError({ message: `cannot read ${file}: ${SystemError.messageOf(cause)}` })
  })

function* withEnd(sql: Iterable<string>): Generator<string> {
  yield* sql
  yield WorkerdLink.endOfSql
}

const launch = Effect.fnUntraced(function*<A>(
  { database, name, server }: Target,
  request: {
    readonly action: "query" | "import"
    readonly sql: Iterable<string>
    readonly reads: Schema.Codec<A>
    readonly onRead?: (bytes: number) => void
  }
) {
  const { action, onRead = () => {}, reads, sql } = request
  const command = ["sh", WorkerdLink.script, action, database ?? []].flat().map(quote).join(" ")
  const opened = yield* Deferred.make<{ readonly node: string; readonly id: string }>()
  const output = { stdout: new Array<Buffer>(), stderr: new Array<Buffer>() }
  const running = ProgressStream.send(
    server,
    AdminRequest.make("POST /system/functions/:name/run", {
      params: { name },
      payload: { command, hasInput: true, unmasked: ["stdout"] }
    }),
    undefined,
    (event) => {
      if (event.event === "output") {
        output[event.stream].push(Buffer.from(event.text ?? Buffer.from(event.base64 ?? "", "base64")))
      }
      return event.event === "input" ? Effect.asVoid(Deferred.succeed(opened, event)) : Effect.void
    }
  )
  const sending = Effect.flatMap(
    Deferred.await(opened),
    (task) => RunInput.pipe(server, name, task, Readable.from(withEnd(sql), { objectMode: false }), onRead)
  )
  const { read } = yield* Effect.raceFirst(running, Effect.andThen(sending, Effect.never))
  const { exitCode, message } = yield* read(TaskSchemas.Ran, `the ${action}`)
  const failed = (cause: string) => new CommandError({ message: `the ${action} failed: ${cause}` })
  if (exitCode !== 0) return yield* failed(Buffer.concat(output.stderr).toString().trim() || `its process ${message}`)
  return yield* Effect.mapError(
    Schema.decodeEffect(Schema.fromJsonString(reads))(Buffer.concat(output.stdout).toString()),
    () => new CommandError({ message: `the ${action} succeeded, but its result cannot be read` })
  )
})

const run = (target: Target, sql: Iterable<string>) => launch(target, { action: "query", sql, reads: Results })

const cellOf = (value: unknown): string =>
  Table.clean(typeof value === "string" ? value : value === null ? "NULL" : Formatter.formatJson(value))

export const query = Effect.fn("D1.query")(
  function*({ file, sql, ...flags }: Flags & { readonly sql: string | undefined; readonly file: string | undefined }) {
    if ((sql === undefined) === (file === undefined)) {
      return yield* new UsageError({ message: "pass either the SQL or --file" })
    }
    if (file !== undefined && (yield* measure(file, maxQueryBytes)) > maxQueryBytes) {
      return yield* new CommandError({
        message: `${file} exceeds ${maxQueryBytes / 2 ** 20} MiB: split it, or load an export with \`shoal d1 import\``
      })
    }
    const running = run(yield* connect(flags), file === undefined ? [sql ?? ""] : TextFile.readChunks(file))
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

const listTables = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB '_cf_*' " +
  "AND name NOT GLOB 'sqlite_*' AND name != 'd1_migrations'"

export const importFile = Effect.fn("D1.importFile")(
  function*({ file, overwrite, ...flags }: Flags & { readonly file: string; readonly overwrite: boolean }) {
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
      const { snapshot } = yield* Volume.change(server, "POST /system/volumes/:name/snapshot", { params })
      const onRead = (bytes: number): void => void (sent += bytes)
      const imported = yield* launch(target, {
        action: "import",
        sql: TextFile.readChunks(file),
        reads: Imported,
        onRead
      })
      return { ...imported, snapshot: snapshot?.id }
    })
    const label = (): string => `importing ${DeployReport.size(sent)} of ${DeployReport.size(total)}`
    const result = yield* Progress.unless(flags.json, label, Effect.scoped(importing))
    yield* Inspect.report(
      flags,
      result,
      [
        `imported ${
          pluralize(result.statements, "statement")
        } into ${result.database}; snapshot ${result.snapshot} has the previous data`,
        ...result.migrations.map((each) => `applied the migration ${each}`)
      ].join("\n")
    )
  }
)
