/** Joins the cluster through seeds, and keeps contacting those that are not members. Retries use jittered backoff, capped
 * at the push-pull interval. PURE. */
import * as Core from "./Core.ts"
import * as FollowUps from "./FollowUps.ts"
import * as Leaving from "./Leaving.ts"
import * as LocalMember from "./LocalMember.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Params from "./Params.ts"
import * as Prng from "./Prng.ts"
import * as SeedRound from "./SeedRound.ts"
import type * as Signal from "./Signal.ts"
import * as JoinState from "./state/JoinState.ts"
import * as SyncState from "./state/SyncState.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Sync from "./Sync.ts"

type Seed = JoinState.Seed
type Stream = SyncState.Stream

export const maxSeeds = 64
/** A seed that has been missing for this many milliseconds is probably gone for good, and may be evicted. */
export const goneAfter = 15 * 60_000
const maxConcurrentJoins = 3
const firstRetry = 200

// Adding seeds

/** Contacts `addresses`, retrying for up to `limit` ms. Rejects the whole list if it would exceed the seed limit. */
export const start = (core: Core.Core, addresses: ReadonlyArray<Member.Address>, limit = Infinity): void => {
  const seeds = withSeeds(core, addresses, core.now + limit)
  if (seeds === undefined) return Core.reject(core, "too-many-seeds")

  const { joining } = core
  for (const seed of seeds) seed.nextAt = core.now
  joining.seeds = seeds
  joining.isSeed ||= addresses.some((address) => Member.sameAddress(address, core.self.address))

  Leaving.cancel(core)
  const isFirstJoin = !joining.hasJoined && core.table.active === 0 && seeds.length > 0
  if (core.status === "left") {
    LocalMember.rejoin(core)
    Suspicion.resume(core)
  } else if (isFirstJoin) {
    joining.isRanked = false
    if (core.params.readFirst) LocalMember.setAnnounced(core, false)
    else LocalMember.announce(core)
  }

  contact(core)
}

/** Merges `addresses` into a copy of the seed list. Returns `undefined` if they do not fit. */
const withSeeds = (
  core: Core.Core,
  addresses: ReadonlyArray<Member.Address>,
  until: number
): Array<Seed> | undefined => {
  const seeds = core.joining.seeds.slice()
  const named = new Set<number>()

  for (const address of addresses) {
    if (Member.sameAddress(address, core.self.address)) continue

    const index = seeds.findIndex((seed) => Member.sameAddress(seed.address, address))
    const known = seeds[index]
    const slot = known === undefined ? findFreeSlot(core, seeds, named) : index
    if (slot < 0) return undefined

    seeds[slot] = known === undefined
      ? makeSeed(core, address, until)
      : { ...known, until: Math.max(known.until, until) }
    named.add(slot)
  }
  return seeds
}

const makeSeed = (core: Core.Core, address: Member.Address, until: number): Seed => ({
  address,
  contacts: [{ address, outcome: "silent" }],
  member: undefined,
  round: undefined,
  isExplored: false,
  isOnlySelf: false,
  outageEnd: core.now + core.minorityTimeout,
  attempts: 0,
  missingSince: Infinity,
  nextAt: core.now,
  busy: false,
  until
})

/** Picks the index for a new seed. In a full list, that is an expired seed's, or else that of the seed that has been
 * gone longest. Returns -1 if there is none. */
const findFreeSlot = (core: Core.Core, seeds: ReadonlyArray<Seed>, named: ReadonlySet<number>): number => {
  if (seeds.length < maxSeeds) return seeds.length

  let slot = -1
  let earliest = core.now - goneAfter
  for (const [index, seed] of seeds.entries()) {
    if (seed.busy || named.has(index)) continue
    if (core.now >= seed.until) return index
    if (seed.member === core.self.id || seed.missingSince > earliest) continue

    earliest = seed.missingSince
    slot = index
  }
  return slot
}

// Contacting seeds

export const onTimer = (core: Core.Core, timer: number): void => {
  if (timer === core.joining.timer) contact(core)
}

/** Contacts a seed that is out of the cluster, without waiting for its backoff. */
export const retryNow = (core: Core.Core, seed: Seed): void => {
  seed.missingSince = Math.min(seed.missingSince, core.now)
  seed.nextAt = core.now
  contact(core)
}

