/** Tracks this node's routing entries and which of them the master has acknowledged. PURE.
 *
 * Unacknowledged entries are retried. After a failover, all entries are resent following a short random delay. They are
 * also resent if the master's count of this node's live entries differs from the local count. */
import type { Run } from "../../swim/Member.ts"
import type { Entry } from "./RoutingTable.ts"

/** The maximum number of entries per request. */
export const maxBatch = 1000
/** The maximum number of withdrawn entries kept for resending to a new master. */
export const maxWithdrawn = 1024
/** The jitter window for registering with a new master, in milliseconds. It limits the rate to 100 nodes per second. */
export const renewWithin = (nodes: number): number => Math.max(500, 10 * nodes)
/** How long to wait for a response before resending entries. This is longer than the RPC timeout. */
const responseTimeout = 3000
const firstRetry = 100
const lastRetry = 1000
const repairInterval = 5000
/** How long to keep sending registrations to the likely successor before trying the master again. */
const orphanedFor = 300

export interface Registrations {
  readonly run: Run
  counter: number
  readonly own: Map<string, Entry>
  readonly unsent: Set<string>
  inFlight: { readonly entries: ReadonlyArray<Entry>; readonly until: number } | undefined
  sendAt: number
  /** When to resend all entries. */
  renewAt: number
  /** The master is presumed down until this time. */
  orphanedUntil: number
  retry: number
  live: number
  repairedAt: number
}

export const make = (run: Run): Registrations => ({
  run,
  counter: 0,
  own: new Map(),
  unsent: new Set(),
  inFlight: undefined,
  sendAt: Number.POSITIVE_INFINITY,
  renewAt: Number.POSITIVE_INFINITY,
  orphanedUntil: Number.NEGATIVE_INFINITY,
  retry: firstRetry,
  live: 0,
  repairedAt: Number.NEGATIVE_INFINITY
})

/** Restores the registrations after the cluster manager restarts. */
export const restore = (from: Registrations, now: number): Registrations => {
  const self = make(from.run)
  self.counter = from.counter
  for (const [version, entry] of from.own) {
    self.own.set(version, entry)
    if (entry.live) self.live++
  }
  renew(self, now, now)
  return self
}

/** Marks a version as live or withdrawn. Returns the new entry, or undefined if nothing changed. */
export const change = (self: Registrations, version: string, live: boolean, now: number): Entry | undefined => {
  const known = self.own.get(version)
  if ((known?.live ?? false) === live) return undefined
  self.counter++
  const entry: Entry = { version, node: self.run.id, bootId: self.run.bootId, counter: self.counter, live }
  if (known !== undefined) self.own.delete(version) // Keep the map ordered by last change.
  self.own.set(version, entry)
  self.live += live ? 1 : -1
  self.unsent.add(version)
  self.sendAt = Math.min(self.sendAt, now)
  forgetWithdrawn(self)
  return entry
}

const forgetWithdrawn = (self: Registrations): void => {
  let excess = self.own.size - self.live - maxWithdrawn
  if (excess <= 0) return
  for (const [version, entry] of self.own) {
    if (entry.live || self.unsent.has(version)) continue
    self.own.delete(version)
    if (--excess <= 0) return
  }
}

/** Gives live entries new counters, so that they override any stale state on the master. */
const restamp = (self: Registrations): void => {
  for (const [version, entry] of self.own) {
    if (entry.live) self.own.set(version, { ...entry, counter: ++self.counter })
  }
}

/** Schedules unacknowledged entries for immediate delivery to the current master. */
export const redirect = (self: Registrations, now: number): void => {
  self.inFlight = undefined
  self.retry = firstRetry
  self.orphanedUntil = Number.NEGATIVE_INFINITY
  self.sendAt = self.unsent.size > 0 ? now : Number.POSITIVE_INFINITY
}

/** Like `redirect`, but also schedules all entries to be resent at the time `at`. */
export const renew = (self: Registrations, at: number, now: number): void => {
  redirect(self, now)
  self.renewAt = self.own.size > 0 ? at : Number.POSITIVE_INFINITY
}

const isRenewing = (self: Registrations): boolean => self.renewAt < Number.POSITIVE_INFINITY

/** Redirects pending entries to the likely successor after the master appears to have exited. */
export const orphan = (self: Registrations, now: number): void => {
  if (isOrphaned(self, now)) return
  self.orphanedUntil = now + orphanedFor
  if (self.inFlight === undefined && self.unsent.size > 0) self.sendAt = now
}

export const isOrphaned = (self: Registrations, now: number): boolean => now < self.orphanedUntil

/** Returns the entries that are due, unless a request is already in flight. */
export const take = (self: Registrations, now: number): ReadonlyArray<Entry> => {
  if (now >= self.renewAt) {
    for (const version of self.own.keys()) self.unsent.add(version)
    self.renewAt = Number.POSITIVE_INFINITY
    self.sendAt = now
  }
  if (self.inFlight !== undefined && now >= self.inFlight.until) answered(self, self.inFlight.entries, undefined, now)
  if (self.inFlight !== undefined || now < self.sendAt || self.unsent.size === 0) return []
  const entries: Array<Entry> = []
  for (const version of self.unsent) {
    const entry = self.own.get(version)
    if (entry === undefined) self.unsent.delete(version)
    else entries.push(entry)
    if (entries.length >= maxBatch) break
  }
  if (entries.length > 0) self.inFlight = { entries, until: now + responseTimeout }
  self.sendAt = Number.POSITIVE_INFINITY
  return entries
}

/** Returns when the next send is due. */
export const nextWake = (self: Registrations): number => Math.min(self.inFlight?.until ?? self.sendAt, self.renewAt)

/** Returns the number of live entries, or 0 while any entry is waiting for the master's acknowledgment. */
export const acknowledged = (self: Registrations): number => self.unsent.size > 0 || isRenewing(self) ? 0 : self.live

/** Handles the response to a batch. `live` is the number of live entries that the master's routing table holds for this
 * node, or undefined if the request failed. */
export const answered = (
  self: Registrations,
  entries: ReadonlyArray<Entry>,
  live: number | undefined,
  now: number
): void => {
  if (self.inFlight?.entries !== entries) return
  self.inFlight = undefined
  if (live === undefined) {
    self.sendAt = now + self.retry
    self.retry = Math.min(self.retry * 2, lastRetry)
    return
  }
  self.retry = firstRetry
  for (const entry of entries) if (self.own.get(entry.version) === entry) self.unsent.delete(entry.version)
  forgetWithdrawn(self)
  self.sendAt = self.unsent.size > 0 ? now : Number.POSITIVE_INFINITY
  if (self.unsent.size > 0 || live === self.live || isRenewing(self) || isOrphaned(self, now)) return
  if (now - self.repairedAt >= repairInterval) {
    self.repairedAt = now
    restamp(self)
    renew(self, now, now)
  }
}
