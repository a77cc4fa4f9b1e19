/** Runs the launcher's statements in one transaction. It listens only on a Unix socket in the volume. */

interface Database {
  prepare(sql: string): object
  batch(statements: ReadonlyArray<object>): Promise<ReadonlyArray<Result>>
}

export interface Batch {
  readonly binding: string
  readonly statements: ReadonlyArray<string>
}

export interface Result {
  readonly results: ReadonlyArray<Readonly<Record<string, unknown>>>
  readonly meta: { readonly changes: number }
}

export const fetch = async (request: Request, env: Readonly<Record<string, Database>>): Promise<Response> => {
  const { binding, statements }: Batch = JSON.parse(await request.text())
  const database = env[binding]
  if (database === undefined) return new Response(`the running version has no binding ${binding}`, { status: 404 })
  return database.batch(statements.map((sql) => database.prepare(sql))).then(
    (results) => Response.json(results),
    (error: Error) => new Response(error.message.replace(/^D1_ERROR: /, ""), { status: 400 })
  )
}
