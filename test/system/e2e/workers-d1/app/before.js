/** The schema of the first deploy. */
import { integer, sqliteTable, text } from "drizzle-orm/sqlite-core"

export const authors = sqliteTable("authors", { id: integer().primaryKey(), name: text() })
export const posts = sqliteTable("posts", {
  id: integer().primaryKey(),
  author: integer().references(() => authors.id, { onDelete: "cascade" }),
  title: text()
})
