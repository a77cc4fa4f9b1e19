/** Runs callers' statements on a SQLite file in WAL mode. Each caller gets a transaction of its own, because with
 * savepoints, a deferred foreign key or `OR ROLLBACK` would fail its neighbors. */
import { constants, DatabaseSync, type SQLInputValue, type SQLOutputValue, type StatementSync } from "node:sqlite"
import * as KvLink from "../../../contract/protocol/KvLink.ts"
import type * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import * as Bounded from "../../../os/Bounded.ts"
import * as SqliteError from "../../../os/SqliteError.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { pageBytes } from "../../../sdk/sql/Format.ts"
import * as Parameters from "../../../sdk/sql/Parameters.ts"
import * as Script from "../../../sdk/sql/Script.ts"
import type { PageFile } from "./PageFile.ts"

const maxCached = 200
const maxCachedLength = 20_000
const maxValueBytes = 4 * 1024 * 1024

/** These would outlast their transaction, so they are turned off after it. */
const switches =
  "case_sensitive_like ignore_check_constraints legacy_alter_table recursive_triggers reverse_unordered_selects".split(
    " "
  )
const pragmas = new Set([
  ...switches,
  ..."application_id data_version defer_foreign_keys foreign_key_check foreign_key_list foreign_keys".split(" "),
  ..."freelist_count index_info index_list index_xinfo integrity_check optimize quick_check".split(" "),
  ..."table_info table_list table_xinfo user_version".split(" ")
])
const readablePragmas = new Set(["journal_mode", "page_count", "page_size"])

const noTransactions = "a transaction cannot span requests: pass its statements to batch()"
const earlyParameters =
  "When executing multiple SQL statements in a single call, only the last statement can have parameters."
const noTemporary = "temporary tables, views and triggers are not supported"
const refusals: ReadonlyMap<number, string> = new Map([
  [constants.SQLITE_TRANSACTION, noTransactions],
  [constants.SQLITE_SAVEPOINT, noTransactions],
  [constants.SQLITE_ATTACH, "ATTACH is not supported"],
  [constants.SQLITE_DETACH, "DETACH is not supported"],
  [constants.SQLITE_CREATE_TEMP_TRIGGER, noTemporary]
])
const reads: ReadonlySet<number> = new Set([
  constants.SQLITE_SELECT,
  constants.SQLITE_READ,
  constants.SQLITE_FUNCTION,
  constants.SQLITE_RECURSIVE
])

const findRefusal = (action: number, name: string | null, value: string | null, schema: string | null) => {
  if (action === constants.SQLITE_INSERT && schema === "temp") return noTemporary
  if (action !== constants.SQLITE_PRAGMA) return refusals.get(action)
  const pragma = name?.toLowerCase() ?? ""
  return pragmas.has(pragma) || (value === null && readablePragmas.has(pragma))
    ? undefined
    : `PRAGMA ${pragma} is not supported`
}

// Zeroed pages compress to nothing, so deleting rows frees space in the store.
const settings = `PRAGMA locking_mode = EXCLUSIVE; PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL;
  PRAGMA wal_autocheckpoint = 0; PRAGMA secure_delete = ON; PRAGMA cache_size = -8192;
  PRAGMA max_page_count = ${KvLink.defaultStoreBytes / pageBytes}; SELECT count(*) FROM sqlite_schema`

const toInput = (value: SqlLink.Value): SQLInputValue =>
  typeof value === "object" && value !== null ? Buffer.from(value.blob, "base64") : value

const toOutput = (value: SQLOutputValue): SqlLink.Value =>
  value instanceof Uint8Array ? { blob: value.toBase64() } : value as SqlLink.Value

/** A text that starts with a word and has no inner semicolon is one statement. */
const split = (sql: string): ReadonlyArray<string> =>
  /;\s*\S/.test(sql) || !/^\s*\w/.test(sql)
    ? Script.split(sql, () => {
      throw new Error(noTransactions)
    })
    : [sql]

interface Prepared {
  readonly statement: StatementSync
  readonly parameters: Parameters.Parameters
  readonly isWrite: boolean
  /** Whether it is known to leave the schema alone. */
  readonly keepsSchema: boolean
}

