import pg from "pg"
import { serve } from "./shared.js"

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, min: 1, max: 2 })
pool.on("error", (error) => console.error("an idle connection failed", error))
await pool.query("select 1")

export default serve(
  async (id) => (await pool.query("select 'item ' || $1::int as item", [id])).rows[0].item,
  (id) => pool.query("insert into orders (id) values ($1)", [id])
)