/** Contacts the seeds that are due and schedules the next attempt. */
const contact = (core: Core.Core): void => {
  if (core.status === "left") return

  const { joining } = core
  let busy = joining.seeds.filter((seed) => seed.busy).length
  // A peer has joined the cluster that we started, so there is no table left to wait for.
  if (JoinState.isSettled(joining) && busy === 0 && core.table.active > 0) LocalMember.setAnnounced(core, true)

  let nextAt = Infinity
  for (const [index, seed] of joining.seeds.entries()) {
    if (seed.busy || core.now >= seed.until) continue

    if (seed.nextAt <= core.now) {
      if (seed.round === undefined && isSatisfied(core, seed)) {
        seed.missingSince = Infinity
        seed.nextAt = core.now + core.params.pushPullInterval
      } else if (busy >= maxConcurrentJoins) {
        // It needs no timer, because the outcome of a running attempt leads back here.
        continue
      } else if (dial(core, seed, index)) {
        busy++
        continue
      }
    }
    nextAt = Math.min(nextAt, seed.nextAt)
  }

  if (nextAt < Infinity) {
    joining.timer++
    Core.timer(core, Math.max(1, nextAt - core.now), Core.Kind.join, joining.timer)
  }
  bootstrapIfAlone(core)
  FollowUps.requestSeedCheck(core.followUps)
}

/** Opens a stream to a seed. Returns false, and plans a retry, if too many streams are open. */
const dial = (core: Core.Core, seed: Seed, index: number): boolean => {
  const purpose = core.standing.isAnnounced ? "seed" : "join"
  const address = SeedRound.next(seed.round) ?? seed.address
  seed.busy = Sync.open(core, { purpose, address, argument: index })
  if (!seed.busy) seed.nextAt = core.now + firstRetry
  return seed.busy
}

/** Whether the seed's address belongs to an active member. Always false for a host name, because the name may later
 * resolve to a member that we do not know. */
const isSatisfied = ({ table }: Core.Core, seed: Seed): boolean => {
  if (seed.member === undefined) return false

  const row = Members.find(table, seed.member)
  if (row < 0 || !Members.isActive(table, row)) return false
  return Member.sameAddress(Members.identity(table, row).address, seed.address)
}

/** Starts a new cluster if every seed has either reached its retry deadline or led only to this member. */
const bootstrapIfAlone = (core: Core.Core): void => {
  const { joining } = core
  if (!JoinState.isWaiting(joining)) return
  if (joining.seeds.some(({ isOnlySelf, until }) => core.now < until && !isOnlySelf)) return

  joining.isAlone = true
  Core.notify(core, { _tag: "JoinDone", contacted: 0 })
}

// Outcomes

const seedOf = (core: Core.Core, stream: Stream): Seed | undefined =>
  SyncState.isToSeed(stream) ? core.joining.seeds[stream.argument] : undefined

/** Whether a stream goes to a seed as it was given, rather than to a member or to an address that a lookup returned. */
export const isUnresolved = (core: Core.Core, id: number): boolean => {
  const stream = core.streams.open.get(id)
  const seed = stream && seedOf(core, stream)
  return seed !== undefined && seed.round === undefined
}

/** Starts a round through the addresses of a seed's host name. */
export const onResolved = (core: Core.Core, stream: Stream, addresses: ReadonlyArray<Signal.ResolvedAddress>): void => {
  const seed = seedOf(core, stream)
  if (seed === undefined) return

  const round = SeedRound.start(addresses, core.self.address)
  const contactOf = (address: Member.Address): JoinState.Contact =>
    seed.contacts.find((known) => Member.sameAddress(known.address, address)) ?? { address, outcome: "silent" }
  const own = round.includesSelf ? [{ address: core.self.address, outcome: "self" } as const] : []
  if (addresses.length > 0) seed.contacts = [...own, ...round.untried.map(({ address }) => contactOf(address))]

  seed.busy = false
  continueRound(core, seed, round)
  contact(core)
}

const recordContact = (seed: Seed, address: Member.Address, outcome: JoinState.Contact["outcome"]): void => {
  seed.contacts = seed.contacts.map((known) => {
    const isFinal = known.outcome === "peer" || known.outcome === "self"
    return isFinal || !Member.sameAddress(known.address, address) ? known : { address, outcome }
  })
}