export interface Transaction<A> {
  readonly outcome: SqlLink.Outcome<A>
  /** Whether it could have changed the database, had that been in another state. */
  readonly isWrite: boolean
}

export interface Options {
  /** Lets a test replace SQLite's clock. */
  readonly onOpen?: ((database: DatabaseSync) => void) | undefined
}

export class Connection {
  readonly #file: PageFile
  readonly #database: DatabaseSync
  readonly #prepared = new Map<string, Prepared>()
  readonly #own = new Map<string, StatementSync>()
  #isOwn = false
  /** The actions that the authorizer has seen since the latest statement was prepared. */
  readonly #actions = new Set<number>()
  #refusal: string | undefined
  #hasPragma = false
  #counters = { changes: 0, lastRowId: 0 }

  constructor(file: PageFile, { onOpen }: Options) {
    this.#file = file
    this.#database = new DatabaseSync(file.path, {
      allowBareNamedParameters: false,
      defensive: true,
      enableDoubleQuotedStringLiterals: true,
      returnArrays: true,
      limits: { attach: 0, length: maxValueBytes }
    })
    try {
      onOpen?.(this.#database)
      this.#database.exec(settings)
    } catch (error) {
      this.#database.close()
      throw error
    }
    this.#database.setAuthorizer((action, name, value, schema) => {
      if (this.#isOwn) return constants.SQLITE_OK
      const refusal = findRefusal(action, name, value, schema)
      this.#refusal ??= refusal
      this.#hasPragma ||= action === constants.SQLITE_PRAGMA && switches.includes(name?.toLowerCase() ?? "")
      this.#actions.add(action)
      return refusal === undefined ? constants.SQLITE_OK : constants.SQLITE_DENY
    })
  }

  #asOwner<A>(act: () => A): A {
    this.#isOwn = true
    try {
      return act()
    } finally {
      this.#isOwn = false
    }
  }

  /** Runs a fixed statement without the authorizer, and returns its first row. */
  own(sql: string): ReadonlyArray<unknown> {
    return this.#asOwner(() =>
      Object(this.#own.getOrInsertComputed(sql, () => this.#database.prepare(sql)).get() ?? [])
    )
  }

  #prepare(sql: string): Prepared {
    this.#actions.clear()
    const statement = this.#database.prepare(sql)
    const isWrite = !this.#actions.has(constants.SQLITE_SELECT) || !this.#actions.isSubsetOf(reads)
    // The arguments of a virtual table are free text.
    const parameters = this.#actions.has(constants.SQLITE_CREATE_VTABLE) ? [] : Parameters.find(sql)
    const keepsSchema = /^\s*(?:select|with|insert|replace|update|delete)\b/i.test(sql)
    const prepared = { statement, parameters, isWrite, keepsSchema }
    // A pragma takes effect when it is prepared.
    const isCached = sql.length <= maxCachedLength && !this.#actions.has(constants.SQLITE_PRAGMA)
    if (isCached) Bounded.set(this.#prepared, sql, prepared, maxCached)
    return prepared
  }

  /** Whether there are texts, and each is one statement that only reads. */
  isRead(texts: ReadonlyArray<string>): boolean {
    const isSelect = (sql: string): boolean => {
      try {
        // Preparing a pragma would run it.
        return /^\s*(?:select|with)\b[^;]*;?\s*$/i.test(sql) && !(this.#prepared.get(sql) ?? this.#prepare(sql)).isWrite
      } catch {
        return false // Running it reports the error.
      }
    }
    return texts.length > 0 && texts.every(isSelect)
  }

  /** Runs a text inside `transact`. */
  execute([sql, ...values]: SqlLink.Statement): SqlLink.Rows {
    const texts = this.#prepared.has(sql) ? [sql] : split(sql)
    const before = this.#counters.changes
    let isWrite = false
    let schemaBefore: unknown
    let last: Pick<SqlLink.Rows, "columns" | "rows"> | undefined
    for (const [at, text] of texts.entries()) {
      const { isWrite: writes, keepsSchema, parameters, statement } = this.#prepared.get(text) ?? this.#prepare(text)
      const isLast = at === texts.length - 1
      if (!isLast && parameters.length > 0) throw new Error(earlyParameters)
      if (!keepsSchema) schemaBefore ??= this.#readSchemaVersion()

      const { named, others } = Parameters.bind(parameters, isLast ? values.map(toInput) : [])
      const rows: ReadonlyArray<ReadonlyArray<SQLOutputValue>> = Object(
        named === undefined ? statement.all(...others) : statement.all(named, ...others)
      )
      isWrite ||= writes
      last = { columns: statement.columns().map(({ name }) => name), rows: rows.map((row) => row.map(toOutput)) }
    }
    if (last === undefined) throw new Error("No SQL statements detected.")
    if (isWrite) this.#count()
    const { changes, lastRowId } = this.#counters
    const hasChanged = changes > before || (schemaBefore !== undefined && schemaBefore !== this.#readSchemaVersion())
    const pages = isWrite ? Number(this.own("PRAGMA page_count")[0]) : this.#file.pages
    const bytes = pages * pageBytes
    const { columns, rows } = last
    return { columns, rows, count: texts.length, changes: changes - before, lastRowId, hasChanged, bytes }
  }

  #readSchemaVersion(): unknown {
    return this.own("PRAGMA schema_version")[0]
  }

  #count(): void {
    const [changes, lastRowId] = this.own("SELECT total_changes(), CAST(last_insert_rowid() AS REAL)")
    this.#counters = { changes: Number(changes), lastRowId: Number(lastRowId) }
  }

  /** Runs `act` as one transaction, for these texts. Throws only if the file or the disk is at fault.
   *
   * SQLite ignores `PRAGMA foreign_keys` in a transaction, so replacing a table would delete the rows that refer to it.
   * A transaction that turns the keys off runs without their actions, and checks the keys at its end. */
  transact<A>(texts: ReadonlyArray<string>, act: () => A): Transaction<A> {
    const isWrite = !this.isRead(texts)
    let suspendsKeys = false
    this.#refusal = undefined
    try {
      const hasPragma = isWrite && texts.some((sql) => /\bpragma\b/i.test(sql))
      const statements = hasPragma ? texts.flatMap((sql) => Script.split(sql)) : []
      suspendsKeys = hasPragma && (Script.turnsOffKeys(statements) || Script.rebuildsTable(statements))
      if (suspendsKeys) this.#database.exec("PRAGMA foreign_keys = OFF")
      if (isWrite) this.own("BEGIN")
      const result = act()
      if (suspendsKeys) this.#checkKeys()
      if (isWrite) this.own("COMMIT")
      return { outcome: { result }, isWrite }
    } catch (error) {
      if (this.#database.isTransaction) this.own("ROLLBACK")
      // SQLite also calls an intact file corrupt, as when a full-text index does not match its table.
      if (SqliteError.is(error, "corrupt")) this.#file.scan()
      else if (SqliteError.isDiskFault(error) && !SqliteError.is(error, "full", "readOnly")) throw error
      this.#count()
      return { outcome: this.#explain(error), isWrite }
    } finally {
      if (suspendsKeys) this.#database.exec("PRAGMA foreign_keys = ON")
      if (this.#hasPragma) this.#database.exec(switches.map((name) => `PRAGMA ${name} = OFF`).join(";"))
      this.#hasPragma = false
    }
  }

  #checkKeys(): void {
    const [table, parent] = this.own(`SELECT "table", parent FROM pragma_foreign_key_check`)
    if (typeof table !== "string") return
    throw new Error(`FOREIGN KEY constraint failed: a row of ${table} refers to a missing row of ${String(parent)}`)
  }

  #explain(error: unknown): SqlLink.Outcome<never> {
    if (SystemError.codeOf(error) === "ERR_OUT_OF_RANGE") {
      return { error: "an integer is too large for a JavaScript number: select it with CAST(… AS TEXT)" }
    }
    const message = this.#refusal === undefined ? SystemError.messageOf(error) : `not authorized: ${this.#refusal}`
    return { error: message, ...SqliteError.extendedCodeOf(error) > 0 && { code: SqliteError.extendedCodeOf(error) } }
  }

  close(): void {
    this.#database.close()
  }
}
