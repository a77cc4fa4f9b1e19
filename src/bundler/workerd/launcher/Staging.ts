/** Builds a D1 database beside the live one, which a failure leaves unchanged. Here SQLite can open it directly, for the
 * changes that workerd cannot make. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import type { DatabaseSync } from "node:sqlite"
import { dataPath } from "../../../contract/protocol/WorkerdLink.ts"
import type * as Config from "../Config.ts"
import * as Databases from "./Databases.ts"
import * as History from "./History.ts"

export const directory = `${dataPath}/staging`

/** Deletes the files of an interrupted change. */
export const cleanUp = (): void => Fs.rmSync(directory, { recursive: true, force: true })

export const openFile = (file: string, { readOnly = false } = {}): DatabaseSync => {
  // A dump writes to `sqlite_schema` and to the tables behind a full-text index, which the defensive mode forbids.
  const options = {
    readOnly,
    defensive: false,
    timeout: 10_000,
    enableForeignKeyConstraints: false,
    enableDoubleQuotedStringLiterals: true
  }
  return new (process.getBuiltinModule("node:sqlite").DatabaseSync)(file, options)
}

/** Moves the write-ahead log into the database, which makes it one file. */
const checkpoint = (file: string): void => {
  const database = openFile(file)
  database.exec("PRAGMA wal_checkpoint(TRUNCATE)")
  database.close()
}

/** Runs one transaction. Without `hasForeignKeys`, their actions do not run, and they are checked only at the end. */
export const transact = async (
  file: string,
  { hasForeignKeys }: { readonly hasForeignKeys: boolean },
  use: (database: DatabaseSync) => Promise<void> | void
): Promise<void> => {
  const database = openFile(file)
  try {
    database.exec(`PRAGMA journal_mode = DELETE; PRAGMA foreign_keys = ${hasForeignKeys}; BEGIN`)
    await use(database)
    const orphan = hasForeignKeys ? undefined : database.prepare("PRAGMA foreign_key_check").get()
    if (orphan !== undefined) {
      throw new Error(`a row of ${String(orphan["table"])} refers to a missing row of ${String(orphan["parent"])}`)
    }
    database.exec("COMMIT")
  } finally {
    database.close()
  }
}

export interface Files {
  readonly staged: string
  readonly live: string
}

const probe = (plan: Config.Plan, { binding }: Config.Database, path = directory): Promise<unknown> =>
  Databases.open(plan, path, (run) => run({ binding, statements: ["SELECT count(*) FROM sqlite_schema"] }))

/** Creates an empty database in a new directory, which shows the name that workerd derives for its file. */
export const locate = async (plan: Config.Plan, database: Config.Database, path: string): Promise<Files> => {
  await probe(plan, database, path)
  const name = Fs.globSync("*/*.sqlite", { cwd: path }).find((each) => /\/[\da-f]{64}\./.test(each))
  if (name === undefined) throw new Error("workerd created no database file")
  return { staged: Path.join(path, name), live: Path.join(Databases.directory, name) }
}

/** Stages an empty database for as long as `use` runs. The caller must hold the lock. */
export const stage = async <A>(
  plan: Config.Plan,
  database: Config.Database,
  use: (files: Files) => Promise<A>
): Promise<A> => {
  cleanUp()
  try {
    const { live, staged } = await locate(plan, database, directory)
    // SQLite would apply an old log to the file that replaces its database.
    for (const file of [staged, live]) if (Fs.existsSync(`${file}-wal`)) checkpoint(file)
    return await use({ staged, live })
  } finally {
    cleanUp()
  }
}

/** Replaces a database with an empty one that `fill` has changed. The caller must hold the lock. */
export const replace = <A>(
  plan: Config.Plan,
  database: Config.Database,
  fill: (files: Files) => Promise<A>
): Promise<A> =>
  stage(plan, database, async ({ live, staged }) => {
    const result = await fill({ staged, live })
    await probe(plan, database)
    checkpoint(staged)
    Fs.mkdirSync(Path.dirname(live), { recursive: true })
    History.replace(staged, live)
    return result
  })
