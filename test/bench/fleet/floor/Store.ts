/** The floor's store. As in Shoal, one batch is in flight, it has a receipt, and the primary syncs it last. */
import { DatabaseSync } from "node:sqlite"
import { crc32 } from "node:zlib"
import * as Link from "./Link.ts"

type Rows = ReadonlyArray<readonly [path: string, value: string]>
type Write = readonly ["put", path: string, value: string] | readonly ["add", path: string, by: number]

export type Request = readonly ["get", path: string] | readonly ["apply", sequence: number, rows: Rows] | Write
export type Result = string | number | null

const schema = `pragma journal_mode = wal; pragma synchronous = full;
  create table rows (path text unique, value, version, crc);
  create table changes (sequence integer primary key, paths);
  create table records (name text primary key, value)`

const openCopy = (file: string) => {
  const database = new DatabaseSync(file)
  database.exec(schema)
  const select = database.prepare("select value, crc from rows where path = ?")
  const upsert = database.prepare("insert or replace into rows values (?, ?, ?, ?)")
  const log = database.prepare("insert into changes values (?, ?)")
  const record = database.prepare("insert or replace into records values ('last', ?)")
  const begin = database.prepare("begin")
  const commit = database.prepare("commit")

  const get = (path: string): string | null => {
    const row = select.get(path)
    if (row === undefined) return null
    const value = String(row["value"])
    if (crc32(value) !== row["crc"]) throw new Error("damaged")
    return value
  }
  const apply = (sequence: number, rows: Rows): null => {
    begin.run()
    for (const [path, value] of rows) upsert.run(path, value, sequence, crc32(value))
    log.run(sequence, JSON.stringify(rows.map(([path]) => path)))
    record.run(JSON.stringify(rows))
    commit.run()
    return null
  }
  return { apply, get }
}

/** Node 0 is the primary. Returns the handler for this node's functions. */
export const open = async (file: string, self: number, nodes: number): Promise<Link.Handler<Request, Result>> => {
  const copy = openCopy(file)
  const waiting: Array<{ readonly write: Write; readonly done: (result: Result) => void }> = []
  let isBusy = false
  let sequence = 0

  const flush = async (): Promise<void> => {
    const batch = waiting.splice(0)
    const rows = new Map<string, string>()
    const results = batch.map(({ write: [kind, path, argument] }) => {
      const value = kind === "add" ? argument + Number(rows.get(path) ?? copy.get(path)) : argument
      rows.set(path, String(value))
      return value
    })

    const request = ["apply", ++sequence, [...rows.set("receipt", JSON.stringify(results))]] as const
    await Promise.all(peers.map((peer) => new Promise((done) => peer(request, done))))
    copy.apply(request[1], request[2])
    batch.forEach(({ done }, at) => done(results[at] ?? null))

    isBusy = waiting.length > 0
    if (isBusy) setImmediate(flush)
  }

  const handle: Link.Handler<Request, Result> = (request, done) => {
    if (request[0] === "get") return done(copy.get(request[1]))
    if (request[0] === "apply") return done(copy.apply(request[1], request[2]))
    if (self > 0) return peers[0]?.(request, done)

    waiting.push({ write: request, done })
    if (!isBusy) setImmediate(flush)
    isBusy = true
  }

  Link.serve(7000 + self, handle)
  const others = self > 0 ? [0] : [1, 2].filter((node) => node < nodes)
  const peers = await Promise.all(others.map((node) => Link.dial<Request, Result>(7000 + node)))
  return handle
}
