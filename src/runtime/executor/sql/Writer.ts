/** Changes a database in the store. Every write is conditional on `head`, so any number of processes may try at once,
 * and one that is behind only fails. */
import * as Format from "../../../sdk/sql/Format.ts"
import type { Draft } from "./Cache.ts"
import type { Follower, Position } from "./Follower.ts"
import { History } from "./History.ts"
import * as Patch from "./Patch.ts"
import type { Change, Store } from "./Store.ts"

type Put = readonly [key: string, value: Uint8Array]

/** With one more page or receipt, a segment still fits in a value. */
const segmentBytes = 44 * 1024
export const maxOutcomeBytes = 8 * 1024
/** With one more value, a batch still fits in a transaction. */
const batchBytes = 512 * 1024
const batchKeys = 64

/** Groups values into transactions. */
export function* toBatches(puts: Iterable<Put>): Generator<ReadonlyArray<Put>> {
  let batch: Array<Put> = []
  let bytes = 0
  for (const put of puts) {
    bytes += put[1].length
    if (batch.push(put) < batchKeys && bytes < batchBytes) continue
    yield batch
    batch = []
    bytes = 0
  }
  if (batch.length > 0) yield batch
}

/** Yields a commit's parts, and then its log entry. */
function* toSegments(
  { id, pages, parent, seq }: Pick<Format.Head, "id" | "pages" | "seq"> & { readonly parent: string | null },
  items: Iterable<Buffer | Format.Receipt>
): Generator<Put> {
  let parts = 0
  let bytes = 0
  const patches: Array<Buffer> = []
  const receipts: Array<Format.Receipt> = []
  for (const item of items) {
    if (Buffer.isBuffer(item)) patches.push(item)
    else receipts.push(item)
    bytes += Buffer.isBuffer(item) ? item.length : Buffer.byteLength(JSON.stringify(item))
    if (bytes < segmentBytes) continue

    yield [Format.keys.part(seq, id, parts++), Patch.encode({ receipts: receipts.splice(0) }, patches.splice(0))]
    bytes = 0
  }
  yield [Format.keys.log(seq), Patch.encode({ receipts, commit: { id, parent, pages, parts } }, patches)]
}

export interface Commit {
  readonly receipts: ReadonlyArray<Format.Receipt>
  readonly usesReserve: boolean
  /** Keeps the snapshot as the copy. The log must have been folded. `at` is in Unix milliseconds. */
  readonly copy?: { readonly at: number } | undefined
}

export class Writer {
  readonly store: Store
  readonly follower: Follower
  /** Set once it has stored keys ahead of their commit, which may have failed. */
  hasLeftovers = false
  readonly #makeId: () => string

  constructor(store: Store, follower: Follower, makeId: () => string) {
    this.#makeId = makeId
    this.store = store
    this.follower = follower
  }

  get position(): Position {
    const { position } = this.follower
    if (position === undefined) throw new Error("the database has not been loaded")
    return position
  }

  /** Writes keys that `head` does not refer to yet, or no longer does. */
  async write(change: Omit<Change, "version">, { version }: Position = this.position): Promise<void> {
    this.hasLeftovers = true
    await this.store.commit({ ...change, version })
  }

  async #setHead(head: Format.Head, change: Omit<Change, "version">, from: Position): Promise<void> {
    const puts: ReadonlyArray<Put> = [...change.puts ?? [], [Format.keys.head, Buffer.from(JSON.stringify(head))]]
    this.follower.position = { head, version: await this.store.commit({ ...change, puts, version: from.version }) }
  }

  /** Changes where the database is stored, but not what it contains. */
  update(fields: Partial<Pick<Format.Head, "base" | "copy" | "target" | "trimmed">>): Promise<void> {
    return this.#setHead({ ...this.position.head, ...fields }, { usesReserve: true }, this.position)
  }

  /** Stores a draft, and then moves it into the cache. After a failure, discard it. */
  async commit(draft: Draft, { copy, receipts, usesReserve }: Commit): Promise<void> {
    const { cache, history } = this.follower
    const from = this.position
    const { head: parent } = from
    const seq = parent.seq + 1
    const id = this.#makeId()
    const head: Format.Head = {
      ...parent,
      seq,
      id,
      pages: draft.pages,
      sum: draft.sum,
      ...copy && {
        copy: { generation: parent.base.generation, pages: parent.pages, sum: parent.sum, at: copy.at },
        target: Format.generationOf(seq, id)
      }
    }

    let bytes = 0
    const items = Iterator.concat(cache.patchesOf(draft), receipts)
    for (const puts of toBatches(toSegments({ ...head, parent: parent.id }, items))) {
      bytes += puts.reduce((sum, [, value]) => sum + value.length, 0)
      const isLast = puts.at(-1)?.[0] === Format.keys.log(seq)
      await (isLast ? this.#setHead(head, { puts, usesReserve }, from) : this.write({ puts, usesReserve }, from))
    }

    history.add({ seq, id, bytes, receipts }, draft.frames.keys())
    try {
      cache.accept(draft)
    } catch {
      // The commit stands. Loading it again reports a lasting fault of the disk.
      this.follower.forget()
    }
  }

  /** Returns the cache's chunks with these numbers, each read and verified only when it is needed. */
  chunksOf(generation: string, indexes: Iterable<number>): Iterable<Put> {
    const { file } = this.follower.cache
    return Iterator.from(indexes).map((index) => [
      Format.keys.chunk(generation, index),
      Patch.pack(file.read(index * Format.chunkPages, Format.chunkPages))
    ])
  }

  /** Stores the whole cache as a new generation, and only then switches to it, so that two histories never mix. */
  async replace(from: Position, { copy, receipts }: Omit<Commit, "usesReserve">): Promise<void> {
    const { pages, sum } = this.follower.cache.file
    const { head: parent } = from
    const seq = parent.seq + 1
    const id = this.#makeId()
    const generation = Format.generationOf(seq, id)
    for (const puts of toBatches(this.chunksOf(generation, Array(Format.countChunks(pages)).keys()))) {
      await this.write({ puts, usesReserve: false }, from)
    }

    const head: Format.Head = {
      ...parent,
      seq,
      id,
      pages,
      sum,
      base: { generation, pages, seq },
      target: generation,
      trimmed: parent.seq,
      ...copy && { copy: { generation: parent.base.generation, pages: parent.pages, sum: parent.sum, at: copy.at } }
    }
    const puts = [...toSegments({ ...head, parent: null }, receipts)]
    await this.#setHead(head, { puts, usesReserve: true }, from)
    this.follower.history = new History(parent.seq, this.follower.window)
    this.follower.history.add({ seq, id, bytes: 0, receipts }, undefined)
  }
}
