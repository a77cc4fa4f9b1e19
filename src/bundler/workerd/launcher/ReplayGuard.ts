/** Keeps a migration from running a second time on existing rows.
 *
 * A missing record does not prove that a migration has not run: it may have been applied by hand, or renamed. Nor does
 * it prove the opposite, so a doubtful migration is tried on a copy, and needs the user's answer only if it fails there
 * or changes rows. */
import * as Fs from "node:fs"
import type { DatabaseSync } from "node:sqlite"
import { quote } from "../../../contract/Scripts.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { abridge } from "../../../os/text/Phrase.ts"
import * as Script from "../../../sdk/sql/Script.ts"
import type * as Config from "../Config.ts"
import * as Migrations from "./Migrations.ts"
import * as Rows from "./Rows.ts"
import * as Staging from "./Staging.ts"

export interface Options extends Config.Choices {
  readonly isImport: boolean
}

interface Found {
  /** The user's tables, in lowercase. */
  readonly tables: ReadonlyArray<string>
  readonly recorded: ReadonlyArray<string>
  /** Whether the history's IDs show that entries were deleted before its last one, or after it. */
  readonly lacks: { readonly earlier: boolean; readonly later: boolean }
}

const read = <A>(file: string, use: (database: DatabaseSync) => A): A => {
  const database = Staging.openFile(file)
  try {
    return use(database)
  } finally {
    database.close()
  }
}

const survey = (database: DatabaseSync, { name, table }: Config.Database): Found => {
  const tables = Rows.tablesOf(database).filter((each) => each !== table).map((each) => each.toLowerCase())
  const columns = Rows.columnsOf(database, table)
  if (columns.length === 0) return { tables, recorded: [], lacks: { earlier: false, later: false } }
  if (!columns.includes("name")) {
    throw new Error(
      `the table ${table} of ${name} has no "name" column, so it is not a history of migrations. Nothing was changed. ` +
        `Drop it, or set "migrations_table" in Wrangler's configuration`
    )
  }

  const recorded = Rows.namesOf(database, `SELECT name FROM ${Script.quoteName(table)}`)
  const numberOf = (sql: string): number => Number(database.prepare(sql).get()?.["n"] ?? 0)
  const issued = Rows.columnsOf(database, "sqlite_sequence").length === 0
    ? 0
    : numberOf(`SELECT max(seq) AS n FROM sqlite_sequence WHERE name = ${Script.quoteText(table)}`)
  const last = issued === 0 ? 0 : numberOf(`SELECT max(rowid) AS n FROM ${Script.quoteName(table)}`)
  return { tables, recorded, lacks: { earlier: recorded.length < last, later: last < issued } }
}

const titleOf = (name: string): string => name.replace(/^\d+/, "")

