/** Records which paths a copy has changed lately, so that two copies can compare only those.
 *
 * Each entry has the copy's total checksum before the change. Copies that once had the same checksum were equal then,
 * and can differ only in the paths that either has logged since.
 *
 * The log is only a hint: its readers check the result against the totals, and otherwise compare every key. It may
 * therefore have gaps. */
import type { DatabaseSync, StatementSync } from "node:sqlite"
import type { Landmark, LogPage, LogSpan } from "../KvSchemas.ts"

/** An entry's `position` is the size of all earlier entries. */
export const schema = "CREATE TABLE changes (position INTEGER PRIMARY KEY, checksum INTEGER, paths TEXT)"

/** `Paths` never produces this escape sequence. */
const separator = "\x01\x01"
const entryBytes = 16
const pageBytes = 256 * 1024
/** The ratio between the ages of two landmarks, and so the most that a reader goes back too far. */
const spacing = 1.1

const sizeOf = (paths: unknown): number => entryBytes + Buffer.byteLength(String(paths))

const queries = {
  last: "SELECT position, paths FROM changes ORDER BY position DESC LIMIT 1",
  append: "REPLACE INTO changes VALUES (?, ?, ?)",
  trim: "DELETE FROM changes WHERE position < ?",
  before: "SELECT position, checksum FROM changes WHERE position <= ? ORDER BY position DESC LIMIT 1",
  first: "SELECT position, checksum FROM changes ORDER BY position LIMIT 1",
  find: `SELECT position, checksum FROM changes WHERE checksum IN (SELECT value FROM json_each(?))
    ORDER BY position DESC LIMIT 1`,
  read: "SELECT paths FROM changes WHERE position >= ? AND position < ?"
}

const toLandmark = (row: Record<string, unknown> | undefined): Landmark | undefined =>
  row && { position: Number(row["position"]), checksum: Number(row["checksum"]) || 0 }

export class ChangeLog {
  readonly #statements: Readonly<Record<keyof typeof queries, StatementSync>>
  readonly #maxBytes: number
  /** The next entry's position. A rolled-back entry leaves a harmless hole. */
  #end: number

  constructor(database: DatabaseSync, maxBytes: number) {
    const prepared = Object.entries(queries).map(([name, sql]) => [name, database.prepare(sql)])
    this.#statements = Object.fromEntries(prepared)
    this.#maxBytes = maxBytes

    const last = this.#statements.last.get()
    this.#end = last === undefined ? 0 : Number(last["position"]) + sizeOf(last["paths"])
  }

  /** Call it in the transaction that changes the paths, with the total checksum before that. */
  append(paths: ReadonlyArray<string>, checksum: number): void {
    if (paths.length === 0) return
    const position = this.#end
    const text = paths.join(separator)
    this.#statements.append.run(position, checksum, text)
    this.#end += sizeOf(text)

    // Trimming in steps spares most transactions a page.
    const step = this.#maxBytes / 64
    if (Math.floor(position / step) < Math.floor(this.#end / step)) {
      this.#statements.trim.run(this.#end - this.#maxBytes)
    }
  }

  /** Samples the log, densely at its end. The first landmark is the present, which has the total `checksum`. */
  landmarks(checksum: number): ReadonlyArray<Landmark> {
    const found: Array<Landmark> = []
    let next: Landmark | undefined = { position: this.#end, checksum }
    for (let age = 0; next !== undefined; next = toLandmark(this.#statements.before.get(this.#end - age))) {
      found.push(next)
      age = 1 + Math.floor(spacing * Math.max(age, this.#end - next.position))
    }

    const first = toLandmark(this.#statements.first.get())
    return first === undefined ? found : [...found, first]
  }

  /** Returns both logs' entries since the copies were last equal, or undefined if they do not go back that far. */
  findFork(checksum: number, theirs: ReadonlyArray<Landmark>): { ours: LogSpan; theirs: LogSpan } | undefined {
    // Every copy was empty once, but a new one is filled faster in the order of its keys.
    const checksums = theirs.map((landmark) => landmark.checksum).filter((each) => each !== 0)
    const own = checksums.includes(checksum)
      ? { position: this.#end, checksum }
      : toLandmark(this.#statements.find.get(JSON.stringify(checksums)))

    const [present] = theirs
    const other = theirs.find((landmark) => landmark.checksum === own?.checksum)
    if (own === undefined || other === undefined || present === undefined) return undefined
    return { ours: { from: own.position, to: this.#end }, theirs: { from: other.position, to: present.position } }
  }

  read({ from, to }: LogSpan): LogPage {
    // Nothing older is left, and a damaged position must not cause endless empty pages.
    const start = Math.max(from, to - 2 * this.#maxBytes)
    const next = Math.min(to, start + pageBytes)
    const entries = this.#statements.read.all(start, next)
    return { paths: [...new Set(entries.flatMap(({ paths }) => String(paths).split(separator)))], next }
  }
}
