/** Replicates the routing table as a snapshot followed by numbered updates. A gap or digest mismatch triggers a new
 * snapshot. PURE.
 *
 * Early in a reign, snapshots are merged into the replica's table instead of replacing it, because the new master may
 * still be missing routes. Invariants: R1 (messages from a lower reign are rejected), R5 (replicas match the master's
 * routing table). */
import type { Run } from "../../swim/Member.ts"
import * as Reign from "../election/Reign.ts"
import type * as Topology from "../election/Topology.ts"
import type { Answer, Delta, Output } from "../state/ClusterMessage.ts"
import type { Role } from "../state/ClusterView.ts"
import type { Collected, Entry } from "./RoutingTable.ts"
import * as RoutingTable from "./RoutingTable.ts"

/** The minimum time between batches, in milliseconds. Withdrawals are published immediately. */
export const batchInterval = 100
/** A short delay that lets concurrent changes share a batch. */
const gather = 2
/** The time from a batch to the next digest. It grows to `idleDigestInterval` while the table does not change. */
const digestInterval = 1000
const idleDigestInterval = 5000
/** For this long after a reign begins, a replica keeps routes that are missing from the new master's table. */
export const mergeWindow = 2000
/** How long to keep the entries of a process that is no longer in the member list. */
const eraseAfter = 10_000
/** The garbage collection interval. A withdrawn entry is kept for at least one interval and at most two. */
export const collectInterval = 300_000
/** The maximum number of entries per batch. */
export const maxDelta = 4000

export interface Replica {
  table: RoutingTable.RoutingTable
  role: Role
  reign: Reign.Reign | undefined
  reignSince: number
  sequence: number
  /** The latest unpublished change to each entry. */
  readonly buffer: Set<Entry>
  erased: Array<Run>
  collected: ReadonlyArray<Collected>
  /** Withdrawals that will be old enough to drop at `collectAt`. */
  aging: ReadonlyArray<Collected>
  collectAt: number
  flushAt: number
  lastFlush: number
  /** When a batch last had any changes. */
  changedAt: number
  digestAt: number
  readonly absentSince: Map<string, number>
  follow: Run | undefined
  followAt: number
  /** The last applied sequence number, or undefined until the snapshot is complete. */
  applied: number | undefined
  /** When the table was last in sync with the master. */
  inStepAt: number
  incoming: RoutingTable.RoutingTable | undefined
}

const never = Number.POSITIVE_INFINITY

export const make = (): Replica => ({
  table: RoutingTable.make(),
  role: "worker",
  reign: undefined,
  reignSince: Number.NEGATIVE_INFINITY,
  changedAt: Number.NEGATIVE_INFINITY,
  sequence: 0,
  buffer: new Set(),
  erased: [],
  collected: [],
  aging: [],
  collectAt: never,
  flushAt: never,
  lastFlush: Number.NEGATIVE_INFINITY,
  digestAt: never,
  absentSince: new Map(),
  follow: undefined,
  followAt: never,
  applied: undefined,
  inStepAt: Number.NEGATIVE_INFINITY,
  incoming: undefined
})

/** Switches to a new role or reign. */
export const assume = (
  self: Replica,
  role: Role,
  reign: Reign.Reign | undefined,
  now: number,
  out: Array<Output>
): void => {
  if (role === self.role && Reign.equals(reign, self.reign)) return
  const newReign = !Reign.equals(reign, self.reign)
  if (newReign) {
    self.reignSince = now
    self.sequence = 0
    self.buffer.clear()
    self.erased = []
    self.collected = []
    self.aging = []
    self.collectAt = now + collectInterval
    self.flushAt = never
    self.lastFlush = Number.NEGATIVE_INFINITY
  }
  self.role = role
  self.reign = reign
  self.incoming = undefined
  self.digestAt = role === "master" ? now + digestInterval : never
  self.absentSince.clear()
  if (role === "worker") self.table = RoutingTable.make()
  const target = role === "replica" && reign !== undefined ? { id: reign.id, bootId: reign.bootId } : undefined
  if (target !== undefined) {
    if (newReign || self.follow === undefined) subscribe(self, target, now, out)
  } else if (self.follow !== undefined) {
    self.follow = undefined
    self.followAt = never
    self.applied = undefined
    out.push({ _tag: "Follow", target: undefined, reign })
  }
}

