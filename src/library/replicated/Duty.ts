/** Decides what a member does for one state: recover it, serve it, keep a full copy or keep a cache. PURE.
 *
 * Invariants: S1 (a master serves only after a recovery or a handover, and recovers again after a pause). */
import * as Reign from "../cluster/election/Reign.ts"
import type { BootId, Run } from "../swim/Member.ts"

/** The cluster, as far as it concerns a state. */
export interface View {
  readonly self: Run
  readonly reign: Reign.Reign | undefined
  /** Changes if another member was master in the meantime. */
  readonly tenure: number
  /** The latest reign that competed with this member's. */
  readonly rival: Reign.Reign | undefined
  /** Changes whenever this master has been silent for so long that its witnesses may have replaced it. */
  readonly lapses: number
  /** Whether this member is a replica, or the target of a handover. */
  readonly followsMaster: boolean
  /** Whether this member holds a spare copy: for `spreadBy`, or because it is likely to hold the state once
   * a deploy has stopped the older release. */
  readonly isStandby: boolean
  /** The other replicas, in the order in which this member reads from them. */
  readonly replicas: ReadonlyArray<Run>
}

export interface Recovering {
  readonly _tag: "Recovering"
  readonly reign: Reign.Reign
  /** Whether this member has served the state since it last became master. */
  readonly hasServed: boolean
  /** Whether it took the role back from a successor that failed during a handover. */
  readonly isReclaimed: boolean
}

export interface Serving {
  readonly _tag: "Serving"
  readonly reign: Reign.Reign
  /** Set from the start of a handover's last phase until the next write. */
  readonly isSealed: boolean
  readonly tickAt: number
}

export type Duty =
  | { readonly _tag: "Idle" }
  | Recovering
  | Serving
  /** Keeps a full copy, from the first of `sources` that works. */
  | { readonly _tag: "Following"; readonly sources: ReadonlyArray<Run> }
  | { readonly _tag: "Caching" }

export interface State {
  readonly duty: Duty
  readonly view: View
  readonly hasCopy: boolean
  /** A worker subscribes to its replica only once the application has used the state. */
  readonly isReading: boolean
  /** The number of open streams that need every entry. */
  readonly watchers: number
  /** The members that have asked this one to load their copy, and when they last did. */
  readonly donors: ReadonlyArray<{ readonly member: Run; readonly at: number }>
  /** When this member last had a reason to hold a full copy. */
  readonly neededAt: number
  /** The reign whose final version this member loaded in a handover. */
  readonly inherited: Reign.Reign | undefined
  /** A master that this member replaced without a handover, until a recovery has accounted for its writes. */
  readonly replaced: BootId | undefined
  /** The tenure in which this member last served. */
  readonly served: number | undefined
  /** `master` if this member still had the role when it left or stopped. */
  readonly retired: "master" | "member" | undefined
}

export type Event =
  | { readonly _tag: "Observed"; readonly view: View; readonly hasCopy: boolean }
  /** `isFresh` is set if the master is known to have everything in this member's copy. */
  | { readonly _tag: "Tick"; readonly isFresh: boolean; readonly isLoading: boolean }
  | { readonly _tag: "Recovered"; readonly from: Recovering }
  | { readonly _tag: "BetterCopyOffered" }
  /** Another master may have written since. */
  | { readonly _tag: "LeaseLost" }
  | { readonly _tag: "Sealed"; readonly isSealed: boolean }
  | { readonly _tag: "Inherited"; readonly reign: Reign.Reign | undefined }
  | { readonly _tag: "Recruited"; readonly by: Run }
  | { readonly _tag: "ReadStarted" }
  | { readonly _tag: "Watched"; readonly change: 1 | -1 }
  | { readonly _tag: "Retired" }

/** `Start` replaces the running work with that of the new duty. `Release` discards the full copy. */
export type Output = "Start" | "Release"

/** A master's ticks are this far apart, and coincide with its heartbeats. All durations are in milliseconds. */
export const tickInterval = 200
/** A master whose tick is this late was paused. Gossip may have replaced it, even if its witnesses are more patient. */
const maxTickGap = 750
/** A member that no longer needs its copy keeps it current for this long, while the new replicas load theirs. */
const lingerTime = 15_000
const donorTime = 5000
const maxDonors = 8

/** `isSettled` is for a state that is new to a long-standing master, which has no predecessor to account for. */
export const make = (view: View, now: number, isSettled: boolean): State => {
  const state: State = {
    duty: { _tag: "Idle" },
    view,
    hasCopy: false,
    isReading: false,
    watchers: 0,
    donors: [],
    neededAt: now,
    inherited: undefined,
    replaced: undefined,
    served: undefined,
    retired: undefined
  }
  return isSettled ? { ...assign(state, now), replaced: undefined } : assign(state, now)
}

export const step = (self: State, event: Event, now: number): readonly [State, ReadonlyArray<Output>] => {
  const next = assign(apply(self, event, now), now)
  const before = self.duty
  const after = next.duty
  const isNew = before._tag !== after._tag || (after._tag === "Recovering" && before !== after) ||
    (before._tag === "Serving" && after._tag === "Serving" && before.reign !== after.reign)
  const releases = event._tag === "Tick" && self.hasCopy && !next.hasCopy
  return [next, [...(releases ? ["Release" as const] : []), ...(isNew ? ["Start" as const] : [])]]
}

