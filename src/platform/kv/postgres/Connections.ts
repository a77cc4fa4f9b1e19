/** Connects to PostgreSQL. Nothing depends on a session, so a pooler may use transaction mode. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Redacted from "effect/Redacted"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as Pg from "pg"
import { createPool } from "../../jobs/database/PostgresClient.ts"
import * as PostgresErrors from "../../jobs/store/PostgresErrors.ts"

/** A statement failed. If it was a commit, its outcome is unknown. The message quotes neither data nor the password. */
export class DatabaseError extends Schema.TaggedError<DatabaseError>()("DatabaseError", {
  code: Schema.String,
  message: Schema.String
}) {}

/** Without values, the text may have several statements, and the rows are those of the last. */
export type Query = <A>(text: string, ...values: Array<unknown>) => Effect.Effect<ReadonlyArray<A>, DatabaseError>

export interface Connections {
  /** Reserves a connection. Unless the scope succeeds, it is closed, which rolls back its transaction. */
  readonly reserve: Effect.Effect<Query, DatabaseError, Scope.Scope>
  readonly close: Effect.Effect<void>
}

export const codes = { noTable: "42P01", diskFull: "53100", denied: "42501" }

export const make = (label: string, url: Redacted.Redacted): Connections => {
  let pool: Pg.Pool | undefined
  const toError = (cause: unknown): DatabaseError => {
    const code = PostgresErrors.codeOf(cause) ?? ""
    const message = code === codes.noTable
      ? `its tables are missing from PostgreSQL at ${label}`
      : PostgresErrors.toStoreError(label, cause).message
    return new DatabaseError({ code, message })
  }
  const attempt = <A>(run: () => Promise<A>) => Effect.tryPromise({ try: run, catch: toError })
  return {
    reserve: Effect.gen(function*() {
      let isBroken = false
      const client = yield* Effect.acquireRelease(
        attempt(() => (pool ??= createPool(url)).connect()),
        (client, exit) => Effect.sync(() => client.release(isBroken || Exit.isFailure(exit)))
      )
      return (text, ...values) =>
        attempt(() => client.query(text, values)).pipe(
          Effect.map((result) => [result].flat().at(-1)?.rows ?? []),
          Effect.onError(() => Effect.sync(() => isBroken = true))
        )
    }),
    // The connections that are still in use close once they are released.
    close: Effect.sync(() => void pool?.end())
  }
}