const subscribe = (self: Replica, target: Run, now: number, out: Array<Output>): void => {
  if (self.follow === undefined) self.inStepAt = now
  self.follow = target
  self.followAt = never
  self.applied = undefined
  self.incoming = undefined
  out.push({ _tag: "Follow", target, reign: self.reign })
}

// ---- master

/** Merges registered entries and schedules their publication. */
export const accept = (
  self: Replica,
  entries: ReadonlyArray<Entry>,
  now: number,
  out: Array<Output>
): void => {
  const { refused } = self.table
  let changed = false
  let urgent = false
  const replaced = (former: Entry): unknown => self.buffer.delete(former)
  for (const entry of entries) {
    if (!RoutingTable.merge(self.table, entry, replaced)) continue
    self.buffer.add(entry)
    changed = true
    if (!entry.live) urgent = true
  }
  if (self.table.refused > refused) out.push({ _tag: "Rejected", reason: "routing table full" })
  if (!changed) return
  self.flushAt = Math.min(self.flushAt, urgent ? now : Math.max(now + gather, self.lastFlush + batchInterval))
}

export const snapshot = (self: Replica): Extract<Answer, { readonly _tag: "Subscribed" }> => ({
  _tag: "Subscribed",
  sequence: self.sequence,
  entries: RoutingTable.entries(self.table),
  collected: RoutingTable.floors(self.table)
})

/** Erases the entries of processes that are no longer in the member list. */
const eraseAbsent = (self: Replica, topology: Topology.Topology, now: number): void => {
  for (const run of RoutingTable.runs(self.table)) {
    const key = RoutingTable.runKey(run)
    const node = topology.nodes.get(run.id)
    if (node?.bootId === run.bootId) {
      self.absentSince.delete(key)
      continue
    }
    const since = self.absentSince.get(key) ?? now
    self.absentSince.set(key, since)
    if (now - since < eraseAfter) continue
    self.absentSince.delete(key)
    if (RoutingTable.erase(self.table, run)) {
      self.erased.push(run)
      self.flushAt = now
    }
  }
}

/** Drops the entries that were already withdrawn at the previous garbage collection, so that old versions do not fill
 * the table. */
const collect = (self: Replica, now: number): void => {
  if (now < self.collectAt) return
  self.collectAt = now + collectInterval
  self.collected = self.aging.filter((one) => RoutingTable.collect(self.table, one) > 0)
  self.aging = RoutingTable.withdrawals(self.table)
}

const flush = (self: Replica, reign: Reign.Reign, now: number, out: Array<Output>): void => {
  const entries: Array<Entry> = []
  for (const entry of self.buffer) {
    if (entries.length >= maxDelta) break
    entries.push(entry)
    self.buffer.delete(entry)
  }
  const { collected, erased } = self
  self.erased = []
  self.collected = []
  self.sequence++
  self.lastFlush = now
  if (entries.length + erased.length > 0) self.changedAt = now
  const quietMs = now - Math.max(self.changedAt, self.reignSince)
  self.flushAt = self.buffer.size > 0 ? now + gather : never
  const wait = Math.min(idleDigestInterval, quietMs / 4, self.collectAt - now)
  self.digestAt = now + Math.max(digestInterval, wait)
  // The table already includes buffered changes that replicas have not seen, so send a digest only if none remain.
  const { hash, size } = self.buffer.size > 0 ? unknownDigest : RoutingTable.digest(self.table)
  out.push({ _tag: "Publish", delta: { reign, sequence: self.sequence, entries, erased, collected, size, hash } })
}

