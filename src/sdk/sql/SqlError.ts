/** The error of a request to a database. Its message has the form of D1's, which libraries look for. PURE. */

/** Why a request failed. `sql` means that SQLite rejected a statement. After `unavailable`, a write may have taken
 * effect. Otherwise, nothing changed. */
export type Code =
  | "sql"
  | "invalid"
  | "unbound"
  | "too-large"
  | "timeout"
  | "full"
  | "overloaded"
  | "unavailable"
  | "damaged"

/** A request to a database failed. The message never quotes a parameter. */
export class SqlError extends Error {
  override readonly name = "SqlError"
  readonly code: Code
  /** SQLite's extended result code. */
  readonly errno: number | undefined

  constructor(code: Code, message: string, errno?: number) {
    super(`D1_ERROR: ${message}`, { cause: new Error(message) })
    this.code = code
    this.errno = errno
  }

  /** Also matches the errors of `env`, which come from the node's copy of this class. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return value instanceof Error && value.name === "SqlError" && "errno" in value
  }
}

const names: Readonly<Record<number, string>> = {
  1: "ERROR",
  11: "CORRUPT",
  13: "FULL",
  18: "TOOBIG",
  19: "CONSTRAINT",
  20: "MISMATCH",
  23: "AUTH",
  25: "RANGE"
}
const constraints = " CHECK COMMITHOOK FOREIGNKEY FUNCTION NOTNULL PRIMARYKEY TRIGGER UNIQUE VTAB ROWID PINNED DATATYPE"

/** Adds the names of SQLite's codes. */
export const fromSqlite = (message: string, errno = 0): SqlError => {
  const name = names[errno & 0xff]
  const constraint = name === "CONSTRAINT" ? constraints.split(" ")[errno >> 8] : undefined
  const extended = constraint ? ` (extended: SQLITE_CONSTRAINT_${constraint})` : ""
  return new SqlError("sql", name === undefined ? message : `${message}: SQLITE_${name}${extended}`, errno || undefined)
}
