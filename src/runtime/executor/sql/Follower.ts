/** Keeps a cache equal to the database in the store. It serves nothing that does not add up to the checksum in `head`. */
import * as Format from "../../../sdk/sql/Format.ts"
import type { Cache } from "./Cache.ts"
import { defaultWindow, History, type Window } from "./History.ts"
import type { PageFile } from "./PageFile.ts"
import * as Patch from "./Patch.ts"
import type { Reader } from "./Store.ts"

/** The keys in the store are no valid database. Only a replacement repairs that. */
export class Corrupt extends Error {}

/** The keys changed while they were being read. */
export class Overtaken extends Error {}

export interface Position {
  readonly head: Format.Head
  /** Null while the key does not exist. */
  readonly version: string | null
}

const concurrentReads = 128
const maxPendingPages = 2048

export const readHead = async (store: Reader): Promise<Position> => {
  const found = await store.get(Format.keys.head)
  if (found === undefined) return { head: Format.empty, version: null }

  const head: Format.Head = JSON.parse(found.value.toString())
  if (head.format > Format.version) throw new Error("a later release of Shoal has written the database: upgrade")
  return { head, version: found.version }
}

/** Yields the values of `count` keys in order, and reads ahead. */
async function* readAll(store: Reader, count: number, keyOf: (at: number) => string) {
  const read = (start: number) => {
    const length = Math.max(0, Math.min(concurrentReads, count - start))
    const reading = Promise.all(Array.from({ length }, (_, at) => store.get(keyOf(start + at))))
    reading.catch(() => {}) // The caller sees the error, unless it has stopped before.
    return reading
  }
  for (let start = 0, next = read(0); start < count; start += concurrentReads) {
    const found = await next
    next = read(start + concurrentReads)
    for (const [at, each] of found.entries()) yield [start + at, each?.value] as const
  }
}

const decode = <A>(parse: () => A): A => {
  try {
    return parse()
  } catch (cause) {
    throw new Corrupt("a key cannot be decoded", { cause })
  }
}

/** Replaces a file with the chunks of a snapshot. A missing chunk has never had anything but zeros. */
export const loadSnapshot = async (store: Reader, file: PageFile, snapshot: Format.Snapshot): Promise<void> => {
  const { generation, pages } = snapshot
  file.clear()
  const keyOf = (index: number): string => Format.keys.chunk(generation, index)
  for await (const [index, value] of readAll(store, Format.countChunks(pages), keyOf)) {
    if (value !== undefined) file.write(index * Format.chunkPages, decode(() => Patch.unpack(value)))
  }
  file.resize(pages)
}

export const matches = (a: Format.Contents, b: Format.Contents): boolean => a.pages === b.pages && a.sum === b.sum

export class Follower {
  /** The commit that the cache reflects, or undefined until it is loaded. */
  position: Position | undefined
  history: History
  readonly cache: Cache
  readonly #store: Reader
  readonly window: Window

  constructor(store: Reader, cache: Cache, window: Window = defaultWindow) {
    this.#store = store
    this.cache = cache
    this.window = window
    this.history = new History(0, window)
  }

  /** Makes the next `catchUp` load everything. */
  forget(): void {
    this.position = undefined
    this.cache.disconnect()
  }

  /** Brings the cache to a commit that was the latest at some time during this call. */
  async catchUp(): Promise<Position> {
    const latest = await readHead(this.#store)
    const known = this.position?.head
    if (known?.id === latest.head.id) return this.position = latest

    this.forget()
    const isNear = known !== undefined && known.seq < latest.head.seq && known.seq >= latest.head.trimmed
    return this.position = isNear && await this.#replay(known, latest.head) ? latest : await this.#load(latest)
  }

  /** A fold may be writing chunks meanwhile, so the log must be replayed up to a commit that is later than all of them. */
  async #load(before: Position): Promise<Position> {
    const { base, trimmed } = before.head
    await loadSnapshot(this.#store, this.cache.file, base)
    const latest = await readHead(this.#store)
    const start = Math.min(base.seq, latest.head.seq, Math.max(trimmed, latest.head.trimmed))
    this.history = new History(start, this.window)
    if (await this.#replay({ seq: start }, latest.head, base.seq)) return latest

    const { version } = await readHead(this.#store)
    throw version === before.version ? new Corrupt("its keys do not add up to its checksum") : new Overtaken()
  }

  /** Applies the commits after `from`, apart from those that the file has, up to `skipped`. Returns whether the result
   * is `head`. */
  async #replay(
    from: { readonly seq: number; readonly id?: string },
    head: Format.Head,
    skipped = 0
  ): Promise<boolean> {
    const { file } = this.cache
    const pending = new Map<number, Buffer>()
    const flush = (): void => {
      for (const [number, page] of pending) file.write(number, page)
      pending.clear()
    }

    let parent = from.id
    const keyOf = (at: number): string => Format.keys.log(from.seq + 1 + at)
    for await (const [at, value] of readAll(this.#store, head.seq - from.seq, keyOf)) {
      if (value === undefined) return false
      const seq = from.seq + 1 + at
      const last = decode(() => Patch.decode(value))
      const { commit } = last
      if (commit === undefined) return false
      const follows = commit.parent !== null && (parent === undefined || commit.parent === parent)
      if (seq > skipped && !follows) return false

      const pages = new Set<number>()
      const receipts: Array<Format.Receipt> = []
      const add = (segment: Patch.Segment): void => {
        receipts.push(...segment.receipts)
        if (seq <= skipped) return
        Patch.apply(segment.patch, (number) => {
          pages.add(number)
          return pending.getOrInsertComputed(number, () => file.read(number, 1))
        })
        if (pending.size > maxPendingPages) flush()
      }

      let bytes = value.length
      for await (
        const [, part] of readAll(this.#store, commit.parts, (index) => Format.keys.part(seq, commit.id, index))
      ) {
        if (part === undefined) return false
        add(decode(() => Patch.decode(part)))
        bytes += part.length
      }
      add(last)
      this.history.add({ seq, id: commit.id, bytes, receipts }, seq > skipped ? pages : undefined)
      parent = commit.id
    }

    flush()
    file.resize(head.pages)
    if (!matches(file, head)) return false
    file.verify()
    return true
  }
}
