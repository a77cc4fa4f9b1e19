/** Decides when to order a certificate, and how long to back off after a failure.
 *
 * All times are Unix times in milliseconds. */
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
  readonly isMaster: boolean
  /** The other nodes that are running. */
  readonly peers: ReadonlySet<string>
}

/** Returns the renewal time, which leaves a third of the certificate's lifetime for retries. */
export const renewsAt = ({ expiresAt, installedAt }: Certificate): number =>
  Math.floor(installedAt + (expiresAt - installedAt) * 2 / 3)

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
export const dueAt = (snapshot: Snapshot, host: string, { directory, isMaster, peers }: Viewpoint): number => {
  if (!isAutomatic(snapshot, host)) return Infinity
  const certificate = snapshot.certificates.get(host)
  const order = snapshot.orders.get(host)
  if (order?.owner !== undefined) return peers.has(order.owner) ? order.updatedAt + leaseMs : 0
  // Only the master switches CAs. Otherwise, nodes with different settings would keep replacing each other's
  // certificates.
  const isFromOtherCa = (record: { readonly directory?: string }) => isMaster && record.directory !== directory
  const isNeeded = certificate === undefined || order?.requested === true || isFromOtherCa(certificate)
  const retryAt = order?.failure === undefined || isFromOtherCa(order.failure) ? 0 : order.failure.retryAt
  return Math.max(isNeeded ? 0 : renewsAt(certificate), retryAt)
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
  const { firstMs, maxMs } = backoff[reason]
  const earlier = previous?.count ?? 0
  const retryAt = now + Math.min(firstMs * 3 ** earlier, maxMs)
  const failure = { directory, message, count: earlier + 1, retryAt }
  if (retryAfterMs === undefined) return failure
  const limitedUntil = now + Math.min(retryAfterMs, maxRetryAfterMs)
  return { ...failure, retryAt: Math.max(retryAt, limitedUntil), limitedUntil }
}

/** Whether an order has been idle for a day. Deleting it sooner would let a user reset the backoff by removing the
 * domain and adding it again. */
export const isAbandoned = ({ failure, updatedAt }: OrderRecord, now: number): boolean =>
  now > Math.max(updatedAt, failure?.retryAt ?? 0) + day
