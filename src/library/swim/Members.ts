/** The table of peers, packed into 20 bytes per entry for cache locality. It excludes the local member. `Rumor`
 * decides when an entry changes. PURE.
 *
 * Invariants: M1 (`put` throws if a state would regress), M3 (probe order). */
import * as Identities from "./Identities.ts"
import * as Member from "./Member.ts"
import type * as Message from "./Message.ts"
import * as Prng from "./Prng.ts"
import * as Runs from "./Runs.ts"

export interface Members {
  readonly identities: Identities.Identities
  /** Four 32-bit words per row. Word 0 is the identity record, or 0 if the row is empty. Word 1 is the low 32 bits of
   * the incarnation. Word 2 is the incarnation's high 21 bits, followed by a 2-bit status. Word 3 is the time of the
   * last status change, in 100 ms units since `base`. */
  entries: Uint32Array
  /** Active rows in random order. Those before `cursor` have been probed this round. */
  order: Uint32Array
  active: number
  cursor: number
  /** The number of probes sent this round. Exceeds `cursor` if a member was removed after being probed. */
  made: number
  size: number
  /** Incremented on every change. */
  version: number
  /** An order-independent hash of all entries, updated incrementally. */
  sum: number
  /** An additional 21 bits of the hash in `sum`. */
  high: number
  /** The part of `sum` that comes from tombstones (members that failed or left). */
  gone: number
  /** The number of members that are alive, suspect, dead and left. */
  readonly counts: [number, number, number, number]
  readonly base: number
  /** Changed rows, recorded for the simulator's invariant checker, which clears the list. */
  journal: Array<number> | undefined
}

const width = 4
export const bytesPerEntry = (width + 1) * 4

export const make = (options: {
  readonly now: number
  readonly identities?: Identities.Identities | undefined
  readonly capacity?: number | undefined
  /** How far in the past a status change may have happened, in milliseconds before `now`. Defaults to 0. */
  readonly history?: number | undefined
}): Members => {
  const capacity = Math.max(8, options.capacity ?? 8)
  return {
    identities: options.identities ?? Identities.make(),
    entries: new Uint32Array(capacity * width),
    order: new Uint32Array(capacity),
    active: 0,
    cursor: 0,
    made: 0,
    size: 0,
    version: 0,
    sum: 0,
    high: 0,
    gone: 0,
    counts: [0, 0, 0, 0],
    // Received or restored states may predate this process.
    base: options.now - (options.history ?? 0),
    journal: undefined
  }
}

const grow = (self: Members, row: number): void => {
  if (row < self.order.length) return
  const capacity = Math.max(row + 1, Math.ceil(self.order.length * 1.5))
  const copy = (from: Uint32Array, length: number): Uint32Array => {
    const to = new Uint32Array(length)
    to.set(from)
    return to
  }
  self.entries = copy(self.entries, capacity * width)
  self.order = copy(self.order, capacity)
}

const get = (self: Members, row: number, at: number): number => self.entries[row * width + at] ?? 0

/** Returns the row's identity record, or 0 if the row is empty. */
export const record = (self: Members, row: number): number => get(self, row, 0)

const rank = (self: Members, row: number): number => get(self, row, 2) & 3

/** The row of a member in this table, or -1. */
export const find = (self: Members, id: Member.MemberId): number => {
  const row = Identities.row(self.identities, id)
  return row >= 0 && has(self, row) ? row : -1
}

/** Like `find`, but faster when the boot ID is already indexed. */
export const findRun = (self: Members, id: Member.MemberId, bootId: Member.BootId): number => {
  const row = Identities.rowOfRun(self.identities, id, bootId)
  return row >= 0 && has(self, row) ? row : -1
}

/** Whether the table already has this process at the same or a higher incarnation. This is a hot path, so it avoids
 * string comparisons. */
export const knows = (
  self: Members,
  { bootId, id, incarnation: life }: Pick<Message.Alive, "id" | "bootId" | "incarnation">
): boolean => {
  const { identities } = self
  const row = Runs.find(identities.runs, bootId)
  return row >= 0 && has(self, row) && incarnation(self, row) >= life &&
    Identities.isRun(identities, record(self, row), id, bootId)
}

export const has = (self: Members, row: number): boolean => record(self, row) !== 0

