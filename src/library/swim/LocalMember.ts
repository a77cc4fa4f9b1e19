/** Speaks for the local member: announces it, refutes accusations against it, and defends its name. PURE.
 *
 * A refutation is an `Alive` message with a higher incarnation than the accusation's. When a peer receives it,
 * `Rumor.introduce` ends that peer's suspicion.
 *
 * Invariants: M2 (only a member raises its own incarnation). */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import * as FollowUps from "./FollowUps.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Params from "./Params.ts"
import * as Spread from "./Spread.ts"
import * as WallClock from "./WallClock.ts"

/** The sender of a claim, if it arrived in a datagram and can be replied to. */
type Sender = Member.Address | undefined
type Names = ReadonlySet<Member.MemberId | undefined>

// Announcing

/** Gossips our own state. Set `sentToAll` if a seed is already sending it to every member. */
export const announce = (core: Core.Core, sentToAll = false): void =>
  Spread.update(core, core.self.id, Core.selfAlive(core), sentToAll)

/** A joining member holds back its announcement until it has seen a seed's table, and so knows its rank. */
export const setAnnounced = (core: Core.Core, isAnnounced: boolean): void => {
  core.standing.isAnnounced = isAnnounced
}

/** Peers accept a changed identity only with a higher incarnation, and one may already have seen the old identity. */
const update = (core: Core.Core, change: Partial<Member.Identity>): void => {
  core.self = { ...core.self, ...change }
  core.incarnation++
}

export const setMeta = (core: Core.Core, meta: Uint8Array): void => {
  if (meta.length > Member.maxMeta) return Core.reject(core, "oversized-metadata")

  // Announcing now would undo the leave, so peers see the change after a rejoin.
  if (core.status === "left") {
    core.self = { ...core.self, meta: meta.slice() }
    return
  }

  update(core, { meta: meta.slice() })
  announce(core)
}

export const leave = (core: Core.Core): void => {
  core.status = "left"
  Spread.update(core, core.self.id, Core.selfLeft(core))
}

export const rejoin = (core: Core.Core): void => {
  core.status = "alive"
  core.incarnation++
  announce(core)
}

/** Moves our start time past every peer's, so that a slow clock cannot make a newcomer the oldest member. */
export const rankLast = (core: Core.Core, except?: Names): void => {
  const newest = newestStart(core, except)
  if (newest >= core.self.startedAt) update(core, { startedAt: newest + 1 })
}

export const markLatecomer = (core: Core.Core): void => {
  core.standing.isLatecomer = true
}

/** Whether a peer has started at a time that our clock has not reached yet. Only start times below `before` count. */
export const isClockBehind = (core: Core.Core, except?: Names, before?: number): boolean =>
  newestStart(core, except, before) > Core.wallTime(core)

const newestStart = ({ table }: Core.Core, except?: Names, before = Infinity): number => {
  let newest = 0
  Members.forEach(table, (row) => {
    const { id, startedAt } = Members.identity(table, row)
    if (startedAt < before && except?.has(id) !== true) newest = Math.max(newest, startedAt)
  })
  return newest
}

/** Responds to a peer that does not know us. */
export const onWho = (core: Core.Core): void => {
  if (core.status === "left") return

  // Repeated requests suggest that our clock is ahead, and that peers reject our start time as being in the future.
  const newest = newestStart(core)
  if (WallClock.onAsked(core.wall, core.now, { own: core.self.startedAt, newest })) {
    Core.notify(core, { _tag: "ClockDiffers", own: Core.wallTime(core), cluster: newest })
    update(core, { startedAt: newest + 1 })
    announce(core)
  }

  Outgoing.reply(core, Core.selfAlive(core))
}

// Refuting

/** Handles a peer's entry for our name. */
export const onClaim = (core: Core.Core, member: Member.Member, from: Sender): void => {
  if (member.bootId !== core.self.bootId) return onSameName(core, member, from)
  if (member.status !== "alive") return onAccused(core, member.incarnation, member.status, from)

  // Only we may raise our incarnation. If a peer reports a higher value than ours, move past that value.
  if (member.incarnation > core.incarnation) refute(core, member.incarnation, from)
}

