/** Replaces a D1 database with an export. The new database is built and migrated beside the old one, which a failure
 * leaves unchanged. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as SystemError from "../../../../os/SystemError.ts"
import { dataPath } from "../../../functions/protocol/WorkerdLink.ts"
import type * as Config from "../Config.ts"
import * as Databases from "./Databases.ts"
import * as History from "./History.ts"
import * as Sql from "./Sql.ts"

const staging = `${dataPath}/import`

/** Deletes the files of an interrupted import. */
export const cleanUp = (): void => Fs.rmSync(staging, { recursive: true, force: true })

/** An export lists its tables in any order, so foreign keys are checked at the end. */
const openFile = (file: string) =>
  new (process.getBuiltinModule("node:sqlite").DatabaseSync)(file, {
    enableForeignKeyConstraints: false,
    enableDoubleQuotedStringLiterals: true
  })

/** Moves the write-ahead log into the database, which makes it one file. */
const checkpoint = (file: string): void => {
  const database = openFile(file)
  database.exec("PRAGMA wal_checkpoint(TRUNCATE)")
  database.close()
}

/** A transaction of workerd's would hold the whole export in memory. */
const load = async (file: string, script: AsyncIterable<string>): Promise<number> => {
  const database = openFile(file)
  let count = 0
  try {
    database.exec("PRAGMA journal_mode = DELETE; BEGIN")
    for await (const statements of Sql.stream(script)) {
      for (const statement of statements) {
        count++
        try {
          database.exec(statement)
        } catch (cause) {
          throw new Error(`statement ${count} failed: ${SystemError.messageOf(cause)}`, { cause })
        }
      }
    }
    if (database.prepare("SELECT 1 FROM sqlite_schema WHERE name NOT GLOB '_cf_*'").get() === undefined) {
      throw new Error("the file creates no tables")
    }
    const orphan = database.prepare("PRAGMA foreign_key_check").get()
    if (orphan !== undefined) {
      throw new Error(`a row of ${String(orphan["table"])} refers to a missing row of ${String(orphan["parent"])}`)
    }
    database.exec("COMMIT")
    return count
  } finally {
    database.close()
  }
}

/** The caller must hold the lock. */
export const run = async (plan: Config.Plan, database: Config.Database, script: AsyncIterable<string>) => {
  const probe = (run: Databases.Run) =>
    run({ binding: database.binding, statements: ["SELECT count(*) FROM sqlite_schema"] })
  cleanUp()
  try {
    // workerd derives the file's name from that of the database.
    await Databases.open(plan, staging, probe)
    const name = Fs.globSync("*/*.sqlite", { cwd: staging }).find((path) => /\/[\da-f]{64}\./.test(path))
    if (name === undefined) throw new Error("workerd created no database file")
    const file = Path.join(staging, name)
    const statements = await load(file, script)
    const migrations = await Databases.open(
      plan,
      staging,
      (run) => probe(run).then(() => Databases.migrate(run, database))
    )
    const target = Path.join(Databases.directory, name)
    Fs.mkdirSync(Path.dirname(target), { recursive: true })
    checkpoint(file)
    // SQLite would apply the old log to the new file.
    if (Fs.existsSync(`${target}-wal`)) checkpoint(target)
    History.replace(file, target)
    return { database: database.name, statements, migrations }
  } finally {
    cleanUp()
  }
}
