// The requests of sql.js, with prepared statements.
import pg from "pg"
import { serve } from "./serve.js"

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, max: 32 })
await pool.query(`CREATE TABLE users (id int PRIMARY KEY, email text UNIQUE, name text);
  INSERT INTO users SELECT i, 'user' || i || '@example.com', md5(i::text) FROM generate_series(0, 9999) i; ANALYZE users;
  CREATE TABLE events (id serial PRIMARY KEY, "user" int, body text); CREATE INDEX ON events ("user")`)
const read = { name: "read", text: "SELECT * FROM users WHERE email = $1" }
const insert = { name: "insert", text: `INSERT INTO events ("user", body) VALUES ($1, $2)` }

const any = () => Math.floor(Math.random() * 10_000)
const operations = {
  read: () => pool.query(read, [`user${any()}@example.com`]),
  insert: () => pool.query(insert, [any(), crypto.randomUUID().repeat(3)])
}

serve(async ({ operation, repeat }) => {
  for (let i = 0; i < repeat; i++) await operations[operation]()
  return repeat
})
