/** Joins the cluster and heals partitions. Decides when to contact seeds, failed members and random peers. Retries use
 * jittered backoff, capped at the push-pull interval. PURE. */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Params from "./Params.ts"
import * as Prng from "./Prng.ts"
import * as Rumor from "./Rumor.ts"
import * as SeedRound from "./SeedRound.ts"
import type * as Signal from "./Signal.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Sync from "./Sync.ts"
import * as WallClock from "./WallClock.ts"

export const maxSeeds = 64
/** A seed that has been missing for this many milliseconds is probably gone for good, and may be evicted. */
export const goneAfter = 15 * 60_000
const maxConcurrentJoins = 3
/** The number of failed members to contact in each round. */
const perRound = 3
const firstRetry = 200
/** The delay between state exchanges while our table still differs from our peers' tables: 200 ms to 2 s, depending on
 * cluster size. */
const resyncDelay = (core: Core.Core): number => Math.min(2000, Math.max(200, 10 * Core.clusterSize(core)))

/** Contacts `addresses`, retrying for up to `limit` ms. Rejects the whole list if it would exceed the seed limit. */
export const join = (core: Core.Core, addresses: ReadonlyArray<Member.Address>, limit = Infinity): void => {
  const seeds = withSeeds(core, addresses, core.now + limit)
  if (seeds === undefined) return Core.reject(core, "too-many-seeds")
  for (const seed of seeds) seed.nextAt = core.now
  core.seeds = seeds
  core.isSeed ||= addresses.some((address) => Member.sameAddress(address, core.self.address))
  core.flush = undefined
  if (core.status === "left") {
    core.status = "alive"
    core.leaving = undefined
    core.incarnation++
    Rumor.announce(core)
    Suspicion.resume(core)
  } else if (!core.joined && core.table.active === 0 && seeds.length > 0) {
    if (core.params.readFirst) core.announced = false
    else Rumor.announce(core)
  }
  contact(core)
}

const makeSeed = (core: Core.Core, address: Member.Address, until: number): Core.Seed => ({
  address,
  member: undefined,
  round: undefined,
  isExplored: false,
  attempts: 0,
  missingSince: Infinity,
  nextAt: core.now,
  busy: false,
  until
})

/** Merges `addresses` into a copy of the seed list. Returns `undefined` if they do not fit. */
const withSeeds = (
  core: Core.Core,
  addresses: ReadonlyArray<Member.Address>,
  until: number
): Array<Core.Seed> | undefined => {
  const seeds = core.seeds.slice()
  const named = new Set<number>()
  for (const address of addresses) {
    if (Member.sameAddress(address, core.self.address)) continue
    const known = seeds.findIndex((seed) => Member.sameAddress(seed.address, address))
    const place = known >= 0 ? known : seeds.length < maxSeeds ? seeds.length : findEvictableSeed(core, seeds, named)
    if (place < 0) return undefined
    const seed = known >= 0 ? seeds[known] : undefined
    seeds[place] = seed === undefined
      ? makeSeed(core, address, until)
      : { ...seed, until: Math.max(seed.until, until) }
    named.add(place)
  }
  return seeds
}

/** Picks a seed slot to reuse: an expired seed, or else the one that has been gone longest. Seeds must keep their
 * positions in the list, because open exchanges refer to them by index. */
const findEvictableSeed = (core: Core.Core, seeds: ReadonlyArray<Core.Seed>, named: ReadonlySet<number>): number => {
  let place = -1
  let earliest = core.now - goneAfter
  for (const [index, seed] of seeds.entries()) {
    if (seed.busy || named.has(index)) continue
    if (core.now >= seed.until) return index
    if (seed.member === core.self.id || seed.missingSince > earliest) continue
    earliest = seed.missingSince
    place = index
  }
  return place
}

/** Whether the seed's address belongs to an active member. Always false for a host name, because the name may later
 * resolve to a member that we do not know. */
