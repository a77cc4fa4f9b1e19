/** Remembers a database's recent commits: the requests that they applied, and the chunks that they changed. PURE. */
import { chunkPages, type Receipt } from "../../../sdk/sql/Format.ts"

export interface Commit {
  readonly seq: number
  readonly id: string
  /** The size of its keys in the store. */
  readonly bytes: number
  readonly receipts: ReadonlyArray<Receipt>
}

/** How far back a retry can look, at most. */
export interface Window {
  readonly commits: number
  readonly bytes: number
}

export const defaultWindow: Window = { commits: 2048, bytes: 1024 * 1024 }

/** Replaying a commit costs as much as this many bytes, apart from its own. */
const commitWeight = 4096

export class History {
  /** The receipts are complete after this commit. */
  start: number
  /** The cost of replaying the log after the snapshot. */
  weight = 0
  readonly #window: Window
  /** In order. */
  readonly #commits = new Map<number, Commit>()
  readonly #outcomes = new Map<string, string | null>()
  /** The last commit that changed each chunk. It is complete for the commits after the snapshot. */
  readonly #changes = new Map<number, number>()
  #bytes = 0

  constructor(start: number, window: Window) {
    this.start = start
    this.#window = window
  }

  /** `pages` is undefined if the snapshot has the commit. */
  add(commit: Commit, pages: Iterable<number> | undefined): void {
    for (const page of pages ?? []) this.#changes.set(Math.floor(page / chunkPages), commit.seq)
    if (pages !== undefined) this.weight += commitWeight + commit.bytes

    this.#commits.set(commit.seq, commit)
    this.#bytes += commit.bytes
    for (const [request, outcome] of commit.receipts) this.#outcomes.set(request, outcome)
    for (const oldest of this.#commits.values()) {
      const fits = this.#commits.size <= this.#window.commits && this.#bytes <= this.#window.bytes
      if (fits || oldest === commit) break
      this.#commits.delete(oldest.seq)
      this.#bytes -= oldest.bytes
      this.start = oldest.seq
      for (const [request] of oldest.receipts) this.#outcomes.delete(request)
    }
  }

  /** Returns undefined if no commit after `start` has applied the request. */
  outcomeOf(request: string): string | null | undefined {
    return this.#outcomes.get(request)
  }

  idOf(seq: number): string | undefined {
    return this.#commits.get(seq)?.id
  }

  listChunksAfter(seq: number): ReadonlyArray<number> {
    return this.#changes.entries().filter(([, last]) => last > seq).map(([chunk]) => chunk).toArray()
  }
}
