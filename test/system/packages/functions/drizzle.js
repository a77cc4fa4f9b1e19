import { eq } from "drizzle-orm"
import { drizzle } from "drizzle-orm/node-postgres"
import { integer, pgTable, text } from "drizzle-orm/pg-core"

const users = pgTable("users", { id: integer("id"), name: text("name") })
const database = drizzle.mock()
export default () => Response.json(database.select().from(users).where(eq(users.id, 7)).toSQL())
