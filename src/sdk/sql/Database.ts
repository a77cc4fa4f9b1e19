/** The interface of a SQL database, which is that of Cloudflare's D1. PURE. */

/** Describes what a statement did. */
export interface Meta {
  /** The number of rows that it changed, including those of triggers and foreign keys. */
  readonly changes: number
  /** Whether it changed a row or the schema. */
  readonly changed_db: boolean
  /** The rowid of the database's latest insert. Prefer `RETURNING`. */
  readonly last_row_id: number
  /** The time of the whole request, in milliseconds. */
  readonly duration: number
  /** The number of rows that it returned. */
  readonly rows_read: number
  readonly rows_written: number
  /** The size of the database, in bytes. */
  readonly size_after: number
  /** D1 has further fields. */
  readonly [field: string]: unknown
}

/** The rows of a statement. A failure rejects instead, so `success` is always true. */
export interface Result<Row = Record<string, unknown>> {
  readonly success: true
  readonly meta: Meta
  readonly results: Array<Row>
}

/** A statement with its parameters. Each method but `bind` runs it as a transaction of its own. */
export interface Statement {
  /** Returns a statement with these values for its parameters, in order, one for each. A boolean becomes 0 or 1. Bytes
   * become a blob, which is read as an array of numbers. */
  bind(...values: ReadonlyArray<unknown>): Statement
  /** Returns the first row, or null. */
  first<Row = Record<string, unknown>>(): Promise<Row | null>
  /** Returns one column of the first row, or null. */
  first<Value = unknown>(column: string): Promise<Value | null>
  all<Row = Record<string, unknown>>(): Promise<Result<Row>>
  /** The same as `all`. */
  run<Row = Record<string, unknown>>(): Promise<Result<Row>>
  /** Returns each row as an array, after one with the columns' names. */
  raw<Row = Array<unknown>>(options: { readonly columnNames: true }): Promise<[Array<string>, ...Array<Row>]>
  /** Returns each row as an array. */
  raw<Row = Array<unknown>>(options?: { readonly columnNames?: false }): Promise<Array<Row>>
}

/** Runs statements. Every read sees every acknowledged write. */
export interface Session {
  prepare(sql: string): Statement
  /** Runs statements as one transaction. If one fails, none takes effect. */
  batch<Row = Record<string, unknown>>(statements: ReadonlyArray<Statement>): Promise<Array<Result<Row>>>
  /** The same. better-auth's type for D1 needs this form. */
  batch<Row = Record<string, unknown>>(statements: Array<Statement>): Promise<Array<Result<Row>>>
}

/** A SQLite database that `"sql"` declares in `function.json`. Its methods reject with `SqlError`. */
export interface Database extends Session {
  /** Runs a script without parameters, as one transaction. */
  exec(sql: string): Promise<{ readonly count: number; readonly duration: number }>
  /** Exists for code that was written for D1's replicas. Every read is current anyway. */
  withSession(constraint?: string): Session & { getBookmark(): string | null }
  /** Always rejects. It exists because libraries require it in their types. Use `shoal sql export`. */
  dump(): Promise<never>
}
