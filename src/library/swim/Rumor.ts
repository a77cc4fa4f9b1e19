/** Applies claims to the member table. A claim is a statement about a member's status, and comes from a packet, a state
 * exchange or a local probe. When a claim is accepted, this module updates the table, gossips the claim, emits an event
 * and starts or ends a suspicion as needed. Claims about the local member go to `LocalMember`. PURE.
 *
 * Invariants: M1 (a lower state never replaces a higher one). */
import * as Core from "./Core.ts"
import * as Flaps from "./Flaps.ts"
import * as FollowUps from "./FollowUps.ts"
import * as LocalMember from "./LocalMember.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Spread from "./Spread.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Verdicts from "./Verdicts.ts"
import * as WallClock from "./WallClock.ts"

/** Where a claim came from and how to forward it. */
export interface Source {
  /** The sender, if the claim arrived in a datagram. */
  readonly from?: Member.Address | undefined
  /** Whether to gossip the claim. False while joining, because the cluster already knows the seed's table. */
  readonly spread: boolean
  /** When the status changed. Only `State` messages provide this. */
  readonly since?: number | undefined
  /** Who first suspected the member, when the claim is a suspicion. */
  readonly accuser?: Member.MemberId | undefined
  /** The original message, forwarded as is to avoid encoding it again. */
  readonly message?: Message.Alive | undefined
}

/** The process and the incarnation that a claim is about. */
export interface Claim {
  readonly id: Member.MemberId
  readonly bootId: Member.BootId
  readonly incarnation: number
}

// Accusations

/** Applies a claim that a known member is suspect, is dead or has left. `accuser` is the member that made the claim. */
export const claim = (
  core: Core.Core,
  about: Claim,
  status: "suspect" | "dead" | "left",
  source: Source,
  accuser: Member.MemberId = core.self.id
): void => {
  if (isForged(core, about.incarnation)) return Core.reject(core, "incarnation-too-high", source.from)
  if (about.id === core.self.id) {
    if (about.bootId === core.self.bootId) LocalMember.onAccused(core, about.incarnation, status, source.from)
    else LocalMember.markLatecomer(core)
    return
  }

  // An accusation has no address or start time, so it cannot add a process to the table.
  const row = Members.find(core.table, about.id)
  if (row < 0) return
  const current = Members.member(core.table, row)
  if (current.bootId !== about.bootId) return

  const order = Member.compareState({ incarnation: about.incarnation, status }, current)
  if (order < 0) return correct(core, row, source)

  if (order > 0) {
    accept(core, row, { ...current, incarnation: about.incarnation, status }, source, accuser)
  } else {
    // We know this already. It is news only if it confirms a suspicion, which shortens the timeout.
    const isConfirmation = status === "suspect" && Suspicion.confirm(core, row, accuser)
    if (!isConfirmation) return
  }

  if (source.spread) Spread.update(core, about.id, accusation(about, status, accuser))
}

/** Applies a peer's claim that a member is dead. The peer may have been cut off, together with all who confirmed its
 * suspicion, so its verdict counts only if this member has failed to reach the suspect too. Until then it is a suspicion,
 * which a running member refutes. After a real crash, members ask the suspect at about the same time, and agree at once. */
export const verdict = (core: Core.Core, about: Claim, source: Source, accuser?: Member.MemberId): void => {
  const row = Members.findActive(core.table, about)
  const isDisputed = row >= 0 && core.params.askFirst && !Suspicion.isUnrefuted(core, row, about.incarnation)
  if (!isDisputed) return claim(core, about, "dead", source, accuser)

  claim(core, about, "suspect", { ...source, since: undefined }, accuser)
  if (Members.incarnation(core.table, row) === about.incarnation) Suspicion.onVerdict(core, row)
}

/** Stores a member's worse status, and tells the application. */
const accept = (
  core: Core.Core,
  row: number,
  member: Member.Member,
  source: Source,
  accuser: Member.MemberId
): void => {
  const previous = Members.status(core.table, row)
  put(core, member, source.since, row)
  // The member may be a seed, which `SeedSearch` must then look for.
  FollowUps.requestSeedCheck(core.followUps)

  if (member.status === "suspect") {
    Suspicion.start(core, row, accuser)
    return Core.notify(core, { _tag: "Suspected", member })
  }

  // A claim that only raises the incarnation of a member that is gone causes no second event.
  Suspicion.end(core, row)
  if (member.status === "left" && previous !== "left") Core.notify(core, { _tag: "Left", member })
  if (member.status === "dead" && Member.isActive(previous)) {
    Flaps.recordFailure(core, member.id)
    Core.notify(core, { _tag: "Failed", member })
  }
}

