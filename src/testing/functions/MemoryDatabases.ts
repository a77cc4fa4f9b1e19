/** A test's SQL databases. They run the code of a node's, on the store in memory, and SQLite reads the virtual time. */
import * as DateTime from "effect/DateTime"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { DatabaseSync, type SQLInputValue } from "node:sqlite"
import type * as SqlLink from "../../contract/protocol/SqlLink.ts"
import { Database } from "../../runtime/executor/sql/Database.ts"
import * as Store from "../../runtime/executor/sql/Store.ts"
import type { Run } from "../../sdk/kv/Client.ts"
import * as Binding from "../../sdk/sql/Binding.ts"

/** SQLite's functions that read the clock, and the positions of their arguments that are times. */
const timeArguments: Readonly<Record<string, ReadonlyArray<number>>> = {
  date: [0],
  time: [0],
  datetime: [0],
  julianday: [0],
  unixepoch: [0],
  strftime: [1],
  timediff: [0, 1]
}
const keywords = { current_date: "date", current_time: "time", current_timestamp: "datetime" }

/** Replaces those functions with ones that pass the test's time to the originals. */
const useClock = (database: DatabaseSync, originals: DatabaseSync, now: () => number): void => {
  const call = (name: string, given: ReadonlyArray<SQLInputValue>) => {
    const values = [...given]
    for (const at of timeArguments[name] ?? []) {
      const time = DateTime.formatIso(DateTime.makeUnsafe(now()))
      const value = values[at]
      const word = typeof value === "string" ? value.toLowerCase() : undefined
      if (word === "subsec" || word === "subsecond") values.splice(at, 0, time)
      else if (at === values.length || word === "now") values[at] = time
    }
    const statement = originals.prepare(`SELECT ${name}(${values.map(() => "?").join()}) AS value`, {
      readBigInts: true
    })
    return statement.get(...values)?.["value"] ?? null
  }
  const options = { deterministic: true, varargs: true, useBigIntArguments: true }
  for (const name of Object.keys(timeArguments)) database.function(name, options, (...values) => call(name, values))
  for (const [keyword, name] of Object.entries(keywords)) database.function(keyword, () => call(name, []))
}

export class MemoryDatabases {
  readonly #run: Run
  readonly #now: () => number
  readonly #open = new Map<string, Database>()
  readonly #originals = new DatabaseSync(":memory:")
  readonly #directory = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-sql-"))
  #requests = 0

  /** `run` must not fail. */
  constructor(run: Run, now: () => number) {
    this.#run = run
    this.#now = now
  }

  /** Returns the outcome. Throws `SqlError`. */
  async send({ body, kind, namespace }: SqlLink.Request): Promise<Uint8Array> {
    const database = this.#open.getOrInsertComputed(namespace, () =>
      new Database({
        store: Store.make(this.#run, namespace),
        directory: Fs.mkdtempSync(Path.join(this.#directory, "db-")),
        now: this.#now,
        warn: () => {}, // The request's own failure says the same.
        onOpen: (opened) => useClock(opened, this.#originals, this.#now)
      }))
    const attempt = { id: String(this.#requests++), kind, after: Infinity, isRetry: false }
    const reply = await database.run(attempt, Buffer.from(body))
    if (reply._tag === "Outdated") throw new Error("an attempt that is never repeated cannot be outdated")
    return Binding.valueOf(reply)
  }

  async migrate(namespace: string, plan: SqlLink.Plan): Promise<void> {
    Binding.decodeOutcome(await this.send({ namespace, kind: "migrate", body: Buffer.from(JSON.stringify(plan)) }))
  }

  async close(): Promise<void> {
    for (const database of this.#open.values()) {
      await database.settle()
      database.close()
    }
    this.#originals.close()
    Fs.rmSync(this.#directory, { recursive: true, force: true })
  }
}
