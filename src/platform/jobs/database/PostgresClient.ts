/** Adapts the `pg` driver to Effect's `SqlClient`.
 *
 * Effect's own PostgreSQL driver is not used, because it works with only one version of Effect. After an upgrade, a
 * node runs a newer version of Effect than the installed driver would expect. `pg` does not depend on Effect. */
import * as Effect from "effect/Effect"
import * as Reactivity from "effect/reactivity/Reactivity"
import * as Redacted from "effect/Redacted"
import type * as Scope from "effect/Scope"
import * as SqlClient from "effect/sql/SqlClient"
import type { Connection } from "effect/sql/SqlConnection"
import { SqlError, UnknownError } from "effect/sql/SqlError"
import * as Statement from "effect/sql/Statement"
import * as Stream from "effect/Stream"
import type * as Pg from "pg"
import * as InstalledPackage from "../../../os/InstalledPackage.ts"

const attempt = <A>(run: () => Promise<A>): Effect.Effect<A, SqlError> =>
  Effect.tryPromise({ try: run, catch: (cause) => new SqlError({ reason: new UnknownError({ cause }) }) })

const unsupported = (): never => {
  throw new Error("the PostgreSQL client does not support this statement type")
}

const compiler = Statement.makeCompiler({
  dialect: "pg",
  placeholder: (index) => `$${index}`,
  onIdentifier: Statement.defaultEscape("\""),
  onRecordUpdate: unsupported,
  onCustom: unsupported
})

/** In libpq, `sslrootcert=system` means full verification against the default CAs. `pg` would look for a file. */
const toDriverUrl = (url: string): string => {
  const [, base, search] = /^([^?]*)\?(.*)$/s.exec(url) ?? []
  const query = new URLSearchParams(search)
  if (query.get("sslrootcert") !== "system") return url

  query.delete("sslrootcert")
  query.set("sslmode", "verify-full")
  return `${base}?${query.toString()}`
}

/** Throws if the driver is not installed. */
export const createPool = (url: Redacted.Redacted): Pg.Pool => {
  let driver: typeof Pg
  try {
    driver = InstalledPackage.load("pg") as typeof Pg
  } catch {
    throw new Error("the driver is not installed; run `npm install pg` where Shoal is installed, then restart the node")
  }
  return new driver.Pool({
    connectionString: toDriverUrl(Redacted.value(url)),
    application_name: "shoal",
    max: 10,
    connectionTimeoutMillis: 5000,
    query_timeout: 15_000,
    keepAlive: true
  })
    .on("error", () => {}) // The pool has already discarded the broken idle connection.
    // The next query reports the error. Attach the listener on connect, because a connection can break right away.
    .on("connect", (client) => client.on("error", () => {}))
}

const toConnection = (query: (text: string, values: ReadonlyArray<unknown>) => Promise<Pg.QueryResult>): Connection => {
  const executeRaw = (text: string, values: ReadonlyArray<unknown>) => attempt(() => query(text, values))
  const execute = (text: string, values: ReadonlyArray<unknown>) =>
    Effect.map(executeRaw(text, values), ({ rows }): ReadonlyArray<object> => rows)
  const executeValues = (text: string, values: ReadonlyArray<unknown>) =>
    Effect.map(execute(text, values), (rows) => rows.map(Object.values))
  return {
    execute,
    executeRaw,
    executeValues,
    executeUnprepared: execute,
    executeValuesUnprepared: executeValues,
    executeStream: (text, values) => Stream.fromIterableEffect(execute(text, values))
  }
}

/** Creates a client that does not connect until it is first used. */
export const make = Effect.fnUntraced(function*(
  url: Redacted.Redacted
): Effect.fn.Return<SqlClient.SqlClient, never, Scope.Scope> {
  let pool: Pg.Pool | undefined
  const configured = new WeakSet<Pg.PoolClient>()
  yield* Effect.addFinalizer(() => Effect.ignore(attempt(async () => pool?.end())))
  const acquirer = Effect.gen(function*() {
    let isBroken = false
    const client = yield* Effect.acquireRelease(
      attempt(async () => (pool ??= createPool(url)).connect()),
      (client) => Effect.sync(() => client.release(isBroken))
    )
    const connection = toConnection((text, values) =>
      client.query(text, [...values]).catch((cause: unknown) => {
        isBroken = true
        throw cause
      })
    )
    if (!configured.has(client)) {
      // The job table stores timestamps without a time zone, so every session must use UTC.
      yield* connection.executeRaw("SET TIME ZONE 'UTC'", [])
      configured.add(client)
    }
    return connection
  })
  return yield* Effect.provideServiceEffect(
    SqlClient.make({ acquirer, compiler, driver: "pg", spanAttributes: [] }),
    Reactivity.Reactivity,
    Reactivity.make
  )
})
