/** The keys that hold a SQLite database in its namespace. They are the only truth: every file is a cache.
 *
 *   head                the latest commit, and where the snapshot is
 *   log/SEQ             the bytes that a commit changed, and the receipts of its requests
 *   part/SEQ/ID/I       the start of a large commit, stored before it
 *   chunk/GENERATION/N  32 KiB of the file, as of `base` or any later commit
 *
 * Setting bytes is safe to repeat, so the chunks and the log after `base` always add up to the latest file. Every change
 * to these keys is conditional on the version of `head`. PURE. */

export const version = 1
export const pageBytes = 4096
export const chunkPages = 8

/** The size and the checksum of a whole file. */
export interface Contents {
  readonly pages: number
  readonly sum: number
}

export interface Snapshot {
  /** Starts with the number of the commit that first named it. */
  readonly generation: string
  readonly pages: number
}

/** The database as it was before a migration or a replacement. `at` is in Unix milliseconds. */
export interface Copy extends Snapshot, Contents {
  readonly at: number
}

export interface Head extends Contents {
  readonly format: number
  readonly seq: number
  /** Random, so that two histories never agree by chance. */
  readonly id: string
  readonly base: Snapshot & { readonly seq: number }
  /** The generation that the next fold writes. It differs from that of `base` while that is the copy. */
  readonly target: string
  /** The log is complete after this commit. */
  readonly trimmed: number
  readonly copy?: Copy | undefined
}

/** Tells a later attempt that a request has been applied. A large outcome is left out. */
export type Receipt = readonly [request: string, outcome: string | null]

/** Starts the value of a log entry or a part. The changed bytes follow it. */
export interface Header {
  readonly receipts: ReadonlyArray<Receipt>
  readonly commit?: {
    readonly id: string
    /** The ID of the commit that it changes, or null if it starts from a snapshot of its own. */
    readonly parent: string | null
    readonly pages: number
    readonly parts: number
  }
}

const pad = (number: number): string => String(number).padStart(12, "0")

export const keys = {
  head: "head",
  log: (seq: number): string => `log/${pad(seq)}`,
  part: (seq: number, id: string, index: number): string => `part/${pad(seq)}/${id}/${index}`,
  chunk: (generation: string, index: number): string => `chunk/${generation}/${index}`
} as const

export const generationOf = (seq: number, id: string): string => `${pad(seq)}-${id}`

/** Returns the commit number that follows a key's prefix. */
export const seqOf = (key: string): number => parseInt(key.slice(key.indexOf("/") + 1), 10)

const first = generationOf(0, "first")

export const empty: Head = {
  format: version,
  seq: 0,
  id: "",
  pages: 0,
  sum: 0,
  base: { generation: first, pages: 0, seq: 0 },
  target: first,
  trimmed: 0
}

export const countChunks = (pages: number): number => Math.ceil(pages / chunkPages)