const createdBy = (migration: Config.Migration): ReadonlyArray<string> =>
  Migrations.statementsOf(migration).flatMap((statement) =>
    /^CREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?(?:["'`[](.+?)["'`\]]|([^\s(]+))/i.exec(statement)
      ?.slice(1).join("").toLowerCase() ?? []
  )

/** Returns the reason to think that a pending migration may have run already. */
const findDoubt = (
  migration: Config.Migration,
  { migrations }: Config.Database,
  { isImport, lacks, recorded, tables }: Found & Options
): string | undefined => {
  if (recorded.length === 0) return "has tables, but no record of any migration"

  const { name } = migration
  const vanished = recorded.filter((each) => !migrations.some((known) => known.name === each))
  const isNext = migration === migrations.find((each) => !recorded.includes(each.name))
  const rival = vanished.find((each) =>
    parseInt(each) === parseInt(name) || titleOf(each) === titleOf(name) || (isNext && each === recorded.at(-1))
  )
  if (rival !== undefined) return `has had ${rival}, which the project no longer has`

  // By itself, each sign below is ordinary: branches are merged, old files are deleted, and tables are rebuilt.
  const later = recorded.find((each) => parseInt(each) > parseInt(name))
  if (lacks.later || (lacks.earlier && later !== undefined)) return "has lost records of its migrations"
  if (!isImport && vanished.length === 0) return undefined
  if (later !== undefined) return `has had the later migration ${later}`
  const existing = createdBy(migration).find((table) => tables.includes(table))
  return existing && `already has the table ${existing}`
}

/** Runs migrations on a copy, and describes the harm that those from the index `first` on would do. */
const findHarm = async (
  { live, staged: copy }: Staging.Files,
  { migrations, name }: Config.Database,
  first: number
): Promise<string | undefined> => {
  const all = migrations.map((each) => ({ name: each.name, statements: Migrations.statementsOf(each) }))
  try {
    Fs.copyFileSync(live, copy, Fs.constants.COPYFILE_FICLONE)
    await Migrations.applyToFile(copy, name, all.slice(0, first))
    const before = read(copy, Rows.fingerprint)
    await Migrations.applyToFile(copy, name, all.slice(first))
    const changed = read(copy, (database) => Rows.findChanged(database, before))
    return changed.length === 0 ? undefined : `That would change or delete rows in ${abridge(changed, 5)}`
  } catch (cause) {
    return `In a trial, ${SystemError.messageOf(cause)}`
  } finally {
    Fs.rmSync(copy, { force: true })
  }
}

const isMarkOf = (mark: string, { binding, name }: Config.Database, migration: Config.Migration): boolean =>
  ["", `${name}:`, `${binding}:`].some((prefix) => mark === prefix + migration.name)

/** Throws unless each value of `--mark-applied` names a migration of exactly one database. */
export const validate = (databases: ReadonlyArray<Config.Database>, { markApplied = [] }: Config.Choices): void => {
  for (const mark of markApplied) {
    const owners = databases.filter((database) => database.migrations.some((each) => isMarkOf(mark, database, each)))
    const names = [...new Set(owners.map(({ name }) => `${name}:${mark}`))]
    if (names.length === 0) throw new Error(`--mark-applied: there is no migration ${mark}. Give its file name`)
    if (names.length > 1) throw new Error(`--mark-applied: several databases have ${mark}. Write ${names.join(" or ")}`)
  }
}

/** Returns the database with the user's marks, or throws with the choices. It changes only the staged file. */
export const check = async (
  files: Staging.Files,
  database: Config.Database,
  options: Options
): Promise<Config.Database> => {
  if (database.migrations.length === 0 || !Fs.existsSync(files.live)) return database
  const found = read(files.live, (opened) => survey(opened, database))
  // An empty database needs every migration, even if a script still passes --mark-applied.
  if (found.tables.length === 0) return database

  const isPending = ({ name }: Config.Migration): boolean => !found.recorded.includes(name)
  const lastMarked = database.migrations
    .findLastIndex((each) => options.markApplied?.some((mark) => isMarkOf(mark, database, each)))
  const migrations = database.migrations.map((each, at) => ({ ...each, isMarked: at <= lastMarked && isPending(each) }))
  if (options.runMigrations === true || migrations.some(({ isMarked }) => isMarked)) return { ...database, migrations }

  const pending = database.migrations.filter(isPending)
  const doubts = pending.map((each) => findDoubt(each, database, { ...found, ...options }))
  const first = doubts.findIndex((doubt) => doubt !== undefined)
  const tried = pending.slice(0, doubts.findLastIndex((doubt) => doubt !== undefined) + 1)
  const harm = first === -1 ? undefined : await findHarm(files, { ...database, migrations: tried }, first)
  if (harm === undefined) return database

  const subject = options.isImport ? "the export" : `the database ${database.name}`
  const names = tried.slice(first).map(({ name }) => name)
  const mark = quote(`${database.name}:${names.at(-1)}`)
  const otherwise = names.length > 1 ? "; otherwise, name the last" : ""
  throw new Error([
    `${subject} ${doubts[first]}, so ${abridge(names, 5)} might run a second time.`,
    `${harm}. Nothing was changed. Repeat the command with one of:`,
    `  --mark-applied ${mark}  if that is the last migration that the data has had${otherwise}`,
    "  --run-migrations  if the data has had none of these"
  ].join("\n"))
}
