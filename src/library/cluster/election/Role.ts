/** Assigns roles from the member list and the reign. PURE.
 *
 * Members are ranked by eligibility, then age, then ID. The reign names the master. Of the other members, the `k`
 * highest-ranked are replicas and the rest are worker nodes. Invariants: R3 (a restart resets a member's age). */
import type { BootId, MemberId } from "../../swim/Member.ts"
import type { Role } from "../state/ClusterView.ts"
import type { Reign } from "./Reign.ts"

export interface Ranked {
  readonly id: MemberId
  readonly bootId: BootId
  readonly startedAt: number
  readonly eligible: boolean
}

/** Sorts older members first, ignoring eligibility. */
export const compareAge = (
  a: { readonly startedAt: number; readonly id: string },
  b: { readonly startedAt: number; readonly id: string }
): number => a.startedAt - b.startedAt || (a.id < b.id ? -1 : a.id > b.id ? 1 : 0)

/** Negative when `a` ranks before `b`. */
export const compareRank = (a: Ranked, b: Ranked): number =>
  Number(b.eligible) - Number(a.eligible) || compareAge(a, b) || a.bootId - b.bootId

/** The number of replicas for `n` active members. */
export const replicaCount = (n: number): number => n < 1 ? 0 : Math.min(n - 1, Math.round(Math.sqrt(n)))

/** The number of witnesses for `n` active members. It equals the number of replicas, with a minimum of three if
 * there are enough members. */
export const witnessCount = (n: number): number => Math.max(0, Math.min(n - 1, Math.max(3, replicaCount(n))))

export interface Assignment<M extends Ranked> {
  /** The master named in the reign, or undefined if it is not among the members. */
  readonly master: M | undefined
  /** In rank order. */
  readonly replicas: ReadonlyArray<M>
  readonly workers: ReadonlyArray<M>
}

/** Assigns roles to the active `members`, with `k` replicas. */
export const assign = <M extends Ranked>(
  members: ReadonlyArray<M>,
  reign: Pick<Reign, "id" | "bootId"> | undefined,
  k: number = replicaCount(members.length)
): Assignment<M> => {
  const ranked = members.toSorted(compareRank)
  const at = reign === undefined ? -1 : ranked.findIndex((m) => m.id === reign.id && m.bootId === reign.bootId)
  const master = ranked[at]
  const others = at < 0 ? ranked : ranked.toSpliced(at, 1)
  return { master, replicas: others.slice(0, k), workers: others.slice(k) }
}

export const roleOf = <M extends Ranked>(self: Assignment<M>, id: MemberId): Role =>
  self.master?.id === id ? "master" : self.replicas.some((m) => m.id === id) ? "replica" : "worker"

/** Returns the nodes that monitor the master: the highest-ranked members other than the master itself. */
export const witnesses = <M extends Ranked>(members: ReadonlyArray<M>, master: MemberId): ReadonlyArray<M> =>
  members.filter((m) => m.id !== master).toSorted(compareRank).slice(0, witnessCount(members.length))

export const majority = (n: number): number => Math.floor(n / 2) + 1

/** How long to wait after the cluster shrinks before reducing the number of replicas, in milliseconds. */
export const shrinkAfter = 30_000

/** The replica count, which grows immediately but shrinks only after `shrinkAfter`. */
export interface Size {
  readonly k: number
  /** When the cluster first became small enough to need fewer than `k` replicas. */
  readonly smallerSince: number | undefined
}

export const initialSize: Size = { k: 0, smallerSince: undefined }

export const resize = (self: Size, n: number, now: number): Size => {
  const target = replicaCount(n)
  if (target >= self.k) return { k: target, smallerSince: undefined }
  if (self.smallerSince === undefined) return { k: self.k, smallerSince: now }
  // Compute the deadline exactly as the timer does. With fractional times, a subtraction can round the other way.
  return now >= self.smallerSince + shrinkAfter ? { k: target, smallerSince: undefined } : self
}
