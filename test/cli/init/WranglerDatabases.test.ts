import { afterAll, expect, it } from "@effect/vitest"
import * as KvNames from "../../../src/contract/protocol/KvNames.ts"
import * as Migrations from "../../../src/platform/declaration/Migrations.ts"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const sql = "SELECT 1"
const worker = (d1_databases: ReadonlyArray<object>, files: Projects.Files = {}, config: object = {}): string =>
  projects.write({
    "wrangler.json": { main: "a.js", d1_databases, ...config },
    "a.js": "export default { fetch: () => new Response() }",
    ...files
  })

interface Settings {
  readonly sql: ReadonlyArray<string>
  readonly migrations?: Readonly<Record<string, string>>
}

/** Lists what a deploy would apply, as `BINDING TABLE FILE`. */
const listApplied = (directory: string, { migrations, sql }: Settings): ReadonlyArray<string> =>
  Object.entries(Migrations.read(directory, sql, migrations).plans)
    .flatMap(([binding, plan]) => plan.migrations.map(({ name }) => `${binding} ${plan.table} ${name}`))

it("runs a Worker with D1 as a handler, and says how to fill the database", async () => {
  const database = { binding: "DB", database_name: "shop", database_id: "x", preview_database_id: "DB" }
  const { printed, settings } = await projects.init(worker([database], { "schema.sql": sql }))
  expect(Object.keys(settings)).toEqual(["name", "type", "sql", "routes", "limits"])
  expect(settings.sql).toEqual(["DB"])
  const text = printed.replace(/\s+/g, " ")
  expect(text).toContain("`wrangler d1 export shop --remote --output data.sql` and `shoal sql import NAME data.sql`")
  expect(text).toContain("`shoal sql query NAME --file schema.sql`")
  expect(text).not.toContain(".database_id")
})

it.each<[string, ReadonlyArray<object>, ReadonlyArray<string>, ReadonlyArray<string>, string]>([
  ["the default directory", [{}], ["migrations/1.sql"], ["A d1_migrations 1.sql"], "each deploy applies"],
  ["Drizzle's directory, unless it is named", [{}], ["drizzle/1.sql"], [], `set "migrations"`],
  ["both directories", [{}], ["migrations/1.sql", "drizzle/2.sql"], ["A d1_migrations 1.sql"], "is not applied"],
  [
    "a subdirectory with the binding's name",
    [{}],
    ["migrations/1.sql", "migrations/A/2.sql"],
    ["A d1_migrations 1.sql"],
    "each deploy applies"
  ],
  ["nested files without a pattern", [{}], ["migrations/1/migration.sql"], [], `set "migrations"`],
  [
    "a file that undoes another",
    [{}],
    ["migrations/1.sql", "migrations/1.down.sql"],
    ["A d1_migrations 1.sql"],
    "is skipped"
  ],
  ["a missing directory", [{ migrations_dir: "db" }], ["migrations/1.sql"], [], "does not exist"],
  [
    "a directory and a table",
    [{ migrations_dir: "./db/", migrations_table: "log" }],
    ["db/1.sql", "migrations/2.sql"],
    ["A log 1.sql"],
    "is not applied"
  ],
  [
    "a pattern for nested files",
    [{ migrations_dir: "drizzle", migrations_pattern: "drizzle/*/migration.sql" }],
    ["drizzle/1/migration.sql"],
    ["A d1_migrations 1/migration.sql"],
    "each deploy applies"
  ],
  [
    "a narrower pattern",
    [{ migrations_pattern: "migrations/v*.sql" }],
    ["migrations/v1.sql"],
    ["A d1_migrations v1.sql"],
    "now applies every"
  ],
  [
    "a pattern that leaves a file out",
    [{ migrations_pattern: "migrations/v*.sql" }],
    ["migrations/v1.sql", "migrations/seed.sql"],
    [],
    "no migration is applied"
  ],
  [
    "several databases",
    [{}, { migrations_dir: "logs" }],
    ["migrations/1.sql", "logs/2.sql"],
    ["A d1_migrations 1.sql", "B d1_migrations 2.sql"],
    "--database B"
  ]
])("follows Wrangler for %s", async (_, databases, files, applied, note) => {
  const directory = worker(
    databases.map((each, at) => ({ binding: "AB"[at], ...each })),
    Object.fromEntries(files.map((file) => [file, sql]))
  )
  const { printed, settings } = await projects.init(directory, { runtime: "handler" })
  expect(listApplied(directory, settings)).toEqual(applied)
  expect(printed.replace(/\s+/g, " ")).toContain(note)
})

it("gives each environment its own migrations", async () => {
  const env = {
    plain: { d1_databases: [{ binding: "DB" }] },
    other: { d1_databases: [{ binding: "DB", migrations_dir: "missing" }] },
    none: {}
  }
  const directory = worker(
    [{ binding: "DB", migrations_dir: "db" }],
    { "db/1.sql": sql, "migrations/2.sql": sql },
    { env }
  )
  const { settings } = await projects.init(directory)
  const applied = [{}, ...Object.values<object>(settings.environments)]
    .map((own) => listApplied(directory, { ...settings, ...own }))
  expect(applied).toEqual([["DB d1_migrations 1.sql"], ["DB d1_migrations 2.sql"], [], []])
})

it("keeps one database behind two bindings", async () => {
  const directory = worker([
    { binding: "A", database_name: "shop", database_id: "todo" },
    { binding: "B", database_name: "shop", database_id: "todo" },
    { binding: "C", database_name: "logs", database_id: "todo" }
  ])
  await projects.init(directory)
  expect(KvNames.databasesOf(await projects.bundle(directory)))
    .toEqual([["A", "shop/sql.A"], ["B", "shop/sql.A"], ["C", "shop/sql.C"]])
})

it("adds the databases of a Pages script", async () => {
  const { settings } = await projects.init(
    projects.write({
      "package.json": { scripts: { dev: "wrangler pages dev public --d1 DB --d1=LOGS=logs" } },
      "public/index.html": "",
      "functions/a.js": "export const onRequest = ({ env }) => env.DB.prepare('SELECT 1')"
    }),
    { from: "cloudflare" }
  )
  expect([settings.sql, settings.warnings]).toEqual([["DB", "LOGS"], undefined])
})

it("warns before it moves a Worker away from its volume", async () => {
  const directory = worker([{ binding: "DB" }], { "function.json": { workerd: {} } })
  const { printed } = await projects.init(directory, { force: true })
  expect(printed.replace(/\s+/g, " ")).toContain("cannot read the data in its volume")
})
