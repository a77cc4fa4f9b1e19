/** The gossip queue. Holds the latest message for each key, with its transmit count. PURE.
 *
 * Messages with the lowest transmit count are sent first. Ties are broken by size (largest first, in 16-byte size
 * classes) and then by age (oldest first). Insertion and removal are O(1). Invariants: M5 (entry count, size and age
 * are bounded). */
import * as Age from "./Age.ts"
import type * as Message from "./Message.ts"

const classes = 96
const words = classes / 32
const classOf = (size: number): number => Math.min(classes - 1, size >> 4)

interface Level {
  count: number
  readonly bits: Uint32Array
  /** The head and tail of each size class's list, or 0 if it is empty. */
  readonly ends: Uint32Array
}

/** Entries are numbered from 1. They are packed into typed arrays for speed, because the simulator scans thousands of
 * queues. */
export interface Gossip {
  readonly levels: Array<Level>
  readonly byKey: Map<string, number>
  keys: Array<string>
  messages: Array<Message.Message | undefined>
  /** Four words per entry: previous, next, `size << 16 | transmit count`, and the time in ms modulo 2^32 at which
   * the message was queued or, for a broadcast, published. */
  links: Uint32Array
  /** The head of the free list. */
  free: number
  bytes: number
  readonly maxEntries: number
  readonly maxBytes: number
  readonly maxAge: number
  readonly newestFirst: boolean
  dropped: number
}

const width = 4
const next = 1
const load = 2
const since = 3
const initialCapacity = 8

export const make = (options: {
  readonly maxEntries: number
  readonly maxBytes: number
  readonly maxAge: number
  /** Sends the newest message in a size class first. Defaults to false. */
  readonly newestFirst?: boolean
}): Gossip => ({
  levels: [],
  byKey: new Map(),
  keys: [""],
  messages: [undefined],
  links: new Uint32Array(initialCapacity * width),
  free: 0,
  bytes: 0,
  maxEntries: options.maxEntries,
  maxBytes: options.maxBytes,
  maxAge: options.maxAge,
  newestFirst: options.newestFirst ?? false,
  dropped: 0
})

const level = (self: Gossip, sent: number): Level => {
  while (self.levels.length <= sent) {
    self.levels.push({ count: 0, bits: new Uint32Array(words), ends: new Uint32Array(2 * classes) })
  }
  const found = self.levels[sent]
  if (found === undefined) throw new Error(`no level ${sent}`)
  return found
}

const get = (numbers: Uint32Array, place: number): number => numbers[place] ?? 0

const sizeOf = (self: Gossip, entry: number): number => get(self.links, entry * width + load) >>> 16

const sentOf = (self: Gossip, entry: number): number => get(self.links, entry * width + load) & 0xffff

const link = (self: Gossip, entry: number): void => {
  const { links } = self
  const place = entry * width
  const at = level(self, sentOf(self, entry))
  const cls = classOf(sizeOf(self, entry))
  const { bits, ends } = at
  const before = self.newestFirst ? 0 : get(ends, 2 * cls + 1)
  const after = self.newestFirst ? get(ends, 2 * cls) : 0
  links[place] = before
  links[place + next] = after
  if (before === 0) ends[2 * cls] = entry
  else links[before * width + next] = entry
  if (after === 0) ends[2 * cls + 1] = entry
  else links[after * width] = entry
  bits[cls >> 5] = get(bits, cls >> 5) | (1 << (cls & 31))
  at.count++
}

const unlink = (self: Gossip, entry: number): void => {
  const { links } = self
  const place = entry * width
  const at = level(self, sentOf(self, entry))
  const cls = classOf(sizeOf(self, entry))
  const { bits, ends } = at
  const before = get(links, place)
  const after = get(links, place + next)
  if (before === 0) ends[2 * cls] = after
  else links[before * width + next] = after
  if (after === 0) ends[2 * cls + 1] = before
  else links[after * width] = before
  if (get(ends, 2 * cls) === 0) bits[cls >> 5] = get(bits, cls >> 5) & ~(1 << (cls & 31))
  at.count--
}

const allocate = (self: Gossip): number => {
  const { free } = self
  if (free !== 0) {
    self.free = get(self.links, free * width + next)
    return free
  }
  const entry = self.messages.length
  if (entry * width === self.links.length) {
    const links = new Uint32Array(2 * entry * width)
    links.set(self.links)
    self.links = links
  }
  return entry
}

/** Frees an unlinked entry, and shrinks the arrays once the queue is empty. */
const forget = (self: Gossip, entry: number): void => {
  self.byKey.delete(self.keys[entry] ?? "")
  self.bytes -= sizeOf(self, entry)
  self.messages[entry] = undefined
  self.keys[entry] = ""
  self.links[entry * width + next] = self.free
  self.free = entry
  if (self.byKey.size > 0 || self.links.length <= 64 * initialCapacity * width) return
  self.keys = [""]
  self.messages = [undefined]
  self.links = new Uint32Array(initialCapacity * width)
  self.free = 0
}

