/** Opens the databases of the function that is running. It needs no Node.js module. */
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import type { Database } from "./Database.ts"
import { SqlError } from "./SqlError.ts"

export const unbound = (binding: string): never => {
  const message = `there is no database ${binding}: add it to "sql" in function.json, and run the code on Shoal`
  throw new SqlError("unbound", message)
}

/** A module outlives a test, so each use looks for the function anew. `otherwise` serves a process without bindings. */
export const open = (binding: string, otherwise: (binding: string) => Database = unbound): Database => {
  const find = (): Database => {
    const found: Database | undefined = Reflect.get(process, RouterLink.bindings)?.("pristine")?.[binding]
    return found !== undefined && "prepare" in found ? found : otherwise(binding)
  }
  return {
    prepare: (sql) => find().prepare(sql),
    batch: async (statements) => find().batch(statements),
    exec: async (sql) => find().exec(sql),
    dump: async () => find().dump(),
    withSession: (constraint) => find().withSession(constraint)
  }
}