const isSatisfied = (core: Core.Core, seed: Core.Seed): boolean => {
  if (seed.member === undefined) return false
  const row = Members.find(core.table, seed.member)
  return row >= 0 && Members.isActive(core.table, row) &&
    Member.sameAddress(Members.identity(core.table, row).address, seed.address)
}

/** Contacts the seeds that are due and schedules the next attempt. */
export const contact = (core: Core.Core): void => {
  if (core.status === "left") return
  let busy = 0
  for (const seed of core.seeds) if (seed.busy) busy++
  if ((core.alone || core.joined) && busy === 0 && core.table.active > 0) core.announced = true
  let next = Infinity
  for (const [index, seed] of core.seeds.entries()) {
    if (seed.busy) continue
    if (core.now >= seed.until) continue
    if (seed.nextAt <= core.now) {
      if (seed.round === undefined && isSatisfied(core, seed)) {
        seed.missingSince = Infinity
        seed.nextAt = core.now + core.params.pushPullInterval
      } else if (busy < maxConcurrentJoins) {
        const purpose = core.announced ? "seed" : "join"
        const address = SeedRound.next(seed.round) ?? seed.address
        if (Sync.open(core, { purpose, address, argument: index }) !== undefined) {
          seed.busy = true
          busy++
          continue
        }
        seed.nextAt = core.now + firstRetry
      } else continue
    }
    next = Math.min(next, seed.nextAt)
  }
  if (next < Infinity) Core.timer(core, Math.max(1, next - core.now), Core.Kind.join, ++core.joinTimer)
  if (core.seeds.length > 0) bootstrapIfAlone(core)
  core.checkSeeds = true
}

export const onJoinTimer = (core: Core.Core, timer: number): void => {
  if (timer === core.joinTimer) contact(core)
}

const backoff = (core: Core.Core, attempts: number): number =>
  Prng.jitter(core.random, Math.min(core.params.pushPullInterval, firstRetry * 2 ** Math.min(20, attempts)), 0.5)

const regularDelay = (core: Core.Core): number =>
  Prng.jitter(core.random, Params.pushPullEvery(core.params, Core.clusterSize(core)), 0.25)

/** Whether `SeedSearch` looks for this seed while it is missing. It leaves out restored members, and members that have
 * not joined yet, which cannot know how many others are searching. */
export const isSearchable = (core: Core.Core, seed: Core.Seed): boolean =>
  core.joined && seed.until === Infinity && seed.member !== core.self.id

const seedOf = (core: Core.Core, { argument, purpose }: Core.Stream): Core.Seed | undefined =>
  purpose === "join" || purpose === "seed" ? core.seeds[argument] : undefined

/** Whether a stream goes to a seed as it was given, rather than to a member or to an address that a lookup returned. */
export const isUnresolved = (core: Core.Core, id: number): boolean => {
  const stream = core.streams.get(id)
  const seed = stream && seedOf(core, stream)
  return seed !== undefined && seed.round === undefined
}

/** Starts a round through the addresses of a seed's host name. */
export const onResolved = (
  core: Core.Core,
  stream: Core.Stream,
  addresses: ReadonlyArray<Signal.ResolvedAddress>
): void => {
  const seed = seedOf(core, stream)
  if (seed === undefined) return

  seed.busy = false
  continueRound(core, seed, SeedRound.start(addresses, core.self.address))
  contact(core)
}

/** Handles the result of an exchange that we initiated. */
export const onOutcome = (core: Core.Core, stream: Core.Stream, error: string | undefined): void => {
  const seed = seedOf(core, stream)
  if (seed !== undefined) {
    onSeedOutcome(core, seed, stream, error)
    contact(core)
  }
  if (core.params.settleInterval === 0) return
  // No extra exchange is needed: the seed announces new members to everyone, and `settle` already schedules an
  // exchange.
  if (stream.purpose === "join" && Newcomers.areIntroduced(core)) return
  if (error === undefined && !stream.equal && stream.changed > 0) schedulePushPull(core, resyncDelay(core))
}

