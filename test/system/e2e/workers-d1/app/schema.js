/** The schema of the second deploy, for which drizzle-kit replaces the table of authors. */
import { relations } from "drizzle-orm"
import { blob, integer, sqliteTable, text } from "drizzle-orm/sqlite-core"

export const authors = sqliteTable("authors", { id: integer().primaryKey(), name: text().notNull().unique() })
export const posts = sqliteTable("posts", {
  id: integer().primaryKey(),
  author: integer().references(() => authors.id, { onDelete: "cascade" }),
  title: text(),
  isDraft: integer({ mode: "boolean" }),
  tags: text({ mode: "json" }),
  cover: blob({ mode: "buffer" })
})
export const ofAuthors = relations(authors, ({ many }) => ({ posts: many(posts) }))
export const ofPosts = relations(posts, ({ one }) => ({
  by: one(authors, { fields: [posts.author], references: [authors.id] })
}))