export const identity = (self: Members, row: number): Member.Identity =>
  Identities.identity(self.identities, record(self, row))

export const introduction = (self: Members, row: number): Message.Alive =>
  Identities.introduction(self.identities, record(self, row), incarnation(self, row))

export const incarnation = (self: Members, row: number): number =>
  (get(self, row, 2) >>> 2) * 4294967296 + get(self, row, 1)

export const status = (self: Members, row: number): Member.Status => Member.statusOf(rank(self, row))

export const isActive = (self: Members, row: number): boolean => has(self, row) && rank(self, row) < 2

/** The row of a process that is alive or suspect, or -1. */
export const findActive = (self: Members, { bootId, id }: Member.Run): number => {
  const row = find(self, id)
  return row >= 0 && isActive(self, row) && identity(self, row).bootId === bootId ? row : -1
}

export const isAlive = (self: Members, id: Member.MemberId): boolean => {
  const row = find(self, id)
  return row >= 0 && status(self, row) === "alive"
}

export const deadCount = (self: Members): number => self.counts[2]

/** Hashes an entry for the digest. Suspicion is short-lived, so a suspect member gets the same hash as a live one. */
export const hashOf = (hash: number, incarnation: number, status: Member.Status): number => {
  const h = Identities.mix(Identities.mix(hash, incarnation % 4294967296), Math.floor(incarnation / 4294967296))
  return Identities.mix(h, Member.isActive(status) ? 0 : Member.rankOf(status))
}

export const hash = (self: Members, row: number): number =>
  hashOf(Identities.hash(self.identities, record(self, row)), incarnation(self, row), status(self, row))

/** Derives an entry's contribution to `high` from its hash. */
export const highOf = (hash: number): number => Identities.mix(hash, 0x5bd1e995) & 0x1fffff

/** Adds an entry to the table's hashes, or subtracts it. */
const count = (self: Members, row: number, sign: 1 | -1): void => {
  const own = hash(self, row)
  self.sum = (self.sum + sign * own) >>> 0
  self.high = (self.high + sign * highOf(own)) & 0x1fffff
  if (rank(self, row) > 1) self.gone = (self.gone + sign * own) >>> 0
}

/** How long an entry has had its status, in milliseconds. */
export const age = (self: Members, row: number, now: number): number =>
  Math.max(0, now - self.base - get(self, row, 3) * 100)

export const member = (self: Members, row: number): Member.Member => {
  const known = identity(self, row)
  return {
    id: known.id,
    bootId: known.bootId,
    startedAt: known.startedAt,
    address: known.address,
    meta: known.meta,
    incarnation: incarnation(self, row),
    status: status(self, row)
  }
}

export const forEach = (self: Members, f: (row: number) => void): void => {
  let left = self.size
  for (let row = 0; left > 0 && row < self.order.length; row++) {
    if (!has(self, row)) continue
    left--
    f(row)
  }
}

/** Inserts a row at a random position in the probe order. If a member that was already probed this round has been
 * removed, the new row is not probed until the next round. Otherwise, constant churn could keep a round from ever
 * ending (M3). */
const activate = (self: Members, row: number, random: Prng.Prng): void => {
  const waits = self.made > self.cursor
  const place = waits ? self.cursor : Prng.below(random, self.active + 1)
  const { order } = self
  if (waits || place < self.cursor) {
    order[self.active] = order[self.cursor] ?? 0
    order[self.cursor] = order[place] ?? 0
    order[place] = row
    self.cursor++
  } else {
    order[self.active] = order[place] ?? 0
    order[place] = row
  }
  self.active++
}

/** Removes a row from the probe order without causing another member to be skipped. */
const deactivate = (self: Members, row: number): void => {
  const { order } = self
  let place = order.subarray(0, self.active).indexOf(row)
  if (place < 0) return
  if (place < self.cursor) {
    self.cursor--
    order[place] = order[self.cursor] ?? 0
    place = self.cursor
  }
  self.active--
  order[place] = order[self.active] ?? 0
}

export interface Entry {
  readonly identity: Member.Identity
  readonly incarnation: number
  readonly status: Member.Status
  /** When the status last changed, in monotonic milliseconds. */
  readonly since: number
  /** Saves a lookup if the caller already knows the row. */
  readonly row?: number | undefined
}