const onSeedOutcome = (core: Core.Core, seed: Core.Seed, stream: Core.Stream, error: string | undefined): void => {
  // A seed that was dialed without a lookup has no further addresses.
  const round = seed.round ?? SeedRound.start([], core.self.address)
  seed.round = undefined
  seed.busy = false

  if (error !== undefined) continueRound(core, seed, SeedRound.afterFailure(round, error, stream.opened))
  else if (stream.ourselves) continueRound(core, seed, SeedRound.afterSelf(round))
  else {
    onSeedResponse(core, seed, stream)
    // The peer may be another newcomer. If both stopped here, they would run apart from the cluster at the other addresses.
    const hasMore = !seed.isExplored && round.untried.length > 1
    if (hasMore) continueRound(core, seed, SeedRound.afterResponse(round, activeAddresses(core)))
    else seed.isExplored = core.joined
  }
}

const activeAddresses = ({ table }: Core.Core): ReadonlyArray<Member.Address> => {
  const addresses: Array<Member.Address> = []
  Members.forEach(table, (row) => {
    if (Members.isActive(table, row)) addresses.push(Members.identity(table, row).address)
  })
  return addresses
}

/** Whether this member has met peers, but has yet to try addresses of a seed's host name that may lead to an older cluster. */
export const isExploring = (core: Core.Core): boolean =>
  core.joined && !core.alone &&
  core.seeds.some(({ isExplored, round, until }) => round !== undefined && !isExplored && core.now < until)

/** Leaves the seed due while it has untried addresses, and draws a conclusion only after the last one. */
const continueRound = (core: Core.Core, seed: Core.Seed, round: SeedRound.SeedRound): void => {
  if (SeedRound.next(round) !== undefined) {
    seed.round = round
    seed.nextAt = core.now
    return
  }

  core.isSeed ||= round.includesSelf
  seed.isExplored = core.joined
  if (round.hasResponse) {
    seed.nextAt = core.now + regularDelay(core)
    return
  }

  const error = SeedRound.failure(round)
  if (error !== undefined) return onSeedFailure(core, seed, error)

  // The host name may gain other addresses, so keep trying.
  seed.member = core.self.id
  seed.nextAt = core.now + backoff(core, seed.attempts++)
}

const onSeedFailure = (core: Core.Core, seed: Core.Seed, error: string): void => {
  seed.missingSince = Math.min(seed.missingSince, core.now)
  seed.nextAt = core.now + (isSearchable(core, seed) ? regularDelay(core) : backoff(core, seed.attempts++))

  // A seed that has only just gone is probably restarting.
  const isExpected = seed.member !== undefined && isSearchable(core, seed) &&
    core.now - seed.missingSince < core.params.pushPullInterval
  if (!isExpected) Core.notify(core, { _tag: "JoinRetry", seed: seed.address, error })
}

const onSeedResponse = (core: Core.Core, seed: Core.Seed, stream: Core.Stream): void => {
  seed.attempts = 0
  // Reaching another process that has our name does not count as joining the cluster.
  seed.member = stream.peer === core.self.id ? undefined : stream.peer
  if (seed.member !== undefined) firstContact(core)
  if (seed.member === undefined || isAlive(core, seed.member)) seed.missingSince = Infinity
  seed.nextAt = core.now + regularDelay(core)
}

export const isAlive = (core: Core.Core, id: Member.MemberId): boolean => {
  const row = Members.find(core.table, id)
  return row >= 0 && Members.status(core.table, row) === "alive"
}

/** Starts a new cluster if every seed has either reached its retry deadline or turned out to be this member. */
const bootstrapIfAlone = (core: Core.Core): void => {
  if (core.joined || core.alone) return
  if (core.seeds.some(({ member, until }) => core.now < until && member !== core.self.id)) return
  core.alone = true
  Core.notify(core, { _tag: "JoinDone", contacted: 0 })
}

const firstContact = (core: Core.Core): void => {
  core.contacted++
  if (core.joined) return
  core.joined = true
  Core.notify(core, { _tag: "JoinDone", contacted: core.contacted })
}

/** Handles the end of a peer's half of an exchange. If the peer contacted us while we were still trying our seeds, that
 * counts as first contact, because the seeds may stay down. */
