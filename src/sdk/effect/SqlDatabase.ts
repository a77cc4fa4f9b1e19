/** Provides Effect's `SqlClient` for one of a function's SQL databases. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Reactivity from "effect/reactivity/Reactivity"
import * as SqlClient from "effect/sql/SqlClient"
import type * as SqlConnection from "effect/sql/SqlConnection"
import * as SqlError from "effect/sql/SqlError"
import * as Statement from "effect/sql/Statement"
import * as Stream from "effect/Stream"
import type { Database } from "../sql/Database.ts"
import { Platform } from "./Platform.ts"

export type { Database, Meta, Result, Session, Statement } from "../sql/Database.ts"

/** The options of `layer`. */
export interface Options {
  /** Converts the names of columns in results, as `String.snakeToCamel` does. */
  readonly transformResultNames?: (name: string) => string
  /** Converts the identifiers in queries, as `String.camelToSnake` does. */
  readonly transformQueryNames?: (name: string) => string
}

const toSqlError = (cause: unknown): SqlError.SqlError => {
  const { code, message } = Object(cause)
  const fields = { cause, message: String(message), operation: "execute" }
  // A write may have been applied after `unavailable`, so that must not be retryable.
  if (code === "overloaded") return new SqlError.SqlError({ reason: new SqlError.ConnectionError(fields) })
  if (code === "timeout") return new SqlError.SqlError({ reason: new SqlError.StatementTimeoutError(fields) })
  return new SqlError.SqlError({ reason: SqlError.classifySqliteError(cause, fields) })
}

/** Effect's schemas expect a blob as bytes. */
const toValue = (value: unknown): unknown => Array.isArray(value) ? Uint8Array.from(value) : value

const toRow = (row: object): object =>
  Object.fromEntries(Object.entries(row).map(([name, value]) => [name, toValue(value)]))

const toParameter = (value: unknown): unknown => value instanceof Date ? value.toISOString() : value

const makeConnection = (database: Database): SqlConnection.Connection => {
  const attempt = <A>(run: () => Promise<A>) => Effect.tryPromise({ try: run, catch: toSqlError })
  const prepare = (sql: string, parameters: ReadonlyArray<unknown>) =>
    database.prepare(sql).bind(...parameters.map(toParameter))
  const execute: SqlConnection.Connection["execute"] = (sql, parameters, transform = (rows) => rows) =>
    Effect.map(attempt(() => prepare(sql, parameters).all<object>()), ({ results }) => transform(results.map(toRow)))
  const executeValues: SqlConnection.Connection["executeValues"] = (sql, parameters) =>
    Effect.map(attempt(() => prepare(sql, parameters).raw()), (rows) => rows.map((row) => row.map(toValue)))

  const connection: SqlConnection.Connection = {
    execute,
    executeUnprepared: execute,
    executeValues,
    executeValuesUnprepared: executeValues,
    executeRaw: (sql, parameters) => attempt(() => prepare(sql, parameters).all()),
    executeStream: (...query) => Stream.fromIterableEffect(execute(...query))
  }
  // Effect 4.1 has no batches, and its type lacks this method.
  const executeBatch = (statements: ReadonlyArray<Readonly<Parameters<typeof prepare>>>) =>
    Effect.map(
      attempt(() => database.batch<object>(statements.map((statement) => prepare(...statement)))),
      (all) => all.map(({ results }) => results.map(toRow))
    )
  return Object.assign(connection, { executeBatch })
}

/** Provides a `SqlClient` for a binding under `"sql"` in `function.json`. Use `sql.batch` for a transaction:
 * `withTransaction` fails, because a transaction cannot span requests.
 *
 * @example
 * const DatabaseLive = SqlDatabase.layer("DB") */
export const layer = (binding: string, options: Options = {}): Layer.Layer<SqlClient.SqlClient, never, Platform> =>
  Layer.effect(SqlClient.SqlClient)(Effect.gen(function*() {
    const { transformQueryNames, transformResultNames } = options
    return yield* SqlClient.make({
      acquirer: Effect.succeed(makeConnection((yield* Platform).sql(binding))),
      compiler: Statement.makeCompilerSqlite(transformQueryNames),
      transformRows: transformResultNames && Statement.defaultTransforms(transformResultNames).array,
      driver: "shoal",
      spanAttributes: [["db.system.name", "sqlite"], ["db.namespace", binding]]
    })
  })).pipe(Layer.provide(Reactivity.layer))
