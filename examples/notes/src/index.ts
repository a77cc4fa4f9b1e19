import { zValidator } from "@hono/zod-validator"
import { betterAuth } from "better-auth"
import { drizzleAdapter } from "better-auth/adapters/drizzle"
import { and, desc, eq, lt, sql } from "drizzle-orm"
import { Hono } from "hono"
import { streamSSE } from "hono/streaming"
import { z } from "zod"
import type { Env } from "../shoal-env.d.ts"
import { db } from "./db.ts"
import page from "./page.html"
import { notes } from "./schema.ts"

export { Reminder } from "./reminder.ts"

const auth = betterAuth({ database: drizzleAdapter(db, { provider: "sqlite" }), emailAndPassword: { enabled: true } })
const app = new Hono<{ Bindings: Env; Variables: { userId: string } }>()

const search = zValidator("query", z.object({ q: z.string().max(200).default("") }))
const noteId = zValidator("param", z.object({ id: z.uuid().toLowerCase() }))
const noteBody = zValidator(
  "json",
  z.object({ text: z.string().trim().min(1).max(10_000), isTrashed: z.boolean().optional() })
)
const reminderBody = zValidator("json", z.object({ at: z.iso.datetime().transform(Date.parse) }))

// A search ignores case and most accents, which SQLite does not do by itself.
const fold = (text: string) => text.normalize("NFKD").replace(/[\u0300-\u036f]/g, "").toUpperCase()

app.get("/", (c) => c.html(page))
app.all("/api/auth/*", (c) => auth.handler(c.req.raw))

app.use("/api/*", async (c, next) => {
  const session = await auth.api.getSession({ headers: c.req.raw.headers })
  // A tab names its user, because someone else may have signed in since it loaded.
  const expected = c.req.header("x-user") ?? session?.user.id
  if (session === null || session.user.id !== expected) return c.text("Sign in first", 401)
  c.set("userId", session.user.id)
  return next()
})

// Lists the user's newest notes, or those that contain every word of `q`.
app.get("/api/notes", search, async (c) => {
  const words = fold(c.req.valid("query").q).match(/\S+/g) ?? []
  const where = and(eq(notes.userId, c.var.userId), ...words.map((word) => sql`instr(${notes.searchText}, ${word})`))
  return c.json(await db.select().from(notes).where(where).orderBy(desc(notes.number)).limit(100))
})

// The page chooses a note's ID, so it can safely repeat a request that got no answer.
app.put("/api/notes/:id", noteId, noteBody, async (c) => {
  const { isTrashed, text } = c.req.valid("json")
  const set = { text, searchText: fold(text), trashedAt: isTrashed ? new Date() : null }
  const [note] = await db.insert(notes).values({ ...set, id: c.req.valid("param").id, userId: c.var.userId })
    .onConflictDoUpdate({ target: notes.id, set, setWhere: eq(notes.userId, c.var.userId) }).returning()
  if (note === undefined) return c.notFound()

  await c.env.CHANGES.increment(note.userId)
  return c.json(note)
})

app.post("/api/notes/:id/reminders", noteId, reminderBody, async (c) => {
  const params = { ...c.req.valid("param"), ...c.req.valid("json") }
  if (await db.$count(notes, and(eq(notes.id, params.id), eq(notes.userId, c.var.userId))) === 0) return c.notFound()

  // Unlike `create`, this accepts an ID that exists already.
  await c.env.REMINDERS.createBatch([{ id: `${params.id}-${params.at}`, params }])
  return c.body(null, 204)
})

// Tells the page to load its list again whenever the user's notes change, on any node.
app.get("/api/changes", (c) =>
  streamSSE(c, async (stream) => {
    for await (const count of c.env.CHANGES.watch(c.var.userId)) {
      if (await auth.api.getSession({ headers: c.req.raw.headers }) === null) return
      await stream.writeSSE({ data: count ?? "0" })
    }
  }))

export default app

// Empties the trash of notes that have been there for 30 days.
export const scheduled = () => db.delete(notes).where(lt(notes.trashedAt, new Date(Date.now() - 30 * 86_400_000)))
