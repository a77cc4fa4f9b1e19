/** Splits SQLite scripts into statements. */

/** Cloudflare's limit is 100 kB, but a row can be larger, and an export doubles the size of a blob. */
const maxStatementLength = 16 * 2 ** 20

const closers: Readonly<Record<string, string>> = { "'": "'", "\"": "\"", "`": "`", "[": "]", "--": "\n", "/*": "*/" }

/** Each script runs in one transaction already, and D1 rejects these statements. */
const isTransaction = (words: string): boolean => /^(?:BEGIN|COMMIT|END)\b/i.test(words)

/** Returns the complete statements, and the text that follows them. */
const scan = (text: string, onTransaction?: (isOpen: boolean) => void) => {
  const token = /--|\/\*|[\w$\u0080-\uffff]+|\S/g
  const statements: Array<string> = []
  let restAt = 0
  let start = 0
  /** The statement's first three tokens, and its last two. */
  let first: Array<string> = []
  let last: ReadonlyArray<string> = []
  for (let match; (match = token.exec(text)) !== null;) {
    const [word] = match
    if (word === "\0") throw new Error("the SQL contains a NUL character")
    const closer = Object.hasOwn(closers, word) ? closers[word] : undefined
    if (closer !== undefined) {
      const end = text.indexOf(closer, token.lastIndex)
      if (end === -1) break
      token.lastIndex = end + closer.length
      if (word.length === 2) continue
    }
    // The statements in a trigger's body end with semicolons too.
    if (word === ";" && (!/^CREATE (?:TEMP\w* )?TRIGGER\b/i.test(first.join(" ")) || /^;END$/i.test(last.join("")))) {
      if (isTransaction(first.join(" "))) onTransaction?.(first[0]?.toUpperCase() === "BEGIN")
      else if (first.length > 0) statements.push(text.slice(start, match.index))
      restAt = token.lastIndex
      first = []
      continue
    }
    if (first.length === 0) start = match.index
    if (first.length < 3) first.push(word)
    last = [last[1] ?? "", word]
  }
  return { statements, rest: text.slice(restAt) }
}

/** The last statement needs no semicolon. `BEGIN` and `COMMIT` are left out, after a call of `onTransaction`. */
export const split = (text: string, onTransaction?: (isOpen: boolean) => void): ReadonlyArray<string> => {
  const { rest, statements } = scan(`${text}\n;`, onTransaction)
  if (rest !== "") throw new Error("the SQL ends inside a string, a comment or a trigger")
  return statements
}

/** Like `split`, for a script that runs as one transaction. One that leaves its own open may be truncated. */
export const splitClosed = (text: string): ReadonlyArray<string> => {
  const transaction = { isOpen: false }
  const statements = split(text, (isOpen) => transaction.isOpen = isOpen)
  if (transaction.isOpen) throw new Error("it has a BEGIN but no COMMIT")
  return statements
}

/** Splits a script of any size. It is rejected as truncated if it ends inside a statement or a transaction. */
export async function* stream(chunks: AsyncIterable<string> | Iterable<string>): AsyncGenerator<ReadonlyArray<string>> {
  let pending = ""
  let scanned = 0
  const transaction = { isOpen: false }
  const track = (isOpen: boolean): void => void (transaction.isOpen = isOpen)

  for await (const chunk of chunks) {
    pending += chunk
    // A long statement is scanned again only once its text has doubled.
    if (pending.length < 2 * scanned) continue
    const { rest, statements } = scan(pending, track)
    if (rest.length > maxStatementLength) throw new Error(`a statement exceeds ${maxStatementLength / 2 ** 20} MiB`)
    pending = rest
    scanned = rest.length
    yield statements
  }

  const { rest, statements } = scan(`${pending}\n`, track)
  if (split(rest).length > 0) throw new Error("the last statement has no semicolon, so the file may be truncated")
  // A final COMMIT needs no semicolon.
  scan(`${rest};`, track)
  if (transaction.isOpen) throw new Error("the file has a BEGIN but no COMMIT, so it may be truncated: export it again")
  yield statements
}

const keysOff = /^PRAGMA\s+(?:\S+\.)?foreign_keys\s*[=(]\s*['"]?(?:off|false|no|0)\b/i

export const turnsOffKeys = (statements: ReadonlyArray<string>): boolean =>
  statements.some((statement) => keysOff.test(statement))

/** Whether a script defers foreign keys or turns them off to replace a table, as those of Drizzle and Prisma do. In D1,
 * dropping the old table would still run its `ON DELETE` actions on other tables. */
export const rebuildsTable = (statements: ReadonlyArray<string>): boolean => {
  const has = (pattern: RegExp): boolean => statements.some((statement) => pattern.test(statement))
  return (has(keysOff) || has(/^PRAGMA\s+defer_foreign_keys\b/i)) && has(/^DROP\s+TABLE\b/i) &&
    has(/^ALTER\b.*\bRENAME\s+TO\b|^INSERT\b[^']*\bSELECT\b/is)
}

/** Stays below D1's limit of 100 kB, at three bytes per character. */
const maxGroupLength = 30_000

const returnsNothing = (statement: string): boolean =>
  /^(?:INSERT|REPLACE|UPDATE|DELETE)\b/i.test(statement) && !/\bRETURNING\b/i.test(statement)

/** Groups consecutive writes. D1 spends far longer on each entry of a batch than SQLite does on a short statement. */
export const group = (statements: ReadonlyArray<string>): ReadonlyArray<ReadonlyArray<string>> => {
  const groups: Array<Array<string>> = []
  let room = 0
  for (const statement of statements) {
    const length = returnsNothing(statement) ? statement.length + 2 : maxGroupLength
    if (length > room) {
      groups.push([])
      room = maxGroupLength
    }
    groups.at(-1)?.push(statement)
    room -= length
  }
  return groups
}

/** A statement may end with a line comment. */
export const join = (statements: ReadonlyArray<string>): string => statements.join("\n;")

/** Matches the rows of `sqlite_schema` that belong to the user. */
export const isOwn = "name NOT GLOB '_cf_*' AND name NOT GLOB 'sqlite_*'"

/** Fails unless the input ends with `mark`. A pipe also ends when its writer dies, and part of a script may be valid. */
export async function* requireEnd(
  chunks: AsyncIterable<string> | Iterable<string>,
  mark: string
): AsyncGenerator<string> {
  let tail = ""
  for await (const chunk of chunks) {
    tail = (tail + chunk).slice(-mark.length)
    yield chunk
  }
  if (tail !== mark) throw new Error("only part of the SQL arrived, so the database is unchanged")
}

export const quoteText = (text: string): string => `'${text.replaceAll("'", "''")}'`
export const quoteName = (name: string): string => `"${name.replaceAll("\"", "\"\"")}"`

export const defaultHistory = "d1_migrations"

/** Creates the table of applied migrations, as Wrangler does. */
export const createHistory = (table: string): string =>
  `CREATE TABLE IF NOT EXISTS ${quoteName(table)} (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE, ` +
  "applied_at TIMESTAMP DEFAULT CURRENT_TIMESTAMP NOT NULL)"