/** Handles the end of a peer's half of any exchange, whichever side opened it. This is where a join completes. */
export const onPeerState = (core: Core.Core, stream: Stream): void => {
  if (core.standing.hasLostName) return

  const { joining } = core
  const isPeer = stream.peer !== core.self.id
  const isFromPeer = isPeer && !SyncState.isToSeed(stream) && core.table.active > 0
  // A peer that contacts us while we are still trying our seeds counts as first contact, because they may stay down.
  const isFound = isFromPeer && JoinState.isWaiting(joining)
  // A member without seeds never waits for a join, but its peers also find it when it restarts.
  const isFoundAlone = isFromPeer && !joining.isSynced && LocalMember.isClockBehind(core)
  // A joiner may arrive before those peers do, and its table says nothing about them.
  const isFoundLate = isPeer && !joining.isRanked && stream.joiner === undefined && hasEarlierCluster(core)
  if (isPeer) recordJoiner(core, stream)
  joining.isSynced ||= isPeer

  const isJoining = stream.purpose === "join" || isFoundLate || isFound || isFoundAlone
  if (isJoining && core.params.readFirst && !joining.isRanked) takeRank(core, stream)
  if (!isFound) return

  onFirstContact(core)
  contact(core)
}

const recordJoiner = ({ joining, table }: Core.Core, { joiner, peer }: Stream): void => {
  const isFounder = !joining.isSynced || joining.oldestJoiner !== undefined
  const row = isFounder && joiner !== undefined && peer !== undefined ? Members.find(table, peer) : -1
  if (row < 0) return

  joining.oldestJoiner = Math.min(joining.oldestJoiner ?? Infinity, Members.identity(table, row).startedAt)
}

/** Whether the cluster predates us, and our slow clock ranks us ahead of a member that started before all of our joiners.
 * Start times alone cannot show that: in a new cluster too, a member that joins through a joiner may rank ahead of it. */
const hasEarlierCluster = (core: Core.Core): boolean => {
  const { oldestJoiner } = core.joining
  if (!core.standing.isLatecomer || oldestJoiner === undefined) return false
  return LocalMember.isClockBehind(core, openJoiners(core), oldestJoiner)
}

const openJoiners = ({ streams }: Core.Core): ReadonlySet<Member.MemberId | undefined> =>
  new Set(streams.open.values().filter(({ joiner }) => joiner !== undefined).map(({ peer }) => peer))

/** Announces this member as the youngest that it knows. */
const takeRank = (core: Core.Core, stream: Stream): void => {
  // Those that are joining through us rank themselves behind us, or the first member of a cluster would lose its place.
  // So do those that join through them, which are all the others unless the cluster predates us.
  // A seed's table outweighs that, because the seed may have been running for long.
  const isSeedTable = stream.purpose === "join"
  const joiners = isSeedTable ? undefined : openJoiners(core)
  const mayBeFirst = joiners !== undefined && joiners.size > 0 && !core.standing.isLatecomer
  if (!mayBeFirst) LocalMember.rankLast(core, joiners)

  // A joiner brings no table, so a seed's table that is still on its way gets its turn.
  core.joining.isRanked = !mayBeFirst && stream.joiner === undefined
  LocalMember.setAnnounced(core, true)
  LocalMember.announce(core, isSeedTable && Newcomers.areIntroduced(core))
}

/** Ends the exchange with a seed that has sent its table. */
export const onSeedTable = (core: Core.Core, stream: Stream): void => {
  if (core.standing.hasLostName) Sync.close(core, stream)
  else Sync.introduceSelf(core, stream)
}

/** Handles the result of an exchange that we initiated. */
export const onOutcome = (core: Core.Core, stream: Stream, error: string | undefined, isRefused = false): void => {
  const seed = seedOf(core, stream)
  if (seed === undefined) return

  // A seed that was dialed without a lookup has no further addresses.
  const round = seed.round ?? SeedRound.start([], core.self.address)
  seed.round = undefined
  seed.busy = false

  const connection = stream.opened ? "accepted" : isRefused ? "refused" : "silent"
  if (error === undefined) recordContact(seed, stream.address, stream.ourselves ? "self" : "peer")
  else recordContact(seed, stream.address, connection === "refused" ? "refused" : "silent")

  if (error !== undefined) continueRound(core, seed, SeedRound.afterFailure(round, error, connection))
  else if (stream.ourselves) continueRound(core, seed, SeedRound.afterSelf(round))
  else onResponse(core, seed, stream, round)

  contact(core)
}