/** Sends the current state to a peer that gossiped a stale claim, at most once per second. */
const correct = (core: Core.Core, row: number, { from }: Source): void => {
  if (from === undefined || !core.params.corrections) return
  if (Outgoing.mayRespond(core, from)) Outgoing.reply(core, stateOf(core, row))
}

/** Declares an active member dead in our own table only. Peers that ask about it hear a suspicion. */
export const presumeDead = (core: Core.Core, row: number, about: Claim): void => {
  const { bootId, id, incarnation } = about
  const from = Suspicion.accuser(core, row)
  Verdicts.withhold(core.ownVerdicts, row, { _tag: "Suspect", id, bootId, incarnation, from })
  claim(core, about, "dead", { spread: false })
}

/** Marks a failed member as having left, so that peers stop contacting it. A member that is still running will
 * refute the claim. */
export const forget = (core: Core.Core, id: Member.MemberId): void => {
  const row = Members.find(core.table, id)
  if (row < 0) return Core.reject(core, id === core.self.id ? "living-member" : "unknown-member")
  if (Members.isActive(core.table, row)) return Core.reject(core, "living-member")

  claim(core, Members.member(core.table, row), "left", { spread: true })
}

// Full entries

/** Applies a claim that includes a full identity, and can therefore add or replace a member. */
export const introduce = (
  core: Core.Core,
  member: Member.Member,
  source: Source,
  row = Members.find(core.table, member.id)
): void => {
  if (isForged(core, member.incarnation)) return Core.reject(core, "incarnation-too-high", source.from)
  if (member.id === core.self.id) return LocalMember.onClaim(core, member, source.from)
  if (row < 0) return insert(core, member, source)
  if (Members.identity(core.table, row).bootId !== member.bootId) return onNewProcess(core, row, member, source)
  if (member.status === "dead") return verdict(core, member, source, source.accuser)
  if (member.status !== "alive") return claim(core, member, member.status, source, source.accuser)

  // `alive` is the lowest status, so it wins only with a higher incarnation, which only the member itself can issue.
  if (member.incarnation > Members.incarnation(core.table, row)) onAlive(core, row, member, source)
}

/** Accepts a known process's refutation, return or new metadata. */
const onAlive = (core: Core.Core, row: number, member: Member.Member, source: Source): void => {
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)

  const { table } = core
  const previousIdentity = Members.identity(table, row)
  const previous = Members.status(table, row)
  // The member may have seen broadcasts that expired while it was out of reach.
  if (previous !== "alive" && Members.age(table, row, core.now) > core.params.broadcastAge) Core.recordGap(core)

  Suspicion.end(core, row)
  put(core, member, source.since, row)

  if (Member.isActive(previous)) {
    if (previous === "suspect") Core.notify(core, { _tag: "Refuted", member })
    // Identities are interned, so a different object means that something changed.
    if (Members.identity(table, row) !== previousIdentity) Core.notify(core, { _tag: "Updated", member })
  } else {
    // A partition may have healed, with more members behind this one.
    FollowUps.requestHeal(core.followUps, member.address)
    Core.notify(core, { _tag: "Joined", member })
  }

  forward(core, row, source)
}

const insert = (core: Core.Core, member: Member.Member, source: Source): void => {
  if (core.table.size + 1 >= core.params.maxMembers) return Core.reject(core, "table-full", source.from)
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)

  // A tombstone only guards against outdated gossip, and is not news.
  const row = put(core, member, source.since)
  if (!Member.isActive(member.status)) return

  FollowUps.requestEarlyExchange(core.followUps)
  // A first peer that arrives by datagram already knew our address, so we have probably restarted.
  const hasFoundUs = core.table.active === 1 && source.from !== undefined && core.standing.isAnnounced
  if (hasFoundUs) FollowUps.requestHeal(core.followUps, member.address)

  onMet(core, member)
  Core.notify(core, { _tag: "Joined", member: { ...member, status: "alive" } })
  if (member.status === "suspect") {
    Suspicion.start(core, row, source.accuser ?? core.self.id)
    Core.notify(core, { _tag: "Suspected", member })
  }

  forward(core, row, source, member.status === "alive" && Newcomers.areIntroduced(core))
}

/** Handles a known name with a different boot ID. */
const onNewProcess = (core: Core.Core, row: number, member: Member.Member, source: Source): void => {
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)

  const previous = Members.member(core.table, row)
  if (!replaces(core, member, previous)) return tellHolder(core, row, member, source)

  Suspicion.end(core, row)
  put(core, member, source.since, row)
  // It restarted before its failure was detected.
  if (Member.isActive(previous.status)) Flaps.recordFailure(core, member.id)

  if (Member.isActive(member.status)) {
    onMet(core, member)
    Core.notify(core, { _tag: "Replaced", member, previous })
  }
  // Our own failed probes would only confirm this suspicion, so without a timer it would never end.
  if (member.status === "suspect") Suspicion.start(core, row, source.accuser ?? core.self.id)

  forward(core, row, source)
}

