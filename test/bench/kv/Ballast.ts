/** Adds random keys to the files of stopped holders, which takes a tenth of the time that writing them would. */
import { hash, randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import { DatabaseSync } from "node:sqlite"
import * as Rows from "../../../src/platform/kv/database/Rows.ts"
import { Table } from "../../../src/platform/kv/database/Table.ts"
import * as Paths from "../../../src/platform/kv/Paths.ts"
import * as Fleet from "../fleet/Fleet.ts"
import * as Store from "./Store.ts"

const namespace = "ballast"
const valueBytes = 200

const fileOf = (node: number): string => `${Fleet.scratch}/n${node}/kv/store.db`

const withTable = <A>(node: number, use: (table: Table) => A): A => {
  using database = new DatabaseSync(fileOf(node), { timeout: 5000 })
  database.exec("PRAGMA synchronous = OFF; PRAGMA cache_size = -800000")
  return use(new Table(database))
}

/** The copies must be equal. */
export const add = ([first = 0, ...others]: ReadonlyArray<number>, keys: number): void => {
  withTable(first, (table) => {
    table.loadUsage()
    const { sequence = 0, writer = "" } = table.list("", "", 1)[0] ?? {}
    const value = randomBytes(valueBytes)
    table.transact(() => {
      for (let index = 1; index <= keys; index++) {
        const path = Paths.of(namespace, hash("md5", String(index)))
        table.change({ rows: [Rows.make(path, { writer, sequence: sequence - index }, { value })], removed: [] }, true)
      }
    })
  })

  for (const node of others) {
    const state = withTable(node, (table) => table.record("state"))
    Fs.copyFileSync(fileOf(first), fileOf(node))
    withTable(node, (table) => table.setRecord("state", state))
  }
}

export const verify = async (node: number, keys: number): Promise<void> => {
  const { namespaces } = await Store.inspect<{ namespaces: ReadonlyArray<{ name: string; keys: number }> }>(
    node,
    "/system/kv/namespaces"
  )
  const found = namespaces.find(({ name }) => name === namespace)?.keys
  if (found !== keys) throw new Error(`n${node} has ${found} of ${keys} keys`)
}
