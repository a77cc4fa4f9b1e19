import pg from "pg"

export default async (_request, env) => {
  const client = new pg.Client({ connectionString: env.DATABASE })
  const error = await client.connect().then(() => undefined, (cause) => cause)
  return Response.json([error?.code, pg.escapeIdentifier("a\"b")])
}
