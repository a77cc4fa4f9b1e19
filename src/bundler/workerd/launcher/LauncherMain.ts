/** Runs on the node, in a Worker's sandbox, and exits before workerd starts. It is deployed with the Worker.
 *
 * The first argument is `owner` if the script holds the lock on the data. The commands of `shoal d1` read UTF-8 text from
 * stdin, and print JSON or an export. */
import * as Fs from "node:fs"
import process from "node:process"
import { text } from "node:stream/consumers"
import { pipeline } from "node:stream/promises"
import { endOfSql, planFile } from "../../../contract/protocol/WorkerdLink.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as Script from "../../../sdk/sql/Script.ts"
import type * as Config from "../Config.ts"
import * as Databases from "./Databases.ts"
import * as Export from "./Export.ts"
import * as Import from "./Import.ts"
import * as Staging from "./Staging.ts"
import * as Start from "./Start.ts"

const [role, command, given, flags = "{}"] = process.argv.slice(2)
const wanted = given || undefined
const options: Config.CommandOptions = JSON.parse(flags)
const plan: Config.Plan = JSON.parse(Fs.readFileSync(planFile, "utf8"))

const findDatabase = (): Config.Database => {
  const { databases } = plan
  const found = databases.find(({ binding }) => binding === wanted) ?? databases.find(({ name }) => name === wanted) ??
    (wanted === undefined && databases.length === 1 ? databases[0] : undefined)
  if (found !== undefined) return found
  const names = databases.map(({ binding }) => binding).join(", ")
  throw new Error(databases.length === 0 ? "the Worker has no D1 database" : `pass --database with one of ${names}`)
}

const readInput = (): AsyncIterable<string> => Script.requireEnd(process.stdin.setEncoding("utf8"), endOfSql)

const query = async ({ binding }: Config.Database): Promise<unknown> => {
  const statements = Script.split(await text(readInput()))
  if (statements.length === 0) throw new Error("the SQL has no statements")
  if (Script.rebuildsTable(statements)) {
    throw new Error(
      "a query cannot turn foreign keys off, so replacing a table could delete the rows that refer to it. " +
        "Deploy the SQL as a migration, or remove its PRAGMA"
    )
  }

  const groups = options.sumsChanges === true ? Script.group(statements) : statements.map((each) => [each])
  const batch = { binding, statements: groups.map(Script.join) }
  const results = await (role === "owner"
    ? Databases.open(plan, Databases.directory, (run) => run(batch))
    : Databases.connect()(batch))
  const unchanged = { results: [], meta: { changes: 0 } }
  return groups.flatMap((group, at) => group.map((_, index) => index === 0 ? results[at] : unchanged))
}

const dump = async (database: Config.Database): Promise<void> => {
  const scratch = Fs.mkdtempSync(".export-")
  const { live, staged } = await Staging.locate(plan, database, scratch)
  await pipeline(Export.run(Fs.existsSync(live) ? live : staged), process.stdout, { end: false })
  Fs.rmSync(scratch, { recursive: true })
}

const replace = (database: Config.Database): Promise<unknown> => {
  if (role !== "owner") throw new Error("the Worker or another command is still using the database; try again")
  return Import.run(plan, database, { ...options, script: readInput() })
}

try {
  if (command === "start") await Start.prepare(plan, process.env)
  else if (command === "export") await dump(findDatabase())
  else console.log(JSON.stringify(await (command === "import" ? replace : query)(findDatabase())))
} catch (cause) {
  process.stderr.write(`${SystemError.messageOf(cause)}\n`, () => process.exit(1))
}
