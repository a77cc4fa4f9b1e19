/** Uses Drizzle, Kysely and better-auth through their D1 drivers. */
import { betterAuth } from "better-auth"
import { getMigrations } from "better-auth/db/migration"
import { eq } from "drizzle-orm"
import { drizzle } from "drizzle-orm/d1"
import { Kysely } from "kysely"
import { D1Dialect } from "kysely-d1"
import * as schema from "./schema.js"

const { authors, posts } = schema

const authOptions = ({ AUTH }) => ({
  database: AUTH,
  baseURL: "http://libraries.test",
  secret: "only-for-this-test-0123456789-abcdefghij",
  emailAndPassword: { enabled: true },
  telemetry: { enabled: false }
})

export const release = async (env) => (await getMigrations(authOptions(env))).runMigrations()

const useDrizzle = async ({ DB }) => {
  const db = drizzle(DB, { schema })
  const post = { id: 2, author: 2, title: "new", isDraft: true, tags: ["a"], cover: Buffer.of(0, 255) }
  const [inserted] = await db.batch([
    db.insert(authors).values({ id: 2, name: "Bo" }).returning(),
    db.insert(posts).values(post)
  ])
  const failure = await db.batch([db.delete(posts), db.insert(authors).values({ name: "Bo" })]).catch(String)
  const joined = await db.select().from(posts).innerJoin(authors, eq(posts.author, authors.id)).where(eq(posts.id, 2))
  const nested = await db.query.authors.findMany({ with: { posts: { columns: { title: true } } } })
  await db.delete(authors).where(eq(authors.id, 2))
  return { inserted, failure, joined, nested, left: await db.$count(posts) }
}

const useKysely = async ({ DB }) => {
  const db = new Kysely({ dialect: new D1Dialect({ database: DB }) })
  await db.schema.createTable("tags").addColumn("id", "integer", (column) => column.primaryKey().autoIncrement())
    .addColumn("name", "text", (column) => column.notNull()).execute()
  const { insertId } = await db.insertInto("tags").values([{ name: "a" }, { name: "b" }]).executeTakeFirst()
  const { numUpdatedRows } = await db.updateTable("tags").set({ name: "c" }).where("id", "=", 1).executeTakeFirst()
  const tables = await db.introspection.getTables()
  return {
    counts: [insertId, numUpdatedRows].map(Number),
    rows: await db.selectFrom("tags").selectAll().execute(),
    tables: tables.map(({ name }) => name),
    columns: tables.at(-1).columns.map(({ isAutoIncrementing, isNullable, name }) => [name, isAutoIncrementing, isNullable])
  }
}

const useAuth = async (env) => {
  const { api } = betterAuth(authOptions(env))
  const body = { name: "Al", email: "al@libraries.test", password: "a long password" }
  const statusOf = (call) => call.then(() => "OK", ({ status }) => status)
  await api.signUpEmail({ body })
  const again = await statusOf(api.signUpEmail({ body }))
  const wrong = await statusOf(api.signInEmail({ body: { ...body, password: "another password" } }))

  const signedIn = await api.signInEmail({ body, returnHeaders: true })
  const headers = new Headers({ cookie: signedIn.headers.getSetCookie()[0].split(";")[0] })
  const { user } = await api.getSession({ headers })
  await api.signOut({ headers })
  return { again, wrong, user: [user.email, user.emailVerified], afterward: await api.getSession({ headers }) }
}

const uses = { drizzle: useDrizzle, kysely: useKysely, auth: useAuth }

export default {
  fetch: (request, env) =>
    uses[new URL(request.url).pathname.slice(1)](env).then((result) => Response.json(result), ({ stack }) => Response.json({ stack }))
}
