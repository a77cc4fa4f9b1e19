/** Applies all of a D1 database's pending migrations or none, so that a failure leaves it as the live version needs it. */
import * as Fs from "node:fs"
import { quote } from "../../../contract/Scripts.ts"
import * as SystemError from "../../../os/SystemError.ts"
import * as Script from "../../../sdk/sql/Script.ts"
import type * as Config from "../Config.ts"
import * as Databases from "./Databases.ts"
import * as Staging from "./Staging.ts"

type Pending = ReadonlyArray<{ readonly name: string; readonly statements: ReadonlyArray<string> }>

/** Ends a trial run, so that its transaction is rolled back. */
const abort = "SELECT end_of_trial_run"

export const statementsOf = ({ file, isMarked, name }: Config.Migration): ReadonlyArray<string> => {
  try {
    return isMarked === true ? [] : Script.split(Fs.readFileSync(file, "utf8"))
  } catch (cause) {
    throw new Error(`the migration ${name} is invalid: ${SystemError.messageOf(cause)}`, { cause })
  }
}

/** Returns the statements that apply a database's pending migrations, by migration. */
const findPending = async (run: Databases.Run, { binding, migrations, table }: Config.Database): Promise<Pending> => {
  const [, applied] = await run({
    binding,
    statements: [
      Script.createHistory(table),
      `SELECT name FROM ${Script.quoteName(table)}`
    ]
  })
  const names = new Set(applied?.results.map((row) => row["name"]))
  return migrations.filter(({ name }) => !names.has(name)).map((migration) => {
    const record = `INSERT INTO ${Script.quoteName(table)} (name) VALUES (${Script.quoteText(migration.name)})`
    return { name: migration.name, statements: [...statementsOf(migration), record] }
  })
}

const failure = (database: string, migration: string | undefined, cause: unknown): Error =>
  new Error(
    `the migration ${migration} failed, so the database ${database} is unchanged: ${SystemError.messageOf(cause)}`,
    { cause }
  )

const applyBatch = async (run: Databases.Run, { binding, name }: Config.Database, pending: Pending): Promise<void> => {
  const send = (count: number, ...more: ReadonlyArray<string>) =>
    run({
      binding,
      statements: [
        ...pending.slice(0, count).flatMap((each) => Script.group(each.statements).map(Script.join)),
        ...more
      ]
    })
  try {
    if (pending.length > 0) await send(pending.length)
  } catch (cause) {
    // D1 does not say which statement failed.
    const passes = (count: number) =>
      send(count, abort).catch((error: Error) => error.message.includes("end_of_trial_run"))
    let passed = 0
    while (passed < pending.length - 1 && await passes(passed + 1)) passed++

    const failed = pending[passed]?.name
    const mark = quote(`${name}:${failed}`)
    const advice = `If the database has had it already, repeat the command with --mark-applied ${mark}`
    throw failure(name, failed, `${SystemError.messageOf(cause)}\n${advice}`)
  }
}

/** Foreign keys are off for a whole migration, because Drizzle turns them on again after the first of its tables. */
export const applyToFile = async (file: string, database: string, pending: Pending): Promise<void> => {
  for (const { name, statements } of pending) {
    await Staging.transact(file, { hasForeignKeys: !Script.rebuildsTable(statements) }, (opened) => {
      for (const statement of statements) opened.exec(statement)
    }).catch((cause: unknown) => Promise.reject(failure(database, name, cause)))
  }
}

const needsFile = (pending: Pending): boolean => pending.some(({ statements }) => Script.rebuildsTable(statements))

/** Migrates the live database or a staged `file`, and returns the migrations' names. The caller must hold the lock. */
export const apply = async (
  plan: Config.Plan,
  database: Config.Database,
  file?: string
): Promise<ReadonlyArray<string>> => {
  if (database.migrations.length === 0) return []
  const directory = file === undefined ? Databases.directory : Staging.directory
  const pending = await Databases.open(plan, directory, async (run) => {
    const found = await findPending(run, database)
    if (!needsFile(found)) await applyBatch(run, database, found)
    return found
  })
  const names = pending.map(({ name }) => name)
  if (!needsFile(pending)) return names
  if (file === undefined) {
    await Staging.replace(plan, database, ({ live, staged }) => {
      Fs.copyFileSync(live, staged, Fs.constants.COPYFILE_FICLONE)
      return applyToFile(staged, database.name, pending)
    })
  } else await applyToFile(file, database.name, pending)
  return names
}

/** Splits the result of `apply` into the migrations that ran, and those that were only recorded. */
export const classify = (
  { migrations }: Config.Database,
  names: ReadonlyArray<string>
): Readonly<Record<"marked" | "migrations", ReadonlyArray<string>>> => {
  const marked = migrations.filter(({ isMarked }) => isMarked).map(({ name }) => name)
  return { marked, migrations: names.filter((name) => !marked.includes(name)) }
}

/** No transaction spans databases, so if several have pending migrations, all but the first are tried on a copy. The
 * caller must hold the lock. */
export const rehearse = async (plan: Config.Plan): Promise<void> => {
  const databases = plan.databases.filter(({ migrations }) => migrations.length > 0)
  if (databases.length < 2) return
  const pending = await Databases.open(
    plan,
    Databases.directory,
    (run) => Promise.all(databases.map((each) => findPending(run, each)))
  )
  const changed = databases.filter((_, at) => pending[at]?.length !== 0)
  // Several bindings may share a database.
  for (const [first, ...others] of Map.groupBy(changed, ({ name }) => name).values().drop(1)) {
    if (first === undefined) continue
    await Staging.stage(plan, first, async ({ live, staged }) => {
      Fs.copyFileSync(live, staged, Fs.constants.COPYFILE_FICLONE)
      for (const each of [first, ...others]) await apply(plan, each, staged)
    })
  }
}
