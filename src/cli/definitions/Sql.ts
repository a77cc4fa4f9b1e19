/** Flags and help for `shoal sql`, and for `shoal d1`, its name for Wrangler's users. */
import { Argument, Command, optionalArgument, text, toggle } from "../parser/Cli.ts"
import { client, migrationFlags, runClient } from "./Shared.ts"

const load = () => import("../commands/Sql.ts")

const name = Argument.String("name").pipe(
  Argument.withDescription("A function, or a database such as shop/sql.DB or sql.orders")
)

const file = (description: string) => Argument.String("file").pipe(Argument.withDescription(description))

const database = text({
  flag: "database",
  metavar: "NAME",
  description: "Binding of the function's database",
  default: "the only one"
})

const query = Command.make("query", {
  name,
  sql: optionalArgument("sql", "The statements to run"),
  file: text({ flag: "file", metavar: "FILE", description: "Read the statements from this file" }),
  database,
  ...client
}, (flags) => runClient(flags, load, (_) => _.query(flags))).pipe(
  Command.withDescription("Run SQL statements in one transaction"),
  Command.withExamples([
    { command: `shoal sql query shop "SELECT count(*) FROM orders"` },
    { command: "shoal sql query shop --file schema.sql" }
  ])
)

const importFile = Command.make("import", {
  name,
  file: file("A SQLite file, or a dump such as that of `wrangler d1 export`"),
  database,
  overwrite: toggle("overwrite", "Replace a database that has rows"),
  ...migrationFlags,
  ...client
}, (flags) => runClient(flags, load, (_) => _.importFile(flags))).pipe(
  Command.withDescription("Replace a database with a file")
)

const exportFile = Command.make("export", {
  name,
  file: file("A .db or .sqlite file for the database itself, or any other file or - for a dump"),
  database,
  previous: toggle("previous", "Export the copy from before the last migration or import"),
  ...client
}, (flags) => runClient(flags, load, (_) => _.exportFile(flags))).pipe(
  Command.withDescription("Download a database while it keeps serving")
)

const migrate = Command.make(
  "migrate",
  { name, database, ...migrationFlags, ...client },
  (flags) => runClient(flags, load, (_) => _.migrate(flags))
).pipe(
  Command.withDescription("Apply the live code's migrations to a restored database")
)

export const sql = Command.make("sql").pipe(
  Command.withDescription("Query, export or import a SQL database"),
  Command.withAlias("d1"),
  Command.withSubcommands([query, exportFile, importFile, migrate])
)
