/** Adds an operator's answers to a database's migrations, and finds those that clash. PURE. */
import * as KvNames from "../../contract/protocol/KvNames.ts"
import type * as SqlLink from "../../contract/protocol/SqlLink.ts"

export interface Choices {
  /** Each names the last migration that a database has had, as `FILE` or `BINDING:FILE`. */
  readonly markApplied?: ReadonlyArray<string> | undefined
  readonly runMigrations?: boolean | undefined
}

export type Plans = Readonly<Record<string, SqlLink.Plan>>

const isMarkOf = (mark: string, binding: string, { name }: SqlLink.Migration): boolean =>
  mark === name || mark === `${binding}:${name}`

/** Returns a mark that names no migration. */
export const findUnknown = (plans: Plans, { markApplied = [] }: Choices): string | undefined =>
  markApplied.find((mark) =>
    !Object.entries(plans).some(([binding, plan]) => plan.migrations.some((each) => isMarkOf(mark, binding, each)))
  )

/** Replaces any earlier answers. */
export const choose = (plans: Plans, { markApplied = [], runMigrations = false }: Choices): Plans =>
  Object.fromEntries(
    Object.entries(plans).map(([binding, { migrations, table }]) => {
      const marked = migrations.findLastIndex((each) => markApplied.some((mark) => isMarkOf(mark, binding, each))) + 1
      return [binding, { table, migrations, ...marked > 0 && { marked }, ...runMigrations && { isForced: true } }]
    })
  )

/** One function's migrations for a database. */
export interface Source {
  readonly name: string
  readonly namespace: string
  readonly plan: SqlLink.Plan
}

export const sourcesOf = (version: KvNames.Version, plans: Plans): ReadonlyArray<Source> =>
  KvNames.databasesOf(version).flatMap(([binding, namespace]) => {
    const plan = Object.hasOwn(plans, binding) ? plans[binding] : undefined
    return plan === undefined ? [] : [{ name: version.name, namespace, plan }]
  })

/** Marks each migration whose name another function uses for other statements. A database records only the name, so it
 * could never have both. */
export const markClashes = ({ name, namespace, plan }: Source, all: ReadonlyArray<Source>): SqlLink.Plan => {
  const others = all.filter((each) =>
    each.name !== name && each.namespace === namespace && each.plan.table === plan.table
  )
  const migrations = plan.migrations.map((migration) => {
    const clashes = (each: SqlLink.Migration): boolean =>
      each.name === migration.name && each.statements.join(";") !== migration.statements.join(";")
    const other = others.find((each) => each.plan.migrations.some(clashes))?.name
    if (other === undefined) return migration

    const clash = `${name} and ${other} share ${namespace}, and each has a different migration ${migration.name}. ` +
      `Keep the database's migrations in one function: move the file from ${name} to ${other}, under a new name`
    return { ...migration, clash }
  })
  return { ...plan, migrations }
}
