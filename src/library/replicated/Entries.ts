/** The records of a full copy: live entries, and tombstones for the latest removals and expiries. Values stay encoded, so a member can
 * store and pass on a value that it cannot decode. PURE. */
import type { Dot } from "../cluster/state/Version.ts"
import * as TextHash from "../swim/TextHash.ts"

/** A key's latest write. */
export interface Entry extends Dot {
  readonly key: string
  /** The value's JSON, or null if the key was removed. */
  readonly text: string | null
  /** On this member's monotonic clock. A tombstone has it only if its entry expired. */
  readonly expiresAt: number | undefined
  /** Set by the first read. A layer that is built again has another codec, and maybe another schema. */
  decoded: { readonly value: unknown; readonly codec: object } | undefined
}

export const make = (key: string, text: string | null, { sequence, writer }: Dot, expiresAt?: number): Entry => ({
  key,
  text,
  writer,
  sequence,
  expiresAt,
  decoded: undefined
})

/** The lifetime of an entry that never expires, in a write that would otherwise keep the current one. */
export const forever = Number.MAX_SAFE_INTEGER

/** An absent key. As a change, it deletes the key without leaving a tombstone, so it never wins a conflict. */
export const absent = (key: string): Entry => make(key, null, { writer: "", sequence: 0 })

/** The tombstone of an entry whose lifetime has ended. It keeps the stamp, so an earlier write cannot take its place. */
export const expired = (entry: Entry): Entry => make(entry.key, null, entry, entry.expiresAt)

/** A map stores its keys as JSON. */
export const plainKey = (key: string): string => JSON.parse(key) as string

export const isAbsent = ({ sequence, text }: Entry): boolean => text === null && sequence === 0

/** The entry's text, unless it has expired. */
export const textAt = (entry: Entry | undefined, now: number): string | null =>
  entry === undefined || (entry.expiresAt !== undefined && entry.expiresAt <= now) ? null : entry.text

export const ttlAt = ({ expiresAt, text }: Entry, now: number): number | undefined =>
  expiresAt === undefined || text === null ? undefined : Math.max(0, expiresAt - now)

export const sizeOf = ({ key, text }: Pick<Entry, "key" | "text">): number => key.length + (text?.length ?? 0)

/** An entry's size, as counted toward the size limit. */
export const liveSizeOf = (entry: Entry | undefined): number =>
  entry === undefined || entry.text === null ? 0 : sizeOf(entry)

const maxTombstones = { count: 100_000, size: 16 * 1024 * 1024 }
/** A `Map` grows by rehashing all its keys in one step, so the keys beyond this number are spread over shards. */
const maxFirst = 60_000
const shardCount = 64

/** A bounded set of tombstones. */
class Tombstones {
  /** Oldest first. */
  private readonly all = new Map<string, Entry>()
  private size = 0

  get(key: string): Entry | undefined {
    return this.all.get(key)
  }

  values(): Iterable<Entry> {
    return this.all.values()
  }

  delete(key: string): boolean {
    const isKnown = this.all.delete(key)
    if (isKnown) this.size -= key.length
    return isKnown
  }

  /** Forgets old tombstones in bulk, because finding the first key of a `Map` is slow after many deletions. */
  add(tombstone: Entry): void {
    const { all } = this
    const isOver = (share: number) => all.size > share * maxTombstones.count || this.size > share * maxTombstones.size
    all.set(tombstone.key, tombstone)
    this.size += tombstone.key.length
    if (!isOver(1.05)) return
    for (const key of all.keys()) {
      if (!isOver(1)) return
      this.delete(key)
    }
  }
}

export class Entries {
  count = 0
  /** The combined length of the live keys and values. */
  size = 0
  /** The number of entries that have a lifetime. */
  expiring = 0
  private readonly first = new Map<string, Entry>()
  private shards: ReadonlyArray<Map<string, Entry>> = []
  private readonly removals = new Tombstones()
  /** Kept apart, so that short-lived entries do not displace the removals. */
  private readonly expiries = new Tombstones()

  get(key: string): Entry | undefined {
    return this.first.get(key) ?? this.shardOf(key)?.get(key) ?? this.removals.get(key) ?? this.expiries.get(key)
  }

  put(entry: Entry): void {
    const { key } = entry
    const shard = this.first.has(key) ? undefined : this.shardOf(key)
    const former = (shard ?? this.first).get(key)
    if (former !== undefined) this.tally(former, -1)
    else if (!this.removals.delete(key)) this.expiries.delete(key)
    if (entry.text === null) {
      ;(shard ?? this.first).delete(key)
      if (!isAbsent(entry)) (entry.expiresAt === undefined ? this.removals : this.expiries).add(entry)
      return
    }
    this.tally(entry, 1)
    ;(shard ?? this.first).set(key, entry)
    if (this.first.size >= maxFirst && this.shards.length === 0) {
      this.shards = Array.from({ length: shardCount }, () => new Map())
    }
  }

  /** Visits the live entries. The entries may change in the meantime, and those that do may be missed. */
  *live(): Generator<Entry, void> {
    yield* this.first.values()
    for (const shard of this.shards) yield* shard.values()
  }

  *all(): Generator<Entry, void> {
    yield* this.live()
    yield* this.removals.values()
    yield* this.expiries.values()
  }

  /** The shards' shares differ by up to a factor of two, so that they do not all rehash at the same time. */
  private shardOf(key: string): Map<string, Entry> | undefined {
    if (this.shards.length === 0) return undefined
    return this.shards[Math.floor(shardCount * Math.log2(1 + TextHash.hash(key) / 2 ** 32))]
  }

  private tally(entry: Entry, sign: 1 | -1): void {
    this.count += sign
    this.size += sign * sizeOf(entry)
    if (entry.expiresAt !== undefined) this.expiring += sign
  }
}

/** No entry has this text. A write that expects it never matches, and a master responds with it if the member must ask
 * again. */
export const noText = ""
