/** Flags and help for `shoal d1`. */
import { Argument, Command, optionalArgument, text, toggle } from "../parser/Cli.ts"
import { functionName } from "./Functions.ts"
import { client, migrationFlags, runClient } from "./Shared.ts"

const load = () => import("../commands/D1.ts")

const database = text({
  flag: "database",
  metavar: "NAME",
  description: "Binding or name of the database",
  default: "the only one"
})

const query = Command.make("query", {
  name: functionName,
  sql: optionalArgument("sql", "The statements to run"),
  file: text({ flag: "file", metavar: "FILE", description: "Read the statements from this file" }),
  database,
  ...client
}, (flags) => runClient(flags, load, (_) => _.query(flags))).pipe(
  Command.withDescription("Run SQL statements in one transaction"),
  Command.withExamples([
    { command: `shoal d1 query shop "SELECT count(*) FROM orders"` },
    { command: "shoal d1 query shop --file schema.sql" }
  ])
)

const importFile = Command.make("import", {
  name: functionName,
  file: Argument.String("file").pipe(
    Argument.withDescription("The output of `shoal d1 export` or `wrangler d1 export`")
  ),
  database,
  overwrite: toggle("overwrite", "Replace a database that has rows"),
  ...migrationFlags,
  ...client
}, (flags) => runClient(flags, load, (_) => _.importFile(flags))).pipe(
  Command.withDescription("Replace a database with an export; the Worker is offline meanwhile")
)

const exportFile = Command.make("export", {
  name: functionName,
  file: Argument.String("file").pipe(Argument.withDescription("SQL file to write, or - for stdout")),
  database,
  ...client
}, (flags) => runClient(flags, load, (_) => _.exportFile(flags))).pipe(
  Command.withDescription("Download a database as SQL; the Worker keeps running")
)

export const d1 = Command.make("d1").pipe(
  Command.withDescription("Query, export or import the D1 databases of a Worker on workerd"),
  Command.withSubcommands([query, exportFile, importFile])
)
