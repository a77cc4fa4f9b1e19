/** Applies migrations to a connection. The history is the table that Wrangler keeps, so a database can move either way. */
import { hash } from "node:crypto"
import type * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import { abridge } from "../../../os/text/Phrase.ts"
import * as Script from "../../../sdk/sql/Script.ts"
import type { Connection } from "./Connection.ts"

/** Tools for D1 ignore the tables with this prefix. */
const digests = "_cf_migrations"

export interface Step extends SqlLink.Migration {
  /** Set if it is only to be recorded. */
  readonly isMarked: boolean
}

/** Ignores the changes that a formatter makes. */
const digestOf = ({ statements }: SqlLink.Migration): string => {
  const token = /('[^']*')|(\w+)|--.*|\/\*[^]*?\*\/|[\s`"]/g
  const essence = statements.join(";").replace(
    token,
    (_, text?: string, word?: string) => text ?? word?.toLowerCase() ?? ""
  )
  return hash("sha256", essence, "base64url")
}

/** Two history tables may each list a file of the same name. */
const digestKey = (table: string, name: string): string => table === Script.defaultHistory ? name : `${table}/${name}`

const changesRows = ({ statements }: SqlLink.Migration): boolean =>
  statements.some((sql) => !/^(?:CREATE|PRAGMA|SELECT)\b|^ALTER\s+TABLE\s+\S+\s+ADD\b/i.test(sql))

const read = (connection: Connection, table: string, columns: string): SqlLink.Rows["rows"] => {
  const { rows } = connection.execute(["SELECT 1 FROM sqlite_schema WHERE name = ? COLLATE NOCASE", table])
  return rows.length === 0 ? [] : connection.execute([`SELECT ${columns} FROM ${Script.quoteName(table)}`]).rows
}

const listTables = (connection: Connection, plans: ReadonlyArray<SqlLink.Plan>): ReadonlyArray<string> => {
  const histories = [Script.defaultHistory, ...plans.map(({ table }) => table)]
  const { rows } = connection.execute([`SELECT name FROM sqlite_schema WHERE type = 'table' AND ${Script.isOwn}`])
  const internal = connection.execute(["SELECT name FROM pragma_table_list WHERE type = 'shadow'"]).rows.flat()
  return rows.flat().map(String).filter((name) => !histories.includes(name) && !internal.includes(name))
}

/** Names a table that has rows, apart from the migrations' own. */
export const findFilledTable = (connection: Connection, plans: ReadonlyArray<SqlLink.Plan>): string | undefined =>
  listTables(connection, plans)
    .find((name) => connection.execute([`SELECT 1 FROM ${Script.quoteName(name)} LIMIT 1`]).rows.length > 0)

const describeEdit = (name: string): string =>
  `the migration ${name} differs from the one that was applied under that name. In \`shoal dev\`, restart it. ` +
  `Otherwise, put the change in a new file, or pass --mark-applied ${name} if the database needs no change`

