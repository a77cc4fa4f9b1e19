/** A start lease keeps several nodes from cold-starting the same version. Leases are granted by the version's home
 * node. The home node is chosen from among the master and the replicas by hashing the version. PURE.
 *
 * A lease lasts at least `ttl`, is renewed every 100 ms, and ends when its holder registers the version. A version can
 * still start twice if the home node is unreachable or the registration arrives after the grace period. */
import type { Run } from "../../swim/Member.ts"

export const ttl = 300
/** How long callers are still directed to a node after its lease has expired, in milliseconds. The node may already
 * have started the version, and its registration may still be in transit. */
export const grace = 100
/** The maximum number of leases. At the limit, further versions may start without a lease. */
export const maxLeases = 16_384

interface Lease {
  readonly holder: Run
  readonly until: number
  /** Set during the grace period. */
  readonly last?: true
  /** Set once the holder has shown that it is starting the version itself. */
  readonly isRenewed?: true
}

export type Leases = Map<string, Lease>

export const make = (): Leases => new Map()

export type Answer = { readonly _tag: "Granted" } | { readonly _tag: "Wait"; readonly holder: Run }

const granted: Answer = { _tag: "Granted" }

const sameRun = (a: Run, b: Run): boolean => a.id === b.id && a.bootId === b.bootId

/** Requests a lease. An existing lease is ignored if `counts` reports that its holder is no longer active. */
export const acquire = (
  self: Leases,
  version: string,
  asker: Run,
  now: number,
  counts: (run: Run) => boolean,
  duration = ttl
): Answer => {
  const lease = self.get(version)
  if (lease !== undefined && !sameRun(lease.holder, asker) && counts(lease.holder)) {
    const { holder, last, until } = lease
    if (until > now) return { _tag: "Wait", holder }
    if (last === undefined && until + ttl > now) {
      self.set(version, { holder, until: now + grace, last: true })
      return { _tag: "Wait", holder }
    }
  }
  if (lease === undefined && self.size >= maxLeases) {
    expire(self, now)
    if (self.size >= maxLeases) return granted
  }
  self.set(version, { holder: asker, until: now + duration })
  return granted
}

/** Renews a lease and returns whether that succeeded. Even if the renewal fails, the holder continues to start the
 * version. A lease that was never renewed can be taken over, because its holder may have passed the start on. */
export const renew = (self: Leases, version: string, holder: Run, now: number, duration = ttl): boolean => {
  const lease = self.get(version)
  if (lease?.isRenewed === true && lease.until > now && !sameRun(lease.holder, holder)) return false
  if (lease === undefined && self.size >= maxLeases) return false
  self.set(version, { holder, until: now + duration, isRenewed: true })
  return true
}

/** Releases a lease after its holder registers the version or fails to start it. */
export const end = (self: Leases, version: string, holder: Run): void => {
  const lease = self.get(version)
  if (lease !== undefined && sameRun(lease.holder, holder)) self.delete(version)
}

export const expire = (self: Leases, now: number): void => {
  for (const [version, lease] of self) if (lease.until <= now) self.delete(version)
}
