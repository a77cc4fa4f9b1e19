/** Opens a function's SQL databases, for code that has no `env` argument. They have the interface of Cloudflare's D1. */
import * as KvNames from "../../contract/protocol/KvNames.ts"
import type { Database } from "./Database.ts"
import * as OwnDatabase from "./OwnDatabase.ts"
import { SqlClient } from "./SqlClient.ts"

export type { Database, Meta, Result, Session, Statement } from "./Database.ts"
export { type Code, SqlError } from "./SqlError.ts"

let client: SqlClient | undefined

/** A server or a command in a process of its own has only the node's variables. */
const connect = (binding: string): Database => {
  const url = URL.parse(process.env[KvNames.urlVariable] ?? "")
  const token = process.env[KvNames.tokenVariable]
  if (url === null || token === undefined) return OwnDatabase.unbound(binding)
  client ??= new SqlClient({ url, token })
  return client.open(binding)
}

/** Returns one of the databases that `"sql"` declares in `function.json`. Opening never throws, so a module can do it
 * when it loads. If the function has no such database, using it fails with the code `unbound`.
 *
 * @example
 * const notes = await Sql.open("DB").prepare("SELECT * FROM notes").all() */
export const open = (binding: string): Database => OwnDatabase.open(binding, connect)