/** Throws unless it is clear which migrations the database lacks. */
const listSteps = (connection: Connection, plan: SqlLink.Plan): ReadonlyArray<Step> => {
  const { isForced = false, migrations, table } = plan
  const history = new Map(
    read(connection, table, "name, rowid").flatMap(([name, at]) => typeof name === "string" ? [[name, Number(at)]] : [])
  )
  const stored = new Map(read(connection, digests, "name, digest").map(([key, digest]) => [key, digest]))
  const known = new Map(history.keys().map((name) => [name, stored.get(digestKey(table, name))]))
  /** The migrations that the database has had, and that no file accounts for. */
  const gone = new Set(history.keys()).difference(new Set(migrations.map(({ name }) => name)))
  // An empty database needs every migration, even if a script still passes --mark-applied.
  const marked = listTables(connection, [plan]).length === 0 ? 0 : plan.marked ?? 0

  const steps: Array<Step> = []
  const doubts: Array<string> = []
  let isAnswered = isForced
  /** When the preceding file was applied. */
  let appliedAt: number | undefined
  for (const [at, migration] of migrations.entries()) {
    const { name } = migration
    const digest = digestOf(migration)
    if (history.has(name)) {
      appliedAt = history.get(name)
      if ((known.get(name) ?? digest) === digest) continue
      if (at >= marked) throw new Error(migration.clash ?? describeEdit(name))
      steps.push({ ...migration, isMarked: true })
      continue
    }

    // A file that takes the place of a missing one may be that one, renamed and perhaps edited.
    const replaced = [...gone].filter((each) => (history.get(each) ?? 0) > (appliedAt ?? -Infinity))
    const twin = [...replaced, ...gone].find((each) => known.get(each) === digest)
    const isRenamed = twin !== undefined && replaced.includes(twin) && gone.delete(twin)
    steps.push({ ...migration, isMarked: isRenamed || at < marked })
    isAnswered ||= at < marked
    if (isRenamed || !changesRows(migration)) continue

    const former = twin ?? replaced[0]
    const risk = `so ${name} might run a second time`
    if (former !== undefined) doubts.push(`the database has had ${former}, which is no longer there, ${risk}`)
    else if (history.size === 0) doubts.push(`the database has rows, but no record of these migrations, ${risk}`)
  }

  if (isAnswered || doubts.length === 0 || findFilledTable(connection, [plan]) === undefined) return steps
  throw new Error(
    `${
      doubts[0]
    }. Pass --mark-applied with the last file that the data has had, or --run-migrations to run the new ones`
  )
}

export const findSteps = (connection: Connection, plan: SqlLink.Plan): SqlLink.Outcome<ReadonlyArray<Step>> =>
  connection.transact([], () => listSteps(connection, plan)).outcome

const applyStep = (connection: Connection, table: string, step: Step): SqlLink.Outcome<void> => {
  const statements = [Script.createHistory(table), ...step.isMarked ? [] : step.statements]
  return connection.transact(statements, () => {
    for (const sql of statements) connection.execute([sql])
    connection.execute([`CREATE TABLE IF NOT EXISTS ${digests} (name TEXT PRIMARY KEY, digest TEXT NOT NULL)`])
    connection.execute([`INSERT OR IGNORE INTO ${Script.quoteName(table)} (name) VALUES (?)`, step.name])
    connection.execute([`REPLACE INTO ${digests} VALUES (?, ?)`, digestKey(table, step.name), digestOf(step)])
  }).outcome
}

/** After an error, the caller must discard the earlier migrations. */
export const apply = (
  connection: Connection,
  plans: ReadonlyArray<SqlLink.Plan>,
  onPending: SqlLink.Replacement["onPending"] = "run"
): SqlLink.Outcome<Omit<SqlLink.Changed, "hasCopy">> => {
  const migrations: Array<string> = []
  const pending: Array<string> = []
  for (const plan of plans) {
    const steps = findSteps(connection, onPending === "run" ? plan : { ...plan, isForced: true })
    // A file that is restored as it was may have had other versions of the migrations.
    if ("error" in steps && onPending === "skip") continue
    if ("error" in steps) return steps

    for (const step of steps.result) {
      if (onPending !== "run" && !step.isMarked) {
        pending.push(step.name)
        continue
      }
      const outcome = applyStep(connection, plan.table, step)
      if ("error" in outcome) {
        const advice = /already exists|duplicate column/.test(outcome.error)
          ? `. If the database has had it, pass --mark-applied ${step.name}`
          : ""
        return { error: `the migration ${step.name} failed, so the database is unchanged: ${outcome.error}${advice}` }
      }
      if (!step.isMarked) migrations.push(step.name)
    }
  }

  if (onPending !== "refuse" || pending.length === 0) return { result: { migrations, pending } }
  return {
    error: `the file has no record of ${abridge(pending, 5)}, which the live code expects. Pass --run-migrations to ` +
      "apply them, or --mark-applied with the last one that the data has had. To undo them, run `shoal rollback` first"
  }
}