const drop = (self: Gossip, entry: number): void => {
  unlink(self, entry)
  forget(self, entry)
}

export const remove = (self: Gossip, key: string): void => {
  const entry = self.byKey.get(key)
  if (entry !== undefined) drop(self, entry)
}

/** Queues a message, replacing any queued message with the same key. Returns false if the message is too large for a
 * packet. */
export const add = (
  self: Gossip,
  options: {
    readonly key: string
    readonly message: Message.Message
    readonly size: number
    readonly limit: number
    readonly now: number
    /** The initial transmit count. Defaults to 0. */
    readonly sent?: number
  }
): boolean => {
  const { key, limit, message, now, sent = 0, size } = options
  if (size > limit) return false
  let entry = self.byKey.get(key)
  if (entry !== undefined && self.bytes - sizeOf(self, entry) + size <= self.maxBytes) {
    unlink(self, entry)
    self.bytes -= sizeOf(self, entry)
  } else {
    if (entry !== undefined) drop(self, entry)
    while (self.byKey.size > 0 && (self.byKey.size >= self.maxEntries || self.bytes + size > self.maxBytes)) {
      if (!dropMostSent(self)) break
    }
    entry = allocate(self)
    self.byKey.set(key, entry)
    self.keys[entry] = key
  }
  self.messages[entry] = message
  self.links[entry * width + load] = size << 16 | sent
  self.links[entry * width + since] = now - Age.of(message)
  self.bytes += size
  link(self, entry)
  return true
}

const dropMostSent = (self: Gossip): boolean => {
  for (let sent = self.levels.length - 1; sent >= 0; sent--) {
    const at = self.levels[sent]
    if (at === undefined || at.count === 0) continue
    for (let cls = 0; cls < classes; cls++) {
      const head = get(at.ends, 2 * cls)
      if (head === 0) continue
      drop(self, head)
      self.dropped++
      return true
    }
  }
  return false
}

/** The highest nonempty size class at or below `cls`, or -1. */
const highest = (at: Level, cls: number): number => {
  for (let word = cls >> 5; word >= 0; word--) {
    let bits = at.bits[word] ?? 0
    if (word === cls >> 5 && (cls & 31) < 31) bits &= (2 << (cls & 31)) - 1
    if (bits !== 0) return word * 32 + 31 - Math.clz32(bits)
  }
  return -1
}

const taken: Array<number> = []

export interface Fill {
  readonly room: number
  /** Maximum transmissions per entry. */
  readonly limit: number
  /** Selects only entries with a lower transmit count than this. */
  readonly below: number
  readonly now: number
  readonly into: Array<Message.Message>
}

/** Appends up to `room` bytes of messages to `into` and increments their transmit counts. Returns the number of
 * bytes used. */
export const fill = (self: Gossip, options: Fill): number => {
  const { into, now, room } = options
  if (self.byKey.size === 0) return 0
  let left = room
  const levels = Math.min(self.levels.length, options.below)
  for (let sent = 0; sent < levels && left > 3; sent++) {
    const at = self.levels[sent]
    if (at === undefined) break
    let cls = classOf(left)
    while (at.count > 0 && left > 3) {
      cls = highest(at, Math.min(cls, classOf(left)))
      if (cls < 0) break
      const entry = findFit(self, get(at.ends, 2 * cls), left)
      if (entry === 0) {
        cls--
        if (cls < 0) break
        continue
      }
      let message = self.messages[entry]
      const age = ((now >>> 0) - get(self.links, entry * width + since)) >>> 0
      if (sent >= options.limit || age > self.maxAge) {
        drop(self, entry)
        continue
      }
      if (message?._tag === "Broadcast") message = self.messages[entry] = Age.raise(message, age)
      unlink(self, entry)
      taken.push(entry)
      left -= sizeOf(self, entry)
      if (message !== undefined) into.push(message)
    }
  }
  // Entries are reinserted at the front, so reverse them to preserve their order.
  if (self.newestFirst) taken.reverse()
  for (const entry of taken) {
    const place = entry * width + load
    self.links[place] = get(self.links, place) + 1
    if (sentOf(self, entry) >= options.limit) forget(self, entry)
    else link(self, entry)
  }
  taken.length = 0
  return room - left
}

// Sizes within a class differ by less than 16 bytes, so checking a few entries is enough.
const findFit = (self: Gossip, head: number, room: number): number => {
  let entry = head
  for (let checked = 0; entry !== 0 && checked < 4; checked++, entry = get(self.links, entry * width + next)) {
    if (sizeOf(self, entry) <= room) return entry
  }
  return 0
}

export const length = (self: Gossip): number => self.byKey.size

/** True when some entry was sent fewer than `below` times. */
export const hasFresh = (self: Gossip, below: number): boolean => {
  for (let sent = 0; sent < below && sent < self.levels.length; sent++) {
    if ((self.levels[sent]?.count ?? 0) > 0) return true
  }
  return false
}
