/** The requests to a SQL database, on their way to the process that has it open. Gateways pass bodies on unread.
 * Statements, parameters and results must never be logged. PURE. */

export const maxRequestBytes = 8 * 1024 * 1024
export const maxResultBytes = 16 * 1024 * 1024
/** The process of a database, including the results that it is building. */
export const memoryMb = 256

/** Functions send only a `query`. The others come from the admin API:
 * - `command`: a query with an operator's time limit.
 * - `migrate`: a `Plan`.
 * - `upload`: a part of a file, after its `Upload` and a line feed.
 * - `replace`: a `Replacement`.
 * - `cancel`: ends the request that has the same ID, if SQLite is still running it. */
export const kinds = ["query", "command", "migrate", "upload", "replace", "cancel"] as const
export type Kind = typeof kinds[number]

/** One thread runs a database's requests, so each delays all others. */
export const limitMsOf = (kind: Kind): number => kind === "query" ? 10_000 : 600_000

/** The head of an instance's frame. Until the gateway has authorized it, `namespace` is the name of a binding. */
export interface Query {
  readonly _tag: "Query"
  readonly namespace: string
}

export interface Request {
  readonly namespace: string
  readonly kind: Kind
  readonly body: Uint8Array
}

/** One attempt to run a request. All attempts of a request apply it at most once between them. */
export interface Attempt {
  readonly id: string
  readonly kind: Kind
  /** The number of a commit that preceded all attempts. Only the later ones can contain the request. */
  readonly after: number
  /** Whether an earlier attempt may have applied the request, or may still do so. */
  readonly isRetry: boolean
}

/** After `unavailable`, a write may have taken effect. Otherwise, nothing changed. */
export type Reason = "too-large" | "full" | "timeout" | "damaged" | "overloaded" | "unavailable"

export interface Failure {
  readonly _tag: "Failure"
  readonly reason: Reason
  readonly message: string
  /** Set if another node may do better as the database's owner. */
  readonly isOwnersFault?: true
}

/** The request has run. `value` is its `Outcome`, as JSON. */
export interface Done {
  readonly _tag: "Done"
  /** The number of the latest commit. */
  readonly seq: number
  readonly value: Uint8Array
}

/** The attempt was not run, because the log no longer reaches back to its `after`. */
export interface Outdated {
  readonly _tag: "Outdated"
  readonly seq: number
}

/** An attempt that is `overloaded` or `unavailable` is worth repeating. */
export type Reply = Done | Outdated | Failure

export const failure = (reason: Reason, message: string): Failure => ({ _tag: "Failure", reason, message })

export const canceled: Failure = failure("timeout", "the request was canceled")

export const ownersFault = (reason: Reason, message: string): Failure => ({
  ...failure(reason, message),
  isOwnersFault: true
})

/** A blob is in Base64. */
export type Value = null | number | string | { readonly blob: string }

/** The body of a query is a list of these, which run as one transaction. The parameters belong to the last statement in
 * the text. */
export type Statement = readonly [sql: string, ...parameters: ReadonlyArray<Value>]

/** The result of the last statement in a text. `count` and `changes` cover all of them. */
export interface Rows {
  readonly columns: ReadonlyArray<string>
  readonly rows: ReadonlyArray<ReadonlyArray<Value>>
  readonly count: number
  readonly changes: number
  readonly lastRowId: number
  /** Whether the statements changed a row or the schema. */
  readonly hasChanged: boolean
  /** The size of the database. */
  readonly bytes: number
}

/** After an `error`, the database is unchanged. `code` is SQLite's extended result code. */
export type Outcome<A> = { readonly result: A } | { readonly error: string; readonly code?: number }

export interface Migration {
  readonly name: string
  readonly statements: ReadonlyArray<string>
  /** Set if another function has a different migration of this name for the database. It explains that. */
  readonly clash?: string | undefined
}

export interface Plan {
  /** The table that lists the applied migrations. */
  readonly table: string
  readonly migrations: ReadonlyArray<Migration>
  /** How many of the first migrations are only to be recorded. */
  readonly marked?: number
  /** Runs migrations even if the data may have had them. */
  readonly isForced?: boolean
  /** Only lists the migrations that would run, as `pending`. */
  readonly isDryRun?: boolean
}

/** The file of a version that has the `Plan` of each binding with migrations. */
export const plansFile = ".shoal/migrations.json"

export interface Upload {
  readonly upload: string
  readonly offset: number
}

/** Replaces a database with an uploaded file. */
export interface Replacement {
  readonly upload: string
  readonly size: number
  readonly crc: number
  readonly plans: ReadonlyArray<Plan>
  /** How to handle migrations that have not been applied to the file. */
  readonly onPending: "run" | "skip" | "refuse"
  /** Whether the database may have rows. */
  readonly overwrites: boolean
  /** Only checks that rows are not in the way. */
  readonly isDryRun: boolean
}

/** Ends the error of a replacement that would have overwritten rows. */
export const notEmpty = "has rows. To replace the whole database, pass --overwrite"

/** The result of `migrate` and `replace`. */
export interface Changed {
  readonly migrations: ReadonlyArray<string>
  /** The migrations that were skipped. */
  readonly pending: ReadonlyArray<string>
  /** Whether the previous contents were kept as the database's copy. */
  readonly hasCopy: boolean
}

/** A recent failure of a database, for `shoal doctor`. */
export interface Trouble extends Pick<Failure, "message" | "reason"> {
  readonly namespace: string
}
