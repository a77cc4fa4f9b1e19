/** Queries, exports and imports the databases of a Worker on workerd, which are files in its volume. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Config from "../../bundler/workerd/Config.ts"
import * as SqlLink from "../../contract/protocol/SqlLink.ts"
import * as WorkerdLink from "../../contract/protocol/WorkerdLink.ts"
import { pluralize } from "../../os/text/Phrase.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as AdminRequest from "../../platform/api/AdminRequest.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import { isOwn, quoteName } from "../../sdk/sql/Script.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as D1Launcher from "../client/D1Launcher.ts"
import * as ProgressStream from "../client/ProgressStream.ts"
import { pick } from "../client/Responses.ts"
import * as Inspect from "../commands/Inspect.ts"
import * as Volume from "../commands/Volume.ts"
import * as DeployReport from "../deploy/DeployReport.ts"
import { CommandError } from "../Failure.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"

export type Target = D1Launcher.Target
export type Write = (chunk: Buffer) => Effect.Effect<void, CommandError>

/** About ten thousand short statements. */
const longQueryLength = 2 ** 19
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

const run = (target: Target, sql: Iterable<string>, options: Config.CommandOptions = {}) =>
  D1Launcher.call(target, { action: "query", sql, options }, Results)

/** Without `needsEach`, consecutive writes have one result, which is far faster. */
export const query = Effect.fnUntraced(function*(target: Target, sql: string, needsEach: boolean) {
  if (needsEach && sql.length > longQueryLength) {
    yield* DeployReport.warn("--json needs a result for each statement, so a long file blocks the Worker far longer")
  }
  return yield* run(target, [sql], { sumsChanges: !needsEach })
})

const requireEmpty = Effect.fnUntraced(function*(target: Target, tables: ReadonlyArray<string>) {
  const samples = tables.length === 0
    ? []
    : yield* run(target, tables.map((name) => `SELECT 1 FROM ${quoteName(name)} LIMIT 1;`))
  const filled = tables.find((_, at) => samples[at]?.results.length === 1)
  if (filled === undefined) return
  return yield* new CommandError({
    message: `the table ${Table.clean(filled)} ${SqlLink.notEmpty}`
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

export const dump = Effect.fnUntraced(function*(target: Target, write: Write) {
  let tail = ""
  yield* D1Launcher.stream(target, { action: "export", sql: [] }, (chunk) => {
    tail = (tail + chunk.subarray(-tailLength).toString()).slice(-tailLength)
    return write(chunk)
  })
  if (tail.includes(WorkerdLink.endOfExport)) return
  return yield* new CommandError({ reason: "truncated", message: "the export was cut off; try again" })
})

interface ImportFlags extends Inspect.Flags, Config.Choices {
  readonly file: string
  readonly overwrite: boolean
  /** The size of the file's text. */
  readonly total: number
}

/** The Worker is offline meanwhile. */
export const importFile = Effect.fnUntraced(
  function*(target: Target, { file, markApplied, overwrite, runMigrations, total, ...flags }: ImportFlags) {
    const { name, server } = target
    const params = { name }
    const [tables] = yield* run(target, [listTables])
    if (!overwrite) {
      yield* requireEmpty(
        target,
        tables?.results.map((row) => row["name"]).filter((name) => typeof name === "string") ?? []
      )
    }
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
