/** A Worker that runs on Miniflare and on Shoal, and reports the result of each call. The calls run in order. */

const raw = (sql, ...values) => (db) => db.prepare(sql).bind(...values).raw()
const rows = (sql, ...values) => async (db) => (await db.prepare(sql).bind(...values).all()).results
const echo = (value) => raw("SELECT ?1, typeof(?1)", value)
const batch = (...texts) => async (db) =>
  (await db.batch(texts.map((sql) => db.prepare(sql)))).map(({ results }) => results)
/** Runs each step whether or not the one before has failed. */
const steps = (...all) => async (db) => {
  const results = []
  for (const step of all) results.push(await settle(typeof step === "string" ? raw(step) : step, db))
  return results
}
const metaOf = ({ meta: { changed_db, changes, last_row_id }, results, success }) => ({
  success,
  results,
  changed_db,
  changes,
  last_row_id
})
const meta = (sql) => async (db) => metaOf(await db.prepare(sql).run())
const exec = (sql) => async (db) => (await db.exec(sql)).count
const pragma = (text) => rows(`PRAGMA ${text}`)

const calls = {
  schema: batch(
    "CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, n CHECK (n >= 0), data BLOB)",
    "CREATE TABLE child (id INTEGER PRIMARY KEY, parent REFERENCES t ON DELETE CASCADE)",
    "CREATE TABLE late (parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)",
    "CREATE TABLE typed (n INTEGER, text TEXT, whatever ANY) STRICT",
    "CREATE TABLE pair (a, b, PRIMARY KEY (a, b)) WITHOUT ROWID",
    "CREATE TABLE loose (value, text TEXT, n INTEGER)",
    "CREATE TABLE log (text)",
    "CREATE INDEX by_n ON t (n)"
  ),

  "meta of an insert": meta("INSERT INTO t (name, n) VALUES ('a', 1), ('b', 2), ('c', 3)"),
  "meta of a select": meta("SELECT name FROM t"),
  "meta of an update": meta("UPDATE t SET n = n + 1 WHERE id < 3"),
  "meta of an idle update": meta("UPDATE t SET n = 0 WHERE 0"),
  "meta of an ignored insert": meta("INSERT OR IGNORE INTO t (name) VALUES ('a')"),
  "meta of a new table": meta("CREATE TABLE extra (a)"),
  "meta of an existing table": meta("CREATE TABLE IF NOT EXISTS extra (a)"),
  "meta of a pragma": meta("PRAGMA table_info(log)"),
  "meta of a cascade": steps("INSERT INTO child VALUES (7, 3)", meta("DELETE FROM t WHERE id = 3")),
  "meta of a batch": async (db) =>
    (await db.batch(["INSERT INTO log VALUES (1), (2)", "SELECT 1", "DELETE FROM log"].map((sql) => db.prepare(sql))))
      .map(metaOf),
  "meta fields": async (db) => Object.keys((await db.prepare("SELECT 1").all()).meta).sort(),
  size: async (db) => {
    const sizeAfter = async (sql) => (await db.prepare(sql).run()).meta.size_after
    const before = await sizeAfter("SELECT 1")
    return await sizeAfter("CREATE TABLE sized (a)") - before
  },
  "rows read": async (db) => (await db.prepare("SELECT sum(id) FROM t").all()).meta.rows_read,
  returning: steps(
    meta("INSERT INTO t (name) VALUES ('r') RETURNING id, name"),
    (db) => db.prepare("DELETE FROM t WHERE name = 'r' RETURNING name").first("name")
  ),
  upsert: rows("INSERT INTO t (name, n) VALUES ('a', 9) ON CONFLICT (name) DO UPDATE SET n = excluded.n RETURNING n"),

  first: (db) => db.prepare("SELECT name, n FROM t ORDER BY id").first(),
  "first column": (db) => db.prepare("SELECT name FROM t ORDER BY id").first("name"),
  "first null column": (db) => db.prepare("SELECT NULL AS a").first("a"),
  "first of nothing": steps((db) => db.prepare("SELECT 1 WHERE 0").first(), (db) => db.prepare("SELECT 1 WHERE 0").first("x")),
  "first missing column": (db) => db.prepare("SELECT 1").first("x"),
  "first of a write": steps((db) => db.prepare("INSERT INTO log VALUES (1), (2) RETURNING text").first(), "SELECT * FROM log"),
  "raw names": (db) => db.prepare("SELECT id, name FROM t").raw({ columnNames: true }),
  "raw names of nothing": (db) => db.prepare("SELECT id FROM t WHERE 0").raw({ columnNames: true }),
  "raw names of a write": (db) => db.prepare("DELETE FROM log").raw({ columnNames: true }),
  "second bind": async (db) => {
    const first = db.prepare("SELECT ?").bind(1)
    return [await first.bind(2).raw(), await first.raw(), await first.raw()]
  },
  "duplicate columns": steps(rows("SELECT 1 AS a, 2 AS a"), (db) => db.prepare("SELECT 1 a, 2 a").raw({ columnNames: true })),
  "__proto__ column": async (db) => Object.entries(await db.prepare("SELECT 1 AS __proto__, 2 AS constructor").first()),
  "unnamed columns": rows("SELECT 1 + 1, count(*), t.id FROM t"),

  integer: echo(1),
  real: echo(1.5),
  "number stored": steps(
    raw("INSERT INTO loose VALUES (?1, ?1, ?1)", 5),
    "SELECT *, typeof(value), typeof(n) FROM loose",
    raw("SELECT ?1 / 2, ?1 || '', json_array(?1)", 5)
  ),
  "limit parameter": raw("SELECT id FROM t ORDER BY id LIMIT ? OFFSET ?", 1, 1),
  "extreme numbers": raw("SELECT ?, ?, ?, ?", Number.MAX_SAFE_INTEGER, 1e300, 5e-324, -0),
  "not a number": raw("SELECT ?, ?", NaN, Infinity),
  "infinite result": raw("SELECT 1e999, 1 / 0"),
  "large integer": raw("SELECT 9007199254740993"),
  "large integer as text": raw("SELECT CAST(9007199254740993 AS TEXT)"),
  boolean: steps(echo(true), echo(false)),
  null: echo(null),
  text: steps(echo(""), echo("é😀'\"\\\n"), echo("\uFEFFa"), echo("5")),
  NUL: raw("SELECT ?1, length(CAST(?1 AS BLOB)), char(97, 0, 98)", "a\0b"),
  "lone surrogate": raw("SELECT ?1, hex(?1)", "a\ud800"),
  "invalid UTF-8": raw("SELECT CAST(x'61ff' AS TEXT)"),
  "Unicode names": rows(`SELECT upper('é') AS "名前", 'É' LIKE 'é' AS é`),
  buffer: echo(Uint8Array.of(0, 255).buffer),
  bytes: echo(Uint8Array.of(1, 2, 3).subarray(1)),
  "wide view": echo(Uint16Array.of(1, 258)),
  "data view": echo(new DataView(Uint8Array.of(1, 2).buffer)),
  "byte array": echo([1, 2]),
  "empty blob": steps(echo(new ArrayBuffer(0)), echo([]), "SELECT x'', zeroblob(2)"),
  undefined: echo(undefined),
  bigint: echo(1n),
  object: echo({ a: 1 }),
  "other array": echo(["a"]),
  "large value": raw("SELECT length(?)", "a".repeat(1_500_000)),
  "larger value": raw("SELECT length(zeroblob(3000000) || 'a')"),
  "huge value": raw("SELECT length(randomblob(5000000))"),

  "numbered parameters": raw("SELECT ?2, ?1, ?2", "a", "b"),
  "mixed parameters": raw("SELECT ?2, ?", "a", "b", "c"),
  "named parameters": raw("SELECT :a, @b, $c, :a", 1, 2, 3),
  "named and other parameters": raw("SELECT ?, :a, @a, ?2, ?, ?6, :a, $b", 1, 2, 3, 4, 5, 6, 7),
  "too few parameters": raw("SELECT ?, ?", 1),
  "no parameters": raw("SELECT ?"),
  "too few numbered parameters": raw("SELECT ?2", 1),
  "too few named parameters": raw("SELECT :a, :b", 1),
  "too many parameters": raw("SELECT ?", 1, 2),
  "unwanted parameters": raw("SELECT 1", 1),
  "write with too few parameters": steps(raw("UPDATE t SET n = ?"), "SELECT n FROM t"),
  "quoted question marks": raw(`SELECT '?', ? AS "?", 1 AS [:a], 2 AS a$b /* ? */ -- ?`, 1),
  "many parameters": raw(`SELECT 1 IN (${Array(101).fill("?")})`, ...Array(101).fill(1)),

  empty: raw(""),
  "only a comment": raw("-- nothing"),
  "only a semicolon": raw(";"),
  "trailing semicolon": raw("SELECT 1; "),
  "trailing comment": steps("SELECT 1; -- done", "/* a; */ SELECT ';' -- b"),
  "several statements": steps(meta("INSERT INTO log VALUES (1); INSERT INTO log VALUES (2); SELECT * FROM log")),
  "several statements with a failure": steps("DELETE FROM log; SELECT * FROM missing", "SELECT count(*) FROM log"),
  "parameter in the last statement": raw("DELETE FROM log; SELECT ?", 1),
  "parameter in an earlier statement": steps(raw("INSERT INTO log VALUES (?); SELECT ?", 1), "SELECT * FROM log"),
  "syntax error": raw("SELEC 1"),
  incomplete: raw("SELECT ("),
  "open string": raw("SELECT 'a"),
  "missing table": raw("SELECT * FROM missing"),
  "missing column": raw("SELECT missing FROM t"),
  "missing function": raw("SELECT missing()"),
  "double-quoted string": raw(`SELECT "missing"`),
  overflow: raw("SELECT abs(-9223372036854775807 - 1)"),

  exec: exec("INSERT INTO log VALUES (1);\nINSERT INTO log VALUES (2)"),
  "exec of one line": exec("DELETE FROM log; DELETE FROM log;"),
  "exec of a long statement": exec("DELETE\nFROM log"),
  "exec with a failure": steps(exec("INSERT INTO log VALUES (1);\nSELECT * FROM missing"), "SELECT * FROM log"),
  "empty exec": exec(""),

  batch: batch("INSERT INTO log VALUES ('a')", "SELECT * FROM log", "DELETE FROM log RETURNING text"),
  "failed batch": steps(batch("INSERT INTO log VALUES ('a')", "INSERT INTO t (name) VALUES ('a')"), "SELECT * FROM log"),
  "empty batch": batch(),
  "OR FAIL": steps("INSERT OR FAIL INTO t (name) VALUES ('x'), ('a')", "SELECT name FROM t"),
  "OR ROLLBACK": steps(batch("INSERT INTO log VALUES (1)", "INSERT OR ROLLBACK INTO t (name) VALUES ('a')"), "SELECT * FROM log"),

  unique: raw("INSERT INTO t (name) VALUES (?)", "a"),
  "primary key": raw("INSERT INTO t (id, name) VALUES (1, 'z')"),
  "composite key": raw("INSERT INTO pair VALUES (1, 1), (1, 1)"),
  rowid: raw("INSERT INTO log (rowid) VALUES (5), (5)"),
  "not null": raw("INSERT INTO t (name) VALUES (NULL)"),
  check: raw("INSERT INTO t (name, n) VALUES ('z', -1)"),
  strict: raw("INSERT INTO typed (n) VALUES ('a')"),
  mismatch: raw("INSERT INTO t (id, name) VALUES ('a', 'z')"),
  "foreign key": raw("INSERT INTO child VALUES (1, 99)"),
  "deferred key": batch("INSERT INTO late VALUES (50)", "INSERT INTO t (id, name) VALUES (50, 'late')"),
  "keys deferred by a pragma": steps(
    batch("PRAGMA defer_foreign_keys = ON", "INSERT INTO child VALUES (1, 51)", "INSERT INTO t (id, name) VALUES (51, 'p')"),
    "INSERT INTO child VALUES (2, 99)"
  ),
  "keys turned off": steps("PRAGMA foreign_keys = OFF", "INSERT INTO child VALUES (2, 99)", pragma("foreign_keys")),

  trigger: steps(
    "CREATE TRIGGER audit AFTER UPDATE ON t BEGIN INSERT INTO log VALUES (new.name); SELECT CASE WHEN new.n > 99 THEN RAISE(ABORT, 'too much') END; END",
    async (db) => (await db.prepare("UPDATE t SET n = 5 WHERE id = 1").run()).meta.changes,
    "UPDATE t SET n = 100",
    "SELECT * FROM log"
  ),
  view: steps("CREATE VIEW names AS SELECT name FROM t", "SELECT * FROM names ORDER BY 1", "DELETE FROM names"),
  FTS5: steps(
    "CREATE VIRTUAL TABLE docs USING fts5(body, tokenize = 'porter')",
    "INSERT INTO docs VALUES ('running fish'), ('still water')",
    raw("SELECT highlight(docs, 0, '[', ']') FROM docs WHERE docs MATCH ? ORDER BY rank", "run"),
    raw("SELECT * FROM docs(?)", "\"")
  ),
  "R-tree": steps("CREATE VIRTUAL TABLE boxes USING rtree(id, low, high)"),
  JSON: steps(
    raw("SELECT ?1 ->> '$.a', json_set(?1, '$.b', 'x'), json(jsonb(?1))", `{"a":[1]}`),
    raw("SELECT value FROM json_each(?)", `[1,"a",null]`),
    "SELECT json('{')"
  ),
  functions: raw("SELECT sqrt(4), date(0, 'unixepoch'), concat_ws('-', 1, 2), iif(1, 2, 3), format('%05d', 7), unhex('61')"),
  window: raw("WITH RECURSIVE n(i) AS (VALUES (1) UNION SELECT i + 1 FROM n WHERE i < 3) SELECT sum(i) OVER (ORDER BY i) FROM n"),
  version: async (db) => typeof await db.prepare("SELECT sqlite_version() AS v").first("v"),
  "changed table": steps(
    "SELECT * FROM extra",
    "ALTER TABLE extra ADD b DEFAULT 2",
    "INSERT INTO extra (a) VALUES (1)",
    rows("SELECT * FROM extra"),
    "ALTER TABLE extra RENAME COLUMN a TO c",
    "ALTER TABLE extra DROP COLUMN b",
    rows("SELECT * FROM extra"),
    "DROP TABLE extra"
  ),
  "query plan": async (db) => (await db.prepare("EXPLAIN QUERY PLAN SELECT * FROM t WHERE n = ?").bind(1).first()).detail,
  analyze: steps("ANALYZE t", "REINDEX t"),
  "delete with a limit": raw("DELETE FROM log LIMIT 1"),
  "schema write": raw("DELETE FROM sqlite_master"),

  "schema pragmas": steps(
    ...["table_info(child)", "table_xinfo(log)", "table_list(log)", "foreign_key_list(child)"].map(pragma),
    ...["index_list(t)", "index_info(by_n)", "index_xinfo(by_n)"].map(pragma),
    raw("SELECT name FROM pragma_table_info(?)", "child")
  ),
  "checking pragmas": steps(...["quick_check", "foreign_key_check", "optimize"].map(pragma)),
  "pragma in its batch": batch("PRAGMA case_sensitive_like = ON", "SELECT 'a' LIKE 'A'"),
  "pragma after its batch": steps("SELECT 'a' LIKE 'A'", "PRAGMA case_sensitive_like = OFF"),
  "reversed selects": batch("PRAGMA reverse_unordered_selects = ON", "SELECT id FROM t NOT INDEXED", "PRAGMA reverse_unordered_selects = OFF"),
  "further pragmas": steps(pragma("user_version"), pragma("integrity_check"), pragma("journal_mode")),
  "refused pragma": pragma("writable_schema = ON"),

  BEGIN: raw("BEGIN"),
  SAVEPOINT: raw("SAVEPOINT a"),
  ATTACH: raw("ATTACH ':memory:' AS other"),
  VACUUM: raw("VACUUM"),
  "temporary table": raw("CREATE TEMP TABLE scratch (a)"),
  extension: raw("SELECT load_extension('missing')"),

  session: async (db) => {
    const session = db.withSession("first-primary")
    const before = session.getBookmark()
    await session.batch([session.prepare("DELETE FROM log"), session.prepare("INSERT INTO log VALUES (?)").bind("s")])
    return [before, await session.prepare("SELECT * FROM log").raw(), await db.withSession().prepare("SELECT 1").raw()]
  },
  dump: (db) => db.dump().then(() => "dumped", () => "rejected"),
  bookmark: async (db) => {
    const session = db.withSession()
    await session.prepare("SELECT 1").run()
    return session.getBookmark() === null
  },
  "rebuilt table": steps(
    batch(
      "CREATE TABLE up (id INTEGER PRIMARY KEY)",
      "CREATE TABLE down (up REFERENCES up ON DELETE CASCADE)",
      "INSERT INTO up VALUES (1)",
      "INSERT INTO down VALUES (1)"
    ),
    batch(
      "PRAGMA foreign_keys=OFF",
      "CREATE TABLE new_up (id INTEGER PRIMARY KEY)",
      "INSERT INTO new_up SELECT * FROM up",
      "DROP TABLE up",
      "ALTER TABLE new_up RENAME TO up"
    ),
    "SELECT * FROM down"
  ),
  "broken deferred key": steps("INSERT INTO late VALUES (99)", "SELECT * FROM late")
}

const settle = async (call, db) => {
  try {
    return await call(db) ?? null
  } catch ({ cause, message }) {
    // The cause normally repeats the message.
    return message === `D1_ERROR: ${cause?.message}` ? { error: message } : { error: message, cause: cause?.message ?? null }
  }
}

export default {
  async fetch(_, env) {
    const results = {}
    for (const [name, call] of Object.entries(calls)) results[name] = await settle(call, env.DB)
    return Response.json(results)
  }
}
