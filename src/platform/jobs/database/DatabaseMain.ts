/** The job database thread. Each batch of `Ledger` operations shares one transaction and at most one fsync. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { DatabaseSync } from "node:sqlite"
import { parentPort, workerData } from "node:worker_threads"
import { Channel, type Handlers } from "../../../os/Channel.ts"
import * as SqliteError from "../../../os/SqliteError.ts"
import * as Ledger from "../store/Ledger.ts"
import type { DatabaseApi, Rebuild, Reply, Settings } from "./JobDatabase.ts"
import * as Salvage from "./Salvage.ts"
import * as SqliteTable from "./SqliteTable.ts"

const { file, self } = workerData as Settings
const dir = Path.dirname(file)
/** Each rebuild keeps a copy of the database, so a disk that keeps damaging files must not cause many. */
const maxRebuilds = 3

let database: DatabaseSync | undefined
let opened: { readonly table: SqliteTable.SqliteTable; readonly ledger: Ledger.Ledger } | undefined
let rebuilds = 0

const open = () => {
  database = new DatabaseSync(file)
  const table = SqliteTable.make(database, dir)
  return { table, ledger: new Ledger.Ledger(table, { ...Ledger.defaultLimits, self }) }
}

const close = (): void => {
  database?.close()
  database = opened = undefined
}

/** Moves a damaged database aside, and replaces it with one that has all the jobs that are still readable. If this fails,
 * the damaged database stays in place. */
const rebuild = (): Rebuild => {
  const fresh = `${file}.new`
  const movedTo = `${file}.corrupt-${Math.round(Fs.statSync(file).mtimeMs)}`
  const discard = () => ["-wal", ""].forEach((suffix) => Fs.rmSync(fresh + suffix, { force: true }))
  discard()
  const from = new DatabaseSync(file)
  const to = new DatabaseSync(fresh)
  let kept: number
  try {
    kept = Salvage.copy(from, SqliteTable.make(to, dir))
  } catch (cause) {
    discard()
    throw cause
  } finally {
    for (const each of [from, to]) each.close()
  }
  for (const suffix of ["-wal", ""]) if (Fs.existsSync(file + suffix)) Fs.renameSync(file + suffix, movedTo + suffix)
  Fs.renameSync(fresh, file)
  rebuilds++
  return { kept, movedTo }
}

const handle = (commands: ReadonlyArray<Ledger.Command>, isDamaged = false): Reply => {
  let rebuilt: Rebuild | undefined
  try {
    if (isDamaged) rebuilt = rebuild()
    const { ledger, table } = opened ??= open()
    // Skip the fsync if the batch only claims or settles jobs. Losing those writes just causes an attempt to repeat.
    const sync = commands.some(([operation]) => operation !== "claim" && operation !== "settle")
    const results = table.transact(() => commands.map((command) => Ledger.execute(ledger, command)), sync)
    if (commands.some(([operation]) => operation === "expire")) shrink(table)
    return { results, rebuilt }
  } catch (cause) {
    close() // the ledger's totals may include changes that were rolled back
    if (SqliteTable.isDamage(cause) && !isDamaged && rebuilds < maxRebuilds) return handle(commands, true)
    // The message of a `SyntaxError` would quote the job's request.
    const error = cause instanceof SyntaxError ? "the file is damaged" : SqliteError.explain(cause)
    return { error, isFull: SqliteError.is(cause, "full"), rebuilt }
  }
}

const shrink = (table: SqliteTable.SqliteTable): void => {
  try {
    table.shrink()
  } catch {
    // Safe to ignore: the batch is already committed, and the next `expire` operation shrinks the file again.
  }
}

const handlers: Handlers<DatabaseApi> = {
  run: (commands, reply) => reply.end(handle(commands)),
  close: () => {
    close()
    parentPort?.close()
  }
}
const channel = new Channel<unknown, DatabaseApi>((message) => parentPort?.postMessage(message))
channel.handle(handlers)
parentPort?.on("message", channel.receive)
