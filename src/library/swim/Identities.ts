/** Interns member identities so that several tables can share them. Records are reference-counted, and a name keeps
 * its row number for as long as any table refers to it. PURE. */
import * as Member from "./Member.ts"
import type * as Message from "./Message.ts"
import * as Runs from "./Runs.ts"

export interface Identities {
  readonly rows: Map<Member.MemberId, number>
  readonly names: Array<Member.MemberId>
  readonly runs: Runs.Runs
  /** The newest record for each row. Tables may still refer to older records until they learn of a restart, so those
   * records are chained through `links`. */
  readonly records: Array<number>
  readonly entries: Array<Member.Identity | undefined>
  readonly introductions: Array<Message.Alive | undefined>
  /** Three words per record: row, reference count, and the row's next older record (or 0). */
  links: Uint32Array
  /** Recently seen metadata buffers, for deduplication. */
  readonly metas: Array<Uint8Array>
  /** Each record's boot ID. `hashes` holds each record's identity hash and name hash. These numbers are enough to
   * match most messages to a record. */
  boots: Float64Array
  hashes: Uint32Array
  readonly freeRows: Array<number>
  readonly freeEntries: Array<number>
}

const initialCapacity = 16
const links = 3
const maxMetas = 8

// Record 0 is never allocated, because member tables use 0 to mark an empty row.
export const make = (): Identities => ({
  rows: new Map(),
  names: [],
  runs: Runs.make(),
  records: [],
  entries: [undefined],
  introductions: [undefined],
  links: new Uint32Array(links * initialCapacity),
  metas: [],
  boots: new Float64Array(initialCapacity),
  hashes: new Uint32Array(2 * initialCapacity),
  freeRows: [],
  freeEntries: []
})

/** Compares two identities that have the same name. */
export const same = (a: Member.Identity, b: Member.Identity): boolean =>
  a === b || (a.bootId === b.bootId && a.startedAt === b.startedAt && Member.sameAddress(a.address, b.address) &&
    Member.sameBytes(a.meta, b.meta))

export const mix = (h: number, value: number): number => {
  h = Math.imul(h ^ (value | 0), 0x85ebca6b)
  h ^= h >>> 15
  h = Math.imul(h, 0xc2b2ae35)
  return (h ^ (h >>> 13)) >>> 0
}

/** FNV-1a over UTF-16 code units, with a final mix. */
export const hashName = (name: string): number => {
  let h = 0x811c9dc5
  for (let i = 0; i < name.length; i++) h = Math.imul(h ^ name.charCodeAt(i), 0x01000193)
  return mix(h, name.length)
}

/** Hashes the name, boot ID and start time. */
export const hashIdentity = (identity: Member.Identity): number => {
  let h = mix(hashName(identity.id), identity.bootId % 4294967296)
  h = mix(h, Math.floor(identity.bootId / 4294967296))
  h = mix(h, identity.startedAt % 4294967296)
  return mix(h, Math.floor(identity.startedAt / 4294967296))
}

const rowFor = (self: Identities, id: Member.MemberId): number => {
  const known = self.rows.get(id)
  if (known !== undefined) return known
  const row = self.freeRows.pop() ?? self.records.length
  self.rows.set(id, row)
  self.names[row] = id
  self.records[row] = 0
  return row
}

const indexRecord = (self: Identities, record: number, identity: Member.Identity): void => {
  if (record >= self.boots.length) {
    const { boots, hashes, links: before } = self
    self.boots = new Float64Array(2 * record)
    self.boots.set(boots)
    self.hashes = new Uint32Array(4 * record)
    self.hashes.set(hashes)
    self.links = new Uint32Array(2 * links * record)
    self.links.set(before)
  }
  self.boots[record] = identity.bootId
  self.hashes[2 * record] = hashIdentity(identity)
  self.hashes[2 * record + 1] = hashName(identity.id)
}

const olderOf = (self: Identities, record: number): number => self.links[links * record + 2] ?? 0

/** Adds `tables` to a record's reference count and returns the new count. */
export const count = (self: Identities, record: number, tables: number): number =>
  self.links[links * record + 1] = (self.links[links * record + 1] ?? 0) + tables

/** Reuses a recent metadata buffer if it has the same contents. */
const internMeta = ({ metas }: Identities, meta: Uint8Array): Uint8Array => {
  const known = metas.find((other) => Member.sameBytes(other, meta))
  if (known !== undefined) return known
  metas.push(meta)
  if (metas.length > maxMetas) metas.shift()
  return meta
}

/** Interns an identity, increments its reference count and returns its record number. */
export const retain = (self: Identities, identity: Member.Identity): number => {
  const row = rowFor(self, identity.id)
  const newest = self.records[row] ?? 0
  for (let record = newest; record !== 0; record = olderOf(self, record)) {
    const known = self.entries[record]
    if (known === undefined || !same(known, identity)) continue
    count(self, record, 1)
    return record
  }
  const record = self.freeEntries.pop() ?? self.entries.length
  const { address, bootId, id, startedAt } = identity
  const meta = internMeta(self, identity.meta)
  self.entries[record] = { id, bootId, startedAt, address: { host: address.host, port: address.port }, meta }
  self.introductions[record] = undefined
  indexRecord(self, record, identity)
  self.links.set([row, 1, newest], links * record)
  self.records[row] = record
  Runs.set(self.runs, bootId, row)
  return record
}

export const release = (self: Identities, record: number): void => {
  const gone = self.entries[record]
  if (gone === undefined || count(self, record, -1) > 0) return
  self.entries[record] = undefined
  self.introductions[record] = undefined
  self.freeEntries.push(record)
  const row = self.links[links * record] ?? 0
  const older = olderOf(self, record)
  if (self.records[row] === record) self.records[row] = older
  let isRunKnown = false
  for (let other = self.records[row] ?? 0; other !== 0; other = olderOf(self, other)) {
    if (olderOf(self, other) === record) self.links[links * other + 2] = older
    if (self.boots[other] === gone.bootId) isRunKnown = true
  }
  if (!isRunKnown) Runs.remove(self.runs, gone.bootId)
  if (self.records[row] !== 0) return
  self.rows.delete(gone.id)
  self.freeRows.push(row)
}

/** Returns the row for a name, or -1. */
export const row = (self: Identities, id: Member.MemberId): number => self.rows.get(id) ?? -1

/** Like `row`, but faster when the boot ID is already indexed. */
export const rowOfRun = (self: Identities, id: Member.MemberId, bootId: Member.BootId): number => {
  const found = Runs.find(self.runs, bootId)
  return found >= 0 && self.names[found] === id ? found : row(self, id)
}

export const identity = (self: Identities, record: number): Member.Identity => {
  const known = self.entries[record]
  if (known === undefined) throw new Error(`no identity ${record}`)
  return known
}

/** Returns the member's `Alive` message, cached so that it is only encoded once. */
export const introduction = (self: Identities, record: number, incarnation: number): Message.Alive => {
  const known = self.introductions[record]
  if (known?.incarnation === incarnation) return known
  const { address, bootId, id, meta, startedAt } = identity(self, record)
  return self.introductions[record] = { _tag: "Alive", id, bootId, startedAt, address, incarnation, meta }
}

export const hash = (self: Identities, record: number): number => self.hashes[2 * record] ?? 0

export const nameHash = (self: Identities, record: number): number => self.hashes[2 * record + 1] ?? 0

/** Whether the record has this boot ID and name. Names are compared by hash only. */
export const isRun = (self: Identities, record: number, id: Member.MemberId, bootId: Member.BootId): boolean =>
  self.boots[record] === bootId && nameHash(self, record) === hashName(id)