const unknownDigest = { size: -1, hash: 0 }

// ---- replica

const isFollowed = (self: Replica, from: Run, reign: Reign.Reign): boolean =>
  self.follow !== undefined && self.follow.id === from.id && self.follow.bootId === from.bootId &&
  Reign.equals(self.reign, reign)

export const receiveSnapshot = (
  self: Replica,
  message: {
    readonly from: Run
    readonly reign: Reign.Reign
    readonly sequence: number
    readonly entries: ReadonlyArray<Entry>
    readonly collected?: ReadonlyArray<Collected>
    readonly last: boolean
  },
  now: number,
  out: Array<Output>
): void => {
  if (!isFollowed(self, message.from, message.reign)) {
    return void out.push({ _tag: "Rejected", reason: "snapshot of another reign" })
  }
  const merging = now - self.reignSince < mergeWindow
  const target = merging ? self.table : self.incoming ?? RoutingTable.make()
  self.incoming = target
  for (const entry of message.entries) RoutingTable.merge(target, entry)
  if (!message.last) return
  for (const one of message.collected ?? []) RoutingTable.raise(target, one)
  self.table = target
  self.incoming = undefined
  self.applied = message.sequence
  self.inStepAt = now
}

export const receiveDelta = (
  self: Replica,
  from: Run,
  delta: Delta,
  now: number,
  out: Array<Output>
): void => {
  if (!isFollowed(self, from, delta.reign) || self.follow === undefined) {
    return void out.push({ _tag: "Rejected", reason: "delta of another reign" })
  }
  if (self.applied === undefined || delta.sequence <= self.applied) return
  if (delta.sequence !== self.applied + 1) {
    out.push({ _tag: "Rejected", reason: "gap in the sequence" })
    return subscribe(self, self.follow, now, out)
  }
  self.applied = delta.sequence
  self.inStepAt = now
  RoutingTable.mergeAll(self.table, delta.entries)
  for (const run of delta.erased) RoutingTable.erase(self.table, run)
  for (const one of delta.collected) RoutingTable.collect(self.table, one)
  if (delta.size < 0 || now - self.reignSince < mergeWindow) return
  const { hash, size } = RoutingTable.digest(self.table)
  if (hash === delta.hash && size === delta.size) return
  out.push({ _tag: "Rejected", reason: "digest differs" })
  subscribe(self, self.follow, now, out)
}

/** Schedules a retry after the subscription ends. */
export const followEnded = (self: Replica, target: Run, now: number): void => {
  if (self.follow === undefined || self.follow.id !== target.id || self.follow.bootId !== target.bootId) return
  self.applied = undefined
  self.followAt = now + batchInterval
}

// ---- master and replica

export const settle = (self: Replica, topology: Topology.Topology, now: number, out: Array<Output>): void => {
  if (self.role === "replica" && self.follow !== undefined && now >= self.followAt) {
    subscribe(self, self.follow, now, out)
  }
  if (self.role !== "master" || self.reign === undefined) return
  if (now >= self.digestAt) {
    eraseAbsent(self, topology, now)
    collect(self, now)
    flush(self, self.reign, now, out)
  } else if (now >= self.flushAt) flush(self, self.reign, now, out)
}

/** Milliseconds since this replica was last in sync, or 0 on other nodes. Heartbeats share the updates' connection, so
 * the last one, at `heardAt`, shows that a subscribed replica had missed nothing. */
export const lag = (self: Replica, now: number, heardAt = Number.NEGATIVE_INFINITY): number => {
  if (self.role !== "replica" || self.follow === undefined) return 0
  return Math.max(0, now - (self.applied === undefined ? self.inStepAt : Math.max(self.inStepAt, heardAt)))
}

export const nextWake = (self: Replica): number =>
  self.role === "worker" ? never : self.role === "master" ? Math.min(self.flushAt, self.digestAt) : self.followAt
