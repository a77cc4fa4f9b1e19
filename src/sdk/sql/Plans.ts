/** Adds an operator's answers to a database's migrations. PURE. */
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