/** Leaves the seed due while it has untried addresses, and draws a conclusion only after the last one. */
const continueRound = (core: Core.Core, seed: Seed, round: SeedRound.SeedRound): void => {
  if (SeedRound.next(round) !== undefined) {
    seed.round = round
    seed.nextAt = core.now
    return
  }

  core.joining.isSeed ||= round.includesSelf
  // A firewall can refuse connections too. Only `minorityTimeout` tells this member to expect such an outage.
  const mayBeCutOff = SeedRound.isFirst(round) && round.peerError !== undefined && core.now < seed.outageEnd
  seed.isOnlySelf = SeedRound.isFirst(round) && !mayBeCutOff
  seed.isExplored = core.joining.hasJoined
  if (round.hasResponse) {
    seed.nextAt = core.now + regularDelay(core)
    return
  }

  const error = SeedRound.failure(round)
  if (error !== undefined) {
    // The seed may be meant to be this member: Debian maps a machine's own name to 127.0.1.1.
    const { host, port } = core.self.address
    const isNearMiss = round.peerError === undefined && seed.address.port === port
    onFailure(core, seed, isNearMiss ? `${error} on this machine, where this member is at ${host}` : error)
    if (mayBeCutOff) seed.nextAt = Math.min(seed.nextAt, seed.outageEnd)
    return
  }

  // The host name may gain other addresses, so keep trying.
  seed.member = core.self.id
  backOff(core, seed)
}

const onFailure = (core: Core.Core, seed: Seed, error: string): void => {
  seed.missingSince = Math.min(seed.missingSince, core.now)
  // `SeedSearch` shares the frequent attempts among all members.
  const isShared = isSearchable(core, seed)
  if (isShared) seed.nextAt = core.now + regularDelay(core)
  else backOff(core, seed)

  // A seed that has only just gone is probably restarting.
  const hasJustGone = seed.member !== undefined && core.now - seed.missingSince < core.params.pushPullInterval
  if (!(isShared && hasJustGone)) Core.notify(core, { _tag: "JoinRetry", seed: seed.address, error })
}

const onResponse = (core: Core.Core, seed: Seed, stream: Stream, round: SeedRound.SeedRound): void => {
  // Reaching another process that has our name does not count as joining the cluster.
  seed.member = stream.peer === core.self.id ? undefined : stream.peer
  if (seed.member !== undefined) onFirstContact(core)

  if (seed.member === undefined || Members.isAlive(core.table, seed.member)) seed.missingSince = Infinity
  seed.attempts = 0
  seed.nextAt = core.now + regularDelay(core)

  // The peer may be another newcomer. If both stopped here, they would run apart from the cluster at the other addresses.
  const hasMore = !seed.isExplored && round.untried.length > 1
  if (hasMore) continueRound(core, seed, SeedRound.afterResponse(round, activeAddresses(core)))
  else seed.isExplored = core.joining.hasJoined
}

const activeAddresses = ({ table }: Core.Core): ReadonlyArray<Member.Address> => {
  const addresses: Array<Member.Address> = []
  Members.forEach(table, (row) => {
    if (Members.isActive(table, row)) addresses.push(Members.identity(table, row).address)
  })
  return addresses
}

/** Whether this member has met peers, but is still looking up a seed's host name or trying its addresses for the first
 * time. They may lead to an older cluster. */
export const isExploring = ({ joining, now }: Core.Core, isName: (host: string) => boolean): boolean => {
  if (!joining.hasJoined || joining.isAlone) return false

  return joining.seeds.some(({ address, busy, isExplored, nextAt, until }) => {
    const isTrying = now < until && (busy || nextAt <= now)
    return isTrying && !isExplored && isName(address.host)
  })
}

const onFirstContact = (core: Core.Core): void => {
  if (core.joining.hasJoined) return

  core.joining.hasJoined = true
  Core.notify(core, { _tag: "JoinDone", contacted: 1 })
}

/** Whether `SeedSearch` looks for this seed while it is missing. It leaves out restored members, and members that have
 * not joined yet, which cannot know how many others are searching. */
export const isSearchable = (core: Core.Core, seed: Seed): boolean =>
  core.joining.hasJoined && seed.until === Infinity && seed.member !== core.self.id

const backOff = (core: Core.Core, seed: Seed): void => {
  const delay = Math.min(core.params.pushPullInterval, firstRetry * 2 ** Math.min(20, seed.attempts))
  seed.nextAt = core.now + Prng.jitter(core.random, delay, 0.5)
  seed.attempts++
}

const regularDelay = (core: Core.Core): number =>
  Prng.jitter(core.random, Params.pushPullEvery(core.params, Core.clusterSize(core)), 0.25)
