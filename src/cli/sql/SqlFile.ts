/** Converts between a database's keys, an ordinary SQLite file, and the file that a cluster accepts. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import * as Import from "../../bundler/workerd/launcher/Import.ts"
import * as Staging from "../../bundler/workerd/launcher/Staging.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import { Cache } from "../../runtime/executor/sql/Cache.ts"
import * as Follower from "../../runtime/executor/sql/Follower.ts"
import type { Reader } from "../../runtime/executor/sql/Store.ts"
import type { Entry } from "../../sdk/kv/BulkJson.ts"
import { pageBytes } from "../../sdk/sql/Format.ts"
import { CommandError } from "../Failure.ts"

const magic = "SQLite format 3\0"

export const attempt = <A>(subject: string, run: () => A | Promise<A>): Effect.Effect<A, CommandError> =>
  Effect.tryPromise({
    try: async () => run(),
    catch: (cause) => new CommandError({ message: `${subject}: ${SystemError.messageOf(cause)}` })
  })

/** Returns a private directory, which is removed with the scope. */
export const makeScratch: Effect.Effect<string, CommandError, Scope.Scope> = Effect.acquireRelease(
  attempt("cannot create a temporary directory", () => Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-sql-"))),
  (directory) => Effect.sync(() => Fs.rmSync(directory, { recursive: true, force: true }))
)

/** Collects a snapshot of a database's keys on disk, and assembles the database as a node would. */
export class Assembly implements Reader {
  readonly #directory: string
  readonly #places = new Map<string, { readonly offset: number; readonly length: number }>()
  readonly #descriptor: number
  #size = 0

  constructor(directory: string) {
    this.#directory = directory
    this.#descriptor = Fs.openSync(Path.join(directory, "keys"), "w+", 0o600)
  }

  add(entries: Iterable<Entry>): number {
    let count = 0
    for (const { key, value } of entries) {
      Fs.writeFileSync(this.#descriptor, value)
      this.#places.set(key, { offset: this.#size, length: value.length })
      this.#size += value.length
      count++
    }
    return count
  }

  readonly get: Reader["get"] = async (key) => {
    const place = this.#places.get(key)
    if (place === undefined) return undefined
    const value = Buffer.allocUnsafe(place.length)
    Fs.readSync(this.#descriptor, value, 0, place.length, place.offset)
    return { value, version: "" }
  }

  /** Returns the path of the file, once it has passed its checksum. Call it once. */
  async finish(which: "latest" | "previous"): Promise<string> {
    const cache = new Cache(Path.join(this.#directory, "assembled.db"))
    try {
      const { copy } = (await Follower.readHead(this)).head
      if (which === "latest") await new Follower.Follower(this, cache).catchUp()
      else if (copy === undefined) throw new Error("it has no copy from before a migration or an import")
      else {
        await Follower.loadSnapshot(this, cache.file, copy)
        if (!Follower.matches(cache.file, copy)) throw new Error("its copy does not match its checksum")
      }
      return cache.file.path
    } finally {
      cache.close()
      Fs.closeSync(this.#descriptor)
    }
  }
}

export const isSqlite = (file: string): boolean => {
  const descriptor = Fs.openSync(file, "r")
  const start = Buffer.alloc(magic.length)
  try {
    Fs.readSync(descriptor, start)
  } finally {
    Fs.closeSync(descriptor)
  }
  return start.toString("latin1") === magic
}

/** Copies a database, including what its write-ahead log has. The copy is compact, and needs no other file. */
export const compact = (from: string, to: string): void => {
  using database = Staging.openFile(from, { readOnly: true })
  // A plain VACUUM would renumber the rows, which a search index may refer to.
  database.exec(`PRAGMA page_size = ${pageBytes}; PRAGMA auto_vacuum = NONE`)
  database.prepare("VACUUM INTO ?").run(to)
}

/** Gives a file the form that a node expects. */
export const normalize = (file: string): void => {
  using database = Staging.openFile(file)
  const setting = (name: string): unknown => database.prepare(`PRAGMA ${name}`).get()?.[name]
  if (setting("auto_vacuum") !== 0) database.exec("PRAGMA auto_vacuum = NONE; VACUUM")
  if (setting("encoding") !== "UTF-8") throw new Error("its text is in UTF-16: import a dump of it instead")
  const verdict = database.prepare("PRAGMA quick_check(1)").get()?.["quick_check"]
  if (verdict !== "ok") throw new Error(`it is damaged: ${String(verdict)}`)
  database.exec("PRAGMA journal_mode = WAL")
}

/** Builds the file to upload from a SQLite file or a dump, and returns its path. */
export const prepare = async (source: string, directory: string): Promise<string> => {
  const file = Path.join(directory, "upload.db")
  if (isSqlite(source)) compact(source, file)
  else await Import.load(file, TextFile.readChunks(source))
  normalize(file)
  return file
}