export const onHeard = (core: Core.Core, stream: Core.Stream): void => {
  if (stream.peer === core.self.id || core.conflicted) return
  core.synced = true
  if (stream.purpose === "join" || stream.purpose === "seed" || core.table.active === 0 || !isJoining(core)) return
  firstContact(core)
  contact(core)
}

/** Whether this member is still waiting for its first contact. */
export const isJoining = (core: Core.Core): boolean => core.seeds.length > 0 && !core.joined && !core.alone

/** Completes a join after the seed's table arrives. Moves our start time past every peer's if necessary, then announces
 * this member. */
export const onJoinPulled = (core: Core.Core, stream: Core.Stream): void => {
  if (core.conflicted) return Sync.close(core, stream)
  if (!core.announced) {
    core.announced = true
    const newest = newestStart(core)
    if (newest >= core.self.startedAt) {
      core.self = { ...core.self, startedAt: newest + 1 }
      // A peer may already have seen the old start time.
      core.incarnation++
    }
    Rumor.announce(core, Newcomers.areIntroduced(core))
  }
  Sync.introduceSelf(core, stream)
}

const newestStart = (core: Core.Core): number => {
  let newest = 0
  Members.forEach(core.table, (row) => {
    newest = Math.max(newest, Members.identity(core.table, row).startedAt)
  })
  return newest
}

/** Responds to `Who`. Repeated requests suggest that our clock is ahead, and that peers reject our start time because
 * it is in their future. In that case, we move our start time back to just after the newest peer's. */
export const onWho = (core: Core.Core): void => {
  const { startedAt: own } = core.self
  const newest = newestStart(core)
  if (WallClock.onAsked(core.wall, core.now, { own, newest })) {
    Core.notify(core, { _tag: "ClockDiffers", own: core.now + core.wall.offset, cluster: newest })
    core.self = { ...core.self, startedAt: newest + 1 }
    core.incarnation++
    Rumor.announce(core)
  }
  Outgoing.reply(core, Core.selfAlive(core))
}

export const schedulePushPull = (core: Core.Core, within?: number): void => {
  const regular = Params.pushPullEvery(core.params, Core.clusterSize(core))
  const delay = Prng.jitter(core.random, Math.min(within ?? Infinity, regular), 0.25)
  if (within !== undefined && core.pushPullAt <= core.now + delay) return
  core.pushPullAt = core.now + delay
  Core.timer(core, delay, Core.Kind.pushPull, ++core.pushPullTimer)
}

/** Schedules the first periodic exchange. If `settleInterval` is 0, the exchange happens at a random point within the
 * first `pushPullInterval`. */
export const beginPushPull = (core: Core.Core): void => {
  const { pushPullInterval, settleInterval } = core.params
  schedulePushPull(core, settleInterval > 0 ? undefined : Prng.float(core.random) * pushPullInterval)
}

const sampled: Array<number> = []

export const onPushPull = (core: Core.Core, timer: number): void => {
  if (timer !== core.pushPullTimer) return
  if (core.status === "alive") {
    sampled.length = 0
    Members.sample(core.table, core.random, {
      count: 1,
      accept: (row) => Members.status(core.table, row) === "alive",
      into: sampled
    })
    for (const row of sampled) {
      Sync.open(core, { purpose: "periodic", address: Members.identity(core.table, row).address, argument: 0 })
    }
  }
  core.pushPullAt = Infinity
  schedulePushPull(core)
}

/** Runs a final exchange so that at least one peer reliably learns that we left. */
export const syncBeforeLeave = (core: Core.Core): void => {
  sampled.length = 0
  Members.sample(core.table, core.random, { count: 1, into: sampled })
  for (const row of sampled) {
    Sync.open(core, { purpose: "leave", address: Members.identity(core.table, row).address, argument: 0 })
  }
}

/** Schedules an early exchange after a membership change. */
export const settle = (core: Core.Core): void => {
  core.settle = false
  if (core.params.settleInterval > 0) schedulePushPull(core, Math.max(core.params.settleInterval, resyncDelay(core)))
}

