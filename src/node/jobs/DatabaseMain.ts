/** The job database thread. Each batch of `Ledger` operations shares one transaction and at most one fsync. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import type { DatabaseSync } from "node:sqlite"
import { parentPort, workerData } from "node:worker_threads"
import * as Ledger from "../../jobs/store/Ledger.ts"
import type { Reply, Request, Settings } from "./JobDatabase.ts"
import * as SqliteTable from "./SqliteTable.ts"

// Node 22 warns that SQLite is experimental.
process.removeAllListeners("warning")
const Sqlite = process.getBuiltinModule("node:sqlite")

const { file, self } = workerData as Settings
const dir = Path.dirname(file)
const resultCodes = { full: [13], corrupt: [11, 26] }

const hasCode = (cause: unknown, codes: ReadonlyArray<number>): boolean =>
  cause instanceof Error && codes.includes(Number(Reflect.get(cause, "errcode")) & 0xff)

let database: DatabaseSync | undefined
let opened: { readonly table: SqliteTable.SqliteTable; readonly ledger: Ledger.Ledger } | undefined
let quarantined: string | undefined

const open = () => {
  database = new Sqlite.DatabaseSync(file)
  const table = SqliteTable.make(database, dir)
  return { table, ledger: new Ledger.Ledger(table, { ...Ledger.defaultLimits, self }) }
}

const close = (): void => {
  database?.close()
  database = opened = undefined
}

/** Opens the database. A corrupt database is moved aside and replaced with an empty one, and its jobs are then restored
 * from the copies on other nodes. */
const openOrReplace = () => {
  try {
    return open()
  } catch (cause) {
    if (!hasCode(cause, resultCodes.corrupt)) throw cause
    close()
    quarantined = `${file}.corrupt-${Math.round(Fs.statSync(file).mtimeMs)}`
    for (const suffix of ["-wal", ""]) {
      if (Fs.existsSync(file + suffix)) Fs.renameSync(file + suffix, quarantined + suffix)
    }
    return open()
  }
}

const handle = (commands: ReadonlyArray<Ledger.Command>): Reply => {
  try {
    const { ledger, table } = opened ??= openOrReplace()
    // Skip the fsync if the batch only claims or settles jobs. Losing those writes just causes an attempt to repeat.
    const sync = commands.some(([operation]) => operation !== "claim" && operation !== "settle")
    const results = table.transact(() => commands.map((command) => Ledger.execute(ledger, command)), sync)
    if (commands.some(([operation]) => operation === "expire")) shrink(table)
    return { results, quarantined }
  } catch (cause) {
    close() // the ledger's totals may include changes that were rolled back
    return { error: cause instanceof Error ? cause.message : String(cause), isFull: hasCode(cause, resultCodes.full) }
  } finally {
    quarantined = undefined
  }
}

const shrink = (table: SqliteTable.SqliteTable): void => {
  try {
    table.shrink()
  } catch {
    // Safe to ignore: the batch is already committed, and the next `expire` operation shrinks the file again.
  }
}

parentPort?.on("message", (request: Request) => {
  if (request !== "close") return parentPort?.postMessage(handle(request))
  close()
  parentPort?.close()
})
