/** Replaces a D1 database with an export. */
import * as SystemError from "../../../os/SystemError.ts"
import * as Script from "../../../sdk/sql/Script.ts"
import type * as Config from "../Config.ts"
import * as Migrations from "./Migrations.ts"
import * as ReplayGuard from "./ReplayGuard.ts"
import * as Staging from "./Staging.ts"

/** A transaction of workerd's would hold the whole export in memory. */
export const load = async (file: string, script: AsyncIterable<string> | Iterable<string>): Promise<number> => {
  let count = 0
  // An export lists its tables in any order.
  await Staging.transact(file, { hasForeignKeys: false }, async (database) => {
    for await (const statements of Script.stream(script)) {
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
  })
  return count
}

/** The caller must hold the lock. */
export const run = (
  plan: Config.Plan,
  database: Config.Database,
  { script, ...choices }: Config.Choices & { readonly script: AsyncIterable<string> }
) =>
  Staging.replace(plan, database, async ({ staged }) => {
    ReplayGuard.validate([database], choices)
    const statements = await load(staged, script)

    const files = { live: staged, staged: `${staged}.trial` }
    const checked = await ReplayGuard.check(files, database, { ...choices, isImport: true })
    const names = await Migrations.apply(plan, checked, staged)
    return { database: database.name, statements, ...Migrations.classify(checked, names) }
  })
