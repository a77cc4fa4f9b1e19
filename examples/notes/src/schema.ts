// After a change, run `npm run generate` to write its migration.
import { index, integer, sqliteTable, text } from "drizzle-orm/sqlite-core"

const time = () => integer({ mode: "timestamp_ms" })
const userId = () => text().notNull().references(() => user.id, { onDelete: "cascade" })
const record = () => ({ id: text().primaryKey(), createdAt: time().notNull(), updatedAt: time().notNull() })

export const notes = sqliteTable("notes", {
  number: integer().primaryKey({ autoIncrement: true }),
  id: text().notNull().unique(),
  userId: userId(),
  text: text().notNull(),
  searchText: text().notNull(),
  trashedAt: time()
}, (table) => [index("notes_user").on(table.userId)])

// The other tables are better-auth's.
export const user = sqliteTable("user", {
  ...record(),
  name: text().notNull(),
  email: text().notNull().unique(),
  emailVerified: integer({ mode: "boolean" }).notNull(),
  image: text()
})

export const session = sqliteTable("session", {
  ...record(),
  userId: userId(),
  token: text().notNull().unique(),
  expiresAt: time().notNull(),
  ipAddress: text(),
  userAgent: text()
})

export const account = sqliteTable("account", {
  ...record(),
  userId: userId(),
  accountId: text().notNull(),
  providerId: text().notNull(),
  password: text(),
  accessToken: text(),
  accessTokenExpiresAt: time(),
  refreshToken: text(),
  refreshTokenExpiresAt: time(),
  idToken: text(),
  scope: text()
}, (table) => [index("account_user").on(table.userId)])

export const verification = sqliteTable("verification", {
  ...record(),
  identifier: text().notNull(),
  value: text().notNull(),
  expiresAt: time().notNull()
})