const isSame = (self: Members, row: number, identity: Member.Identity): boolean => {
  const known = record(self, row)
  return known !== 0 && Identities.same(Identities.identity(self.identities, known), identity)
}

/** Inserts or replaces a member and returns its row. */
export const put = (self: Members, entry: Entry, random: Prng.Prng): number => {
  const unchanged = entry.row !== undefined && isSame(self, entry.row, entry.identity)
  const retained = unchanged ? record(self, entry.row) : Identities.retain(self.identities, entry.identity)
  const row = entry.row ?? Identities.row(self.identities, entry.identity.id)
  grow(self, row)
  const status = Member.rankOf(entry.status)
  self.version++
  self.journal?.push(row)
  const previous = record(self, row)
  let wasActive = false
  if (previous !== 0) {
    const before = rank(self, row)
    wasActive = before < 2
    const i = incarnation(self, row)
    if (
      Identities.identity(self.identities, previous).bootId === entry.identity.bootId &&
      (entry.incarnation < i || (entry.incarnation === i && status < before))
    ) throw new Error(`M1: ${entry.identity.id} would regress from ${before}(${i}) to ${status}(${entry.incarnation})`)
    self.counts[before & 3] = (self.counts[before & 3] ?? 0) - 1
    count(self, row, -1)
    if (!unchanged) Identities.release(self.identities, previous)
  } else self.size++
  const { entries } = self
  entries[row * width] = retained
  entries[row * width + 1] = entry.incarnation
  entries[row * width + 2] = Math.floor(entry.incarnation / 4294967296) * 4 + status
  entries[row * width + 3] = Math.max(0, Math.floor((entry.since - self.base) / 100))
  self.counts[status & 3] = (self.counts[status & 3] ?? 0) + 1
  count(self, row, 1)
  if (status < 2) {
    if (!wasActive) activate(self, row, random)
  } else if (wasActive) deactivate(self, row)
  return row
}

export const remove = (self: Members, row: number): void => {
  const known = record(self, row)
  if (known === 0) return
  self.version++
  self.journal?.push(row)
  const before = rank(self, row)
  if (before < 2) deactivate(self, row)
  self.counts[before & 3] = (self.counts[before & 3] ?? 0) - 1
  count(self, row, -1)
  self.entries[row * width] = 0
  self.size--
  Identities.release(self.identities, known)
}

/** Returns the next row to probe. Each round visits every active member once, in a new random order. */
export const nextProbe = (self: Members, random: Prng.Prng): number => {
  if (self.active === 0) return -1
  if (self.cursor >= self.active) {
    self.cursor = 0
    self.made = 0
  }
  // Shuffle lazily, with one Fisher-Yates step per probe.
  const { order } = self
  const place = self.cursor + Prng.below(random, self.active - self.cursor)
  const row = order[place] ?? 0
  order[place] = order[self.cursor] ?? 0
  order[self.cursor] = row
  self.cursor++
  self.made++
  return row
}

/** Picks up to `count` distinct active rows at random. Skips rows that `accept` rejects. */
export const sample = (
  self: Members,
  random: Prng.Prng,
  count: number,
  accept?: (row: number) => boolean
): ReadonlyArray<number> => {
  const rows: Array<number> = []
  const take = (row: number): void => {
    if (!rows.includes(row) && (accept === undefined || accept(row))) rows.push(row)
  }

  if (self.active > 4 * count) {
    for (let tries = 4 * count; tries > 0 && rows.length < count; tries--) {
      take(self.order[Prng.below(random, self.active)] ?? 0)
    }
  }
  if (rows.length >= count) return rows

  // There are too few candidates for repeated random picks, so sample without replacement.
  const rest = self.order.slice(0, self.active)
  for (let left = rest.length; left > 0 && rows.length < count; left--) {
    const place = Prng.below(random, left)
    take(rest[place] ?? 0)
    rest[place] = rest[left - 1] ?? 0
  }
  return rows
}

/** Picks the row of a member that is alive, and not suspect, at random. Returns -1 if there is none. */
export const pickAlive = (self: Members, random: Prng.Prng): number =>
  sample(self, random, 1, (row) => status(self, row) === "alive")[0] ?? -1