/** Handles a claim that this process is suspect, is dead or has left. */
export const onAccused = (core: Core.Core, incarnation: number, status: Member.Status, from: Sender): void => {
  if (core.status === "left") return

  // Peers stop gossiping to a member that they consider gone, so we may have missed messages.
  if (!Member.isActive(status) && incarnation > core.standing.declaredDead) {
    core.standing.declaredDead = incarnation
    Core.recordGap(core)
    FollowUps.requestEarlyExchange(core.followUps)
  }

  refute(core, incarnation, from)
}

const refute = (core: Core.Core, accused: number, from: Sender): void => {
  if (core.status === "left") return

  // An older accusation has been refuted already, and only its sender needs to hear that again.
  if (accused >= core.incarnation) {
    core.incarnation = accused + 1
    // Being accused is a sign that this member is slow, so it gives its own peers more time.
    Awareness.apply(core.awareness, 1)
    announce(core)
  }

  replyAlive(core, from)
}

const replyAlive = (core: Core.Core, from: Sender): void => {
  if (from !== undefined) Outgoing.reply(core, Core.selfAlive(core))
}

// Name conflicts

/** Handles a claim about another process with our name. */
const onSameName = (core: Core.Core, other: Member.Member, from: Sender): void => {
  markLatecomer(core)

  // Peers keep the entry of the process that started later. If the clock was set back, that is our predecessor.
  const isOlder = Member.compareRun(other, core.self) < 0
  const hidesUs = !isOlder && core.status !== "left"

  if (!Member.isActive(other.status)) {
    if (!hidesUs) return
    outrank(core, other)
    return replyAlive(core, from)
  }

  // The address is ours, so this is our previous process, whose exit the peer has not noticed yet.
  if (Member.sameAddress(other.address, core.self.address)) {
    if (hidesUs) outrank(core, other)
    return replyAlive(core, from)
  }

  // Both processes may be running. Unless `precedence` decides, the older one keeps the name.
  const rank = core.precedence?.(other, core.self) ?? 0
  const otherWins = rank === 0 ? isOlder : rank > 0
  if (otherWins) return onRival(core, other, from)

  if (isFrom(other, from)) Core.reject(core, "name-in-use", from)
  Outgoing.send(core, other.address, [Core.selfAlive(core)])
}

const isFrom = (member: Member.Member, from: Sender): boolean =>
  from !== undefined && Member.sameAddress(from, member.address)

/** Supersedes a previous process with our name by moving our start time past its start time. */
const outrank = (core: Core.Core, other: Member.Member): void => {
  if (WallClock.isFuture(core.wall, core.now, other.startedAt)) return Core.reject(core, "start-in-the-future")

  update(core, { startedAt: other.startedAt + 1 })
  if (core.standing.isAnnounced) announce(core)
}

/** Handles a report of a process that has our name and takes precedence over us. The report may be outdated, so we
 * contact the process and declare a conflict if it responds. */
const onRival = (core: Core.Core, other: Member.Member, from: Sender): void => {
  const { standing } = core
  if (other.status !== "alive" || standing.hasLostName) return
  if (standing.rival?.bootId !== other.bootId) standing.rival = { bootId: other.bootId, since: core.now }

  // Behind NAT, its response comes from another address and we cannot recognize it. We therefore also believe peers
  // that still report it as alive after they would have detected its failure.
  const hasOutlastedDetection = core.now - standing.rival.since >= detectionBound(core)
  if (isFrom(other, from) || hasOutlastedDetection) {
    standing.hasLostName = true
    return Core.notify(core, { _tag: "NameConflict", other })
  }

  if (Outgoing.mayRespond(core, other.address)) Outgoing.send(core, other.address, [Core.selfAlive(core)])
}

/** An upper bound on the time for all members to detect a failure, in milliseconds. */
const detectionBound = (core: Core.Core): number => {
  const { params } = core
  return 10 * params.probeInterval + Params.suspicionMin(params, Core.clusterSize(core)) * params.suspicionBeta
}