/** Whether a process takes a name from its current holder. */
const replaces = (core: Core.Core, claimant: Member.Member, holder: Member.Member): boolean => {
  // Otherwise, outdated gossip could bring back an old process. Even one with a higher precedence has to wait for the
  // holder to exit.
  if (Member.compareRun(claimant, holder) <= 0) return false

  if (!Member.isActive(holder.status)) return true
  if (!Member.isActive(claimant.status)) return false

  // Two processes cannot listen at one address, so the holder has exited.
  if (Member.sameAddress(holder.address, claimant.address)) return true
  return claimant.status === "alive" && (core.precedence?.(claimant, holder) ?? 0) > 0
}

/** Tells a running claimant which process has its name. A suspect holder may be about to give it up. */
const tellHolder = (core: Core.Core, row: number, claimant: Member.Member, { from }: Source): void => {
  const status = Members.status(core.table, row)
  if (!Member.isActive(claimant.status) || status === "suspect" || from === undefined) return
  if (!Outgoing.mayRespond(core, claimant.address)) return

  Outgoing.send(core, claimant.address, [status === "alive" ? stateOf(core, row) : state(core, row)])
}

/** Applies an entry from another member list. If the entry says `dead` but we consider the member active, we only
 * mark it as suspect, which gives it a chance to prove that it is alive. */
export const merge = (core: Core.Core, member: Member.Member, source: Source, accuser: Member.MemberId): void => {
  const isDisputed = member.status === "dead" && Members.findActive(core.table, member) >= 0
  if (isDisputed) claim(core, member, "suspect", { spread: true }, accuser)
  else introduce(core, member, source)
}

/** Applies an entry that was saved before a restart. It may be stale, so it never overrides an existing entry. */
export const restore = (core: Core.Core, saved: Message.State): void => {
  if (saved.id === core.self.id || Members.find(core.table, saved.id) >= 0) return
  introduce(core, saved, { spread: false, since: core.now - saved.age })
}

/** Reports a gap on meeting a process that has been running alongside this one for a long time. It may have seen
 * broadcasts that have expired since. */
const onMet = (core: Core.Core, { startedAt }: Member.Member): void => {
  const overlap = Math.min(core.now - core.createdAt, Core.wallTime(core) - startedAt)
  const wasListening = core.standing.isAnnounced || core.joining.isAlone
  if (wasListening && overlap > core.params.broadcastAge) Core.recordGap(core)
}

const put = (core: Core.Core, member: Member.Member, since = core.now, row?: number): number => {
  const { incarnation, status } = member
  const entry = { identity: member, incarnation, status, since: Math.min(core.now, since), row }
  return Members.put(core.table, entry, core.random)
}

const forward = (core: Core.Core, row: number, source: Source, sentToAll = false): void => {
  if (!source.spread) return Spread.resume(core)
  Spread.update(core, Members.identity(core.table, row).id, source.message ?? stateOf(core, row), sentToAll)
}

const isFuture = (core: Core.Core, startedAt: number): boolean => WallClock.isFuture(core.wall, core.now, startedAt)

const isForged = (core: Core.Core, incarnation: number): boolean => WallClock.isForged(core.wall, core.now, incarnation)

// Messages about a member

const accusation = (
  { bootId, id, incarnation }: Claim,
  status: "suspect" | "dead" | "left",
  accuser: Member.MemberId
): Message.Message => {
  if (status === "left") return { _tag: "Left", own: false, id, bootId, incarnation }
  return { _tag: status === "suspect" ? "Suspect" : "Dead", id, bootId, incarnation, from: accuser }
}

/** Builds the gossip message for a member's current state. */
export const stateOf = (core: Core.Core, row: number): Message.Message =>
  Verdicts.substitute(core.ownVerdicts, core.table, row) ?? noticeTo(core, row)

/** Builds the message that tells a member its own state. It must hear even a withheld verdict, because it has missed our
 * gossip since then. */
export const noticeTo = (core: Core.Core, row: number): Message.Message => {
  const status = Members.status(core.table, row)
  if (status === "alive") return Members.introduction(core.table, row)
  return accusation(Members.member(core.table, row), status, Suspicion.accuser(core, row))
}

/** Builds a member's entry for a state exchange. */
export const state = (core: Core.Core, row: number): Message.State => {
  const { address, bootId, id, incarnation, meta, startedAt, status } = Members.member(core.table, row)
  const age = Math.round(Members.age(core.table, row, core.now))
  const entry = { _tag: "State", id, bootId, startedAt, address, incarnation, status, age, meta } as const
  return status === "suspect" ? { ...entry, from: Suspicion.accuser(core, row) } : entry
}