/** Whether a master may answer from its own copy. */
export const isServing = ({ duty }: State, now: number): boolean =>
  duty._tag === "Serving" && now - duty.tickAt < maxTickGap

const recoverAgain = (self: State, { reign }: Serving): State => ({
  ...self,
  duty: { _tag: "Recovering", reign, hasServed: true, isReclaimed: false }
})

const serve = (self: State, reign: Reign.Reign, now: number): State => ({
  ...self,
  duty: { _tag: "Serving", reign, isSealed: false, tickAt: now },
  hasCopy: true,
  donors: [],
  replaced: undefined,
  served: self.view.tenure
})

const apply = (self: State, event: Event, now: number): State => {
  const { duty } = self
  switch (event._tag) {
    case "Observed": {
      const next = { ...self, view: event.view, hasCopy: event.hasCopy }
      return duty._tag === "Serving" && event.view.lapses !== self.view.lapses ? recoverAgain(next, duty) : next
    }
    case "Tick": {
      if (duty._tag === "Serving") {
        return isServing(self, now) ? { ...self, duty: { ...duty, tickAt: now } } : recoverAgain(self, duty)
      }
      const donors = self.donors.filter(({ at }) => event.isLoading || now - at < donorTime)
      const isSpare = !needsCopy(self) && event.isFresh &&
        now - self.neededAt >= lingerTime
      return { ...self, donors, hasCopy: self.hasCopy && !isSpare }
    }
    case "Recovered":
      return duty === event.from ? serve(self, event.from.reign, now) : self
    case "BetterCopyOffered":
    case "LeaseLost":
      return duty._tag === "Serving" ? recoverAgain(self, duty) : self
    case "Sealed":
      return duty._tag === "Serving" ? { ...self, duty: { ...duty, isSealed: event.isSealed } } : self
    case "Inherited":
      return { ...self, inherited: event.reign }
    case "Recruited": {
      const others = self.donors.filter(({ member }) => member.bootId !== event.by.bootId)
      return { ...self, donors: [...others, { member: event.by, at: now }].slice(-maxDonors) }
    }
    case "ReadStarted":
      return { ...self, isReading: true }
    case "Watched":
      return { ...self, watchers: self.watchers + event.change }
    case "Retired":
      return { ...self, retired: self.retired ?? (ownReign(self) === undefined ? "member" : "master") }
  }
}

/** The reign, if this member is its master and has not retired. */
export const ownReign = ({ retired, view }: State): Reign.Reign | undefined =>
  retired === undefined && Reign.isHeldBy(view.reign, view.self) ? view.reign : undefined

const needsCopy = (self: State): boolean =>
  ownReign(self) !== undefined || self.view.followsMaster || self.view.isStandby || self.watchers > 0 ||
  self.donors.length > 0

/** Chooses the duty that the rest of the state calls for. */
const assign = (given: State, now: number): State => {
  const self = needsCopy(given) ? { ...given, neededAt: now } : given
  const reign = ownReign(self)
  if (reign !== undefined) return "reign" in self.duty && self.duty.reign === reign ? self : lead(self, reign, now)
  if (needsCopy(self) || self.hasCopy) return { ...self, duty: { _tag: "Following", sources: sourcesOf(self) } }
  return { ...self, duty: { _tag: self.isReading ? "Caching" : "Idle" } }
}

const lead = (self: State, reign: Reign.Reign, now: number): State => {
  const { duty, inherited, served, view } = self
  const { kind, predecessor } = reign
  if (kind === "granted" && Reign.isSuccessor(reign, inherited) && self.hasCopy) {
    return serve({ ...self, inherited: undefined }, reign, now)
  }
  const isRenewal = predecessor?.bootId === view.self.bootId
  const rival = isRenewal && view.rival !== undefined && view.rival.epoch >= predecessor.epoch ? view.rival : undefined
  const replaced = isRenewal ? rival?.bootId ?? self.replaced : kind === "granted" ? undefined : predecessor?.bootId
  const hasServed = served === view.tenure
  const wasSealed = duty._tag === "Serving" ? duty.isSealed : duty._tag === "Recovering" && duty.isReclaimed
  const recovering: Recovering = { _tag: "Recovering", reign, hasServed, isReclaimed: hasServed && wasSealed }
  return { ...self, duty: recovering, inherited: undefined, replaced }
}

/** A member that holds a copy only for its own sake prefers the replicas, which keeps the load off the master. */
const sourcesOf = ({ donors, view, watchers }: State): ReadonlyArray<Run> => {
  const master = view.reign === undefined ? [] : [{ id: view.reign.id, bootId: view.reign.bootId }]
  const prefersReplicas = !view.followsMaster && donors.length === 0 && (view.isStandby || watchers > 0)
  const all = prefersReplicas
    ? [...view.replicas, ...master]
    : [...master, ...donors.map(({ member }) => member), ...view.replicas]
  return all.filter(({ bootId, id }, at) => id !== view.self.id && all.findIndex((run) => run.bootId === bootId) === at)
}