/** Exchanges state with a member that just recovered, at most once per second. */
export const heal = (core: Core.Core): void => {
  const address = core.healed
  core.healed = undefined
  if (address === undefined || core.status === "left" || core.now - core.lastHeal < 1000) return
  core.lastHeal = core.now
  Sync.open(core, { purpose: "heal", address, argument: 0 })
}

/** Milliseconds to let gossip propagate before acting on a digest mismatch. */
const quietPeriod = 1000
const repairEvery = 5000

/** Starts a state exchange if a peer's digest differs from ours, because one side must have missed an update. These
 * exchanges are rate-limited. */
export const compare = (core: Core.Core, digest: number, row: number): void => {
  if (core.table.version !== core.changedTo) {
    core.changedTo = core.table.version
    core.changedAt = core.now
  }
  const { settleInterval } = core.params
  if (settleInterval === 0 || core.status === "left" || digest === Core.digest(core)) return
  const since = core.now - core.lastRepair
  // A member in poor health sees constant changes, and exchanging them too would add to the load that causes them.
  const patience = repairEvery * Awareness.factor(core.awareness)
  if (since < settleInterval || (since < patience && core.now - core.changedAt < quietPeriod)) return
  if (!Members.isActive(core.table, row)) return
  core.lastRepair = core.now
  Sync.open(core, { purpose: "heal", address: Members.identity(core.table, row).address, argument: 0 })
}

/** Schedules the next attempt to contact failed members. `fresh` resets the backoff. */
export const scheduleDead = (core: Core.Core, fresh: boolean): void => {
  if (fresh) core.recoveryRound = 0
  const cap = core.params.pushPullInterval
  const delay = Math.min(cap, core.params.probeInterval * 2 ** Math.min(20, core.recoveryRound++))
  Core.timer(core, Prng.jitter(core.random, delay, 0.25), Core.Kind.recovery, ++core.recoveryTimer)
}

/** Tells a few failed members that we consider them dead. Any that are still running can then refute the claim. */
export const onDead = (core: Core.Core, timer: number): void => {
  if (timer !== core.recoveryTimer) return
  if (core.status === "alive" && core.table.counts[2] > 0) {
    const chosen: Array<number> = []
    let seen = 0
    Members.forEach(core.table, (row) => {
      if (Members.status(core.table, row) !== "dead") return
      if (Members.age(core.table, row, core.now) > core.params.rejoinFor) return
      seen++
      if (chosen.length < perRound) chosen.push(row)
      else {
        const place = Prng.below(core.random, seen)
        if (place < perRound) chosen[place] = row
      }
    })
    for (const row of chosen) pingAbsent(core, row)
  }
  scheduleDead(core, false)
}

/** Pings a member that is not alive, and tells it its status. */
export const pingAbsent = (core: Core.Core, row: number): void => {
  const { address, id } = Members.identity(core.table, row)
  const { bootId, id: from } = core.self
  Outgoing.send(core, address, [
    { _tag: "Ping", seq: Core.nextSeq(core), target: id, from, bootId, digest: Core.digest(core) },
    Rumor.noticeTo(core, row)
  ])
}

/** Removes expired tombstones, then the oldest ones beyond `maxTombstones`. */
export const reap = (core: Core.Core): void => {
  const { params, table } = core
  const tombstones: Array<number> = []
  const forget = (row: number) => {
    Core.notify(core, { _tag: "Forgotten", member: Members.member(table, row) })
    Members.remove(table, row)
  }
  Members.forEach(table, (row) => {
    if (Members.isActive(table, row)) return
    if (Members.age(table, row, core.now) >= params.tombstoneRetention) forget(row)
    else tombstones.push(row)
  })
  if (tombstones.length > params.maxTombstones) {
    tombstones.sort((a, b) => Members.age(table, b, core.now) - Members.age(table, a, core.now) || a - b)
    for (const row of tombstones.slice(0, tombstones.length - params.maxTombstones)) forget(row)
  }
  Core.timer(core, Math.min(60_000, params.tombstoneRetention / 4), Core.Kind.reap)
}
