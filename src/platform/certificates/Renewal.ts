/** Decides when to order a certificate, and how long to back off after a failure.
 *
 * All times are Unix times in milliseconds. A stored time that is further ahead than its writer could have meant came
 * from a wrong clock, and counts as due. */
import type { Certificate } from "./CertificateRecord.ts"
import * as HostName from "./HostName.ts"
import type { Failure, OrderRecord } from "./OrderRecord.ts"

const minute = 60_000
const hour = 60 * minute
const day = 24 * hour

/** The time limit for one attempt. */
export const attemptMs = 5 * minute
/** After this long without progress, another node may take over an order even if its owner is still alive. */
const leaseMs = 2 * attemptMs
/** Caps `Retry-After`, so that a very long delay cannot postpone renewal until after the certificate expires. */
const maxRetryAfterMs = 7 * day

/** Clocks that differ by up to this much count as correct. */
export const maxSkewMs = 5 * minute

/** Let's Encrypt allows five failed validations per host per hour. Attempts that fail before validation do not count
 * toward that limit, so they can be retried sooner. */
const backoff = {
  rejected: { firstMs: minute, maxMs: 6 * hour },
  unavailable: { firstMs: 10_000, maxMs: hour }
} as const

export interface Snapshot {
  /** The hosts that need a certificate. */
  readonly wanted: ReadonlySet<string>
  readonly certificates: ReadonlyMap<string, Certificate>
  readonly orders: ReadonlyMap<string, OrderRecord>
}

/** The settings and cluster view of the node that makes the decision. */
export interface Viewpoint {
  readonly directory: string
  readonly now: number
  readonly isMaster: boolean
  /** The other nodes that are running. */
  readonly peers: ReadonlySet<string>
}

/** Whether a stored time is at most `maxMs` ahead. Both the writer's clock and the reader's may be slightly off. */
const isPlausible = (time: number, now: number, maxMs: number): boolean => time <= now + maxMs + 2 * maxSkewMs

/** Returns the renewal time, which leaves a third of the certificate's lifetime for retries. The CA can choose another
 * time that leaves at least a quarter. */
export const renewsAt = ({ expiresAt, installedAt, renewAt }: Certificate, now: number): number => {
  if (!isPlausible(installedAt, now, 0)) return now
  const after = (share: number) => Math.floor(installedAt + (expiresAt - installedAt) * share)
  return renewAt === undefined ? after(2 / 3) : Math.min(renewAt, after(3 / 4))
}

const backoffMs = (reason: keyof typeof backoff, count: number): number =>
  Math.min(backoff[reason].firstMs * 3 ** (count - 1), backoff[reason].maxMs)

/** Returns the time before which the CA does not allow another attempt, or 0. */
export const limitedUntil = (failure: Failure | undefined, now: number): number =>
  failure?.limitedUntil !== undefined && isPlausible(failure.limitedUntil, now, maxRetryAfterMs)
    ? failure.limitedUntil
    : 0

const isTrusted = (failure: Failure, now: number): boolean =>
  failure.retryAt <= limitedUntil(failure, now) ||
  isPlausible(failure.retryAt, now, backoffMs("rejected", failure.count))

/** Returns when a failed order is retried. */
export const retriesAt = (failure: Failure, now: number): number => isTrusted(failure, now) ? failure.retryAt : now

/** An ACME certificate counts as expiring in the last sixth of its lifetime, halfway between its renewal time and its
 * expiry. */
export const isExpiring = ({ directory, expiresAt, installedAt }: Certificate, now: number): boolean =>
  expiresAt - now < (directory === undefined ? 14 * day : (expiresAt - installedAt) / 6)

/** Whether a host's certificate is managed through ACME. Wildcards are excluded because HTTP-01 cannot validate
 * them. */
export const isAutomatic = ({ certificates, wanted }: Snapshot, host: string): boolean => {
  const certificate = HostName.lookup(certificates, host)
  return wanted.has(host) && !HostName.isWildcard(host) && !HostName.isLocal(host) &&
    (certificate === undefined || certificate.directory !== undefined)
}

/** Returns the earliest time that this node may work on a host's order, or `Infinity` if it never should. */
export const dueAt = (snapshot: Snapshot, host: string, { directory, isMaster, now, peers }: Viewpoint): number => {
  if (!isAutomatic(snapshot, host)) return Infinity
  const certificate = snapshot.certificates.get(host)
  const order = snapshot.orders.get(host)
  if (order?.owner !== undefined) {
    return peers.has(order.owner) && isPlausible(order.updatedAt, now, 0) ? order.updatedAt + leaseMs : 0
  }
  // Order even if the certificate is not due, because only a successful order clears the failure.
  if (order?.failure !== undefined && !isTrusted(order.failure, now)) return 0
  // Only the master switches CAs. Otherwise, nodes with different settings would keep replacing each other's
  // certificates.
  const isFromOtherCa = (record: { readonly directory?: string }) => isMaster && record.directory !== directory
  const isNeeded = certificate === undefined || order?.requested === true || isFromOtherCa(certificate)
  const retryAt = order?.failure === undefined || isFromOtherCa(order.failure) ? 0 : order.failure.retryAt
  return Math.max(isNeeded ? 0 : renewsAt(certificate, now), retryAt)
}

export interface Problem {
  /** `unavailable` means that the CA neither issued the certificate nor rejected the order, so the order can be
   * resumed. */
  readonly reason: keyof typeof backoff
  readonly message: string
  readonly retryAfterMs?: number | undefined
}

export const fail = (
  previous: Failure | undefined,
  { message, reason, retryAfterMs }: Problem,
  { directory, now }: { readonly directory: string; readonly now: number }
): Failure => {
  const count = (previous?.count ?? 0) + 1
  const retryAt = now + backoffMs(reason, count)
  const failure = { directory, message, count, retryAt }
  if (retryAfterMs === undefined) return failure
  const until = now + Math.min(retryAfterMs, maxRetryAfterMs)
  return { ...failure, retryAt: Math.max(retryAt, until), limitedUntil: until }
}

/** Whether an order has been idle for a day. Deleting it sooner would let a user reset the backoff by removing the
 * domain and adding it again. */
export const isAbandoned = ({ failure, updatedAt }: OrderRecord, now: number): boolean =>
  now > Math.max(updatedAt, failure?.retryAt ?? 0) + day
