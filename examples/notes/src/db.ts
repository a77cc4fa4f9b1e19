import { drizzle } from "drizzle-orm/d1"
import { Sql } from "shoal/sql"
import * as schema from "./schema.ts"

export const db = drizzle(Sql.open("DB"), { schema })
