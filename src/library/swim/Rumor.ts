/** Applies claims to the member table. A claim is a statement about a member's status, and comes from a packet, a state
 * exchange or a local probe. When a claim is accepted, this module updates the table, gossips the claim, emits an event
 * and starts or ends a suspicion as needed. PURE.
 *
 * Invariants: M1 (stale claims are ignored), M2 (accusations against the local member are refuted). */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import * as Flaps from "./Flaps.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Params from "./Params.ts"
import * as Spread from "./Spread.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Verdicts from "./Verdicts.ts"
import * as WallClock from "./WallClock.ts"

/** Where a claim came from and how to forward it. */
export interface Source {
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

export interface Claim {
  readonly id: Member.MemberId
  readonly bootId: Member.BootId
  readonly incarnation: number
}

/** Refutes an accusation against us by announcing that we are alive. Raises our incarnation first, unless it is already
 * higher than the accused incarnation. */
const refute = (core: Core.Core, accused: number, from: Member.Address | undefined): void => {
  if (core.status === "left") return
  if (accused >= core.incarnation) {
    core.incarnation = accused + 1
    Awareness.apply(core.awareness, 1)
    Spread.update(core, core.self.id, Core.selfAlive(core))
  }
  if (from !== undefined) Outgoing.reply(core, Core.selfAlive(core))
}

/** Refutes a claim that we are not alive. Peers stop gossiping to a member that they consider dead or departed. After
 * such a claim, we therefore record that we may have missed messages, and request an early state exchange. */
const onAccused = (core: Core.Core, incarnation: number, status: Member.Status, source: Source): void => {
  if (!Member.isActive(status) && core.status === "alive" && incarnation > core.declaredDead) {
    core.declaredDead = incarnation
    core.gaps++
    core.settle = true
  }
  refute(core, incarnation, source.from)
}

/** Gossips our own state. If our identity has changed, the caller must increment the incarnation first. */
export const announce = (core: Core.Core, sentToAll = false): void => {
  Spread.update(core, core.self.id, Core.selfAlive(core), sentToAll)
}

/** Supersedes a previous process with our name by moving our start time past its start time. */
const outrank = (core: Core.Core, other: Member.Member): void => {
  if (isFuture(core, other.startedAt)) return Core.reject(core, "start-in-the-future")
  core.self = { ...core.self, startedAt: other.startedAt + 1 }
  core.incarnation++
  if (core.announced) announce(core)
}

/** Handles a claim about another process with our name. If both processes are running, `precedence` decides which
 * keeps the name. By default, the older process does. */
const onSameName = (core: Core.Core, other: Member.Member, from: Member.Address | undefined): void => {
  const older = Member.compareRun(other, core.self) < 0
  if (!Member.isActive(other.status)) {
    // Peers ignore us if the dead process started later than we did, so in that case move our start time past it.
    if (older || core.status === "left") return
    outrank(core, other)
    if (from !== undefined) Outgoing.reply(core, Core.selfAlive(core))
    return
  }
  if (Member.sameAddress(other.address, core.self.address)) {
    // The address is ours, so this is our previous process. If the clock was set back, that process appears newer than
    // this one, and peers would keep its entry instead of ours.
    if (!older && core.status !== "left") outrank(core, other)
    if (from !== undefined) Outgoing.reply(core, Core.selfAlive(core))
    return
  }
  const rank = core.precedence?.(other, core.self) ?? 0
  if (rank === 0 ? older : rank > 0) return onRival(core, other, from)
  if (from !== undefined && Member.sameAddress(from, other.address)) Core.reject(core, "name-in-use", from)
  Outgoing.send(core, other.address, [Core.selfAlive(core)])
}

/** Handles a report of a process that has our name and takes precedence over us. The report may be outdated, so we
 * contact the process and declare a conflict if it responds. If the process is behind NAT, its response comes from
 * another address and we cannot recognize it. We therefore also declare a conflict if peers still report the process as
 * alive after they would have detected its failure. */
const onRival = (core: Core.Core, other: Member.Member, from: Member.Address | undefined): void => {
  if (other.status !== "alive" || core.conflicted) return
  if (core.rival?.bootId !== other.bootId) core.rival = { bootId: other.bootId, since: core.now }
  const itself = from !== undefined && Member.sameAddress(from, other.address)
  if (!itself && core.now - core.rival.since < detectionBound(core.params, Core.clusterSize(core))) {
    if (Outgoing.mayRespond(core, other.address)) Outgoing.send(core, other.address, [Core.selfAlive(core)])
    return
  }
  core.conflicted = true
  Core.notify(core, { _tag: "NameConflict", other })
}

/** An upper bound on the time for all members to detect a failure, in milliseconds. */
const detectionBound = (params: Params.Params, n: number): number =>
  10 * params.probeInterval + Params.suspicionMin(params, n) * params.suspicionBeta

const isFuture = (core: Core.Core, startedAt: number): boolean => WallClock.isFuture(core.wall, core.now, startedAt)

const isForged = (core: Core.Core, incarnation: number): boolean => WallClock.isForged(core.wall, core.now, incarnation)

/** Builds the gossip message for a member's current state. */
export const stateOf = (core: Core.Core, row: number): Message.Message =>
  Verdicts.substitute(core.ownVerdicts, core.table, row) ?? noticeTo(core, row)

/** Builds the message that tells a member its own state. It must hear even a withheld verdict, because it has missed our
 * gossip since then. */
export const noticeTo = (core: Core.Core, row: number): Message.Message => {
  const status = Members.status(core.table, row)
  if (status === "alive") return Members.introduction(core.table, row)
  const { bootId, id } = Members.identity(core.table, row)
  const incarnation = Members.incarnation(core.table, row)
  switch (status) {
    case "suspect":
      return { _tag: "Suspect", id, bootId, incarnation, from: Suspicion.accuser(core, row) }
    case "dead":
      return { _tag: "Dead", id, bootId, incarnation, from: core.self.id }
    case "left":
      return { _tag: "Left", own: false, id, bootId, incarnation }
  }
}

const isFull = (core: Core.Core): boolean => core.table.size + 1 >= core.params.maxMembers

/** Whether the claim should replace the table entry that has the same name but a different boot ID. */
const replaces = (core: Core.Core, row: number, claim: Member.Member, source: Source): boolean => {
  const current = Members.member(core.table, row)
  const newer = Member.compareRun(claim, current) > 0
  if (!Member.isActive(claim.status)) return newer && !Member.isActive(current.status)
  const over = !Member.isActive(current.status) || Member.sameAddress(current.address, claim.address)
  if (newer && over) return true
  // Higher precedence is not enough: the process must also have started later, or outdated gossip could bring back an
  // old process. A process that started earlier has to wait for the current one to exit.
  if (newer && claim.status === "alive" && (core.precedence?.(claim, current) ?? 0) > 0) return true
  // The name is taken or the claim is outdated. Tell the claimant which process currently holds the name.
  if (current.status !== "suspect" && source.from !== undefined && Outgoing.mayRespond(core, claim.address)) {
    const known: Message.Message = current.status === "alive" ? stateOf(core, row) : state(core, row)
    Outgoing.send(core, claim.address, [known])
  }
  return false
}

/** Builds a member's entry for a state exchange. */
export const state = (core: Core.Core, row: number): Message.State => {
  const { address, bootId, id, incarnation, meta, startedAt, status } = Members.member(core.table, row)
  const age = Math.round(Members.age(core.table, row, core.now))
  const state = { _tag: "State", id, bootId, startedAt, address, incarnation, status, age, meta } as const
  return status === "suspect" ? { ...state, from: Suspicion.accuser(core, row) } : state
}

const put = (core: Core.Core, member: Member.Member, since: number | undefined, row?: number): number =>
  Members.put(core.table, {
    identity: member,
    incarnation: member.incarnation,
    status: member.status,
    since: since === undefined ? core.now : Math.min(core.now, since),
    row
  }, core.random)

/** Applies a claim that includes a full identity, and can therefore add or replace a member. */
export const introduce = (
  core: Core.Core,
  member: Member.Member,
  source: Source,
  row = Members.find(core.table, member.id)
): void => {
  if (isForged(core, member.incarnation)) return Core.reject(core, "incarnation-too-high", source.from)
  if (member.id === core.self.id) return onSelfClaim(core, member, source)
  if (row < 0) return insert(core, member, source)
  const known = Members.identity(core.table, row)
  if (known.bootId !== member.bootId) return onNewBootId(core, row, member, source)
  if (member.status !== "alive") return claim(core, member, member.status, source, source.accuser)
  if (Members.incarnation(core.table, row) >= member.incarnation) return
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)
  const status = Members.status(core.table, row)
  // The member may have seen broadcasts that expired while it was out of reach.
  if (status !== "alive" && Members.age(core.table, row, core.now) > core.params.broadcastAge) core.gaps++
  Suspicion.end(core, row)
  put(core, member, source.since, row)
  if (!Member.isActive(status)) {
    core.healed = member.address
    Core.notify(core, { _tag: "Joined", member })
  } else if (status === "suspect") Core.notify(core, { _tag: "Refuted", member })
  // Identities are interned, so a different object means that something changed.
  if (Member.isActive(status) && Members.identity(core.table, row) !== known) {
    Core.notify(core, { _tag: "Updated", member })
  }
  forward(core, row, source)
}

/** Applies an entry from another member list. If the entry says `dead` but we consider the member active, we only
 * mark it as suspect, which gives it a chance to prove that it is alive. */
export const merge = (core: Core.Core, member: Member.Member, source: Source, accuser: Member.MemberId): void => {
  const row = Members.find(core.table, member.id)
  const isDisputed = member.status === "dead" && row >= 0 && Members.isActive(core.table, row) &&
    Members.identity(core.table, row).bootId === member.bootId
  if (isDisputed) claim(core, member, "suspect", { spread: true }, accuser)
  else introduce(core, member, source, row)
}

/** Handles a known name with a different boot ID. */
const onNewBootId = (core: Core.Core, row: number, member: Member.Member, source: Source): void => {
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)
  if (!replaces(core, row, member, source)) return
  const previous = Members.member(core.table, row)
  Suspicion.end(core, row)
  put(core, member, source.since, row)
  if (Member.isActive(previous.status)) Flaps.recordFailure(core, member.id) // it restarted before the failure was detected
  if (Member.isActive(member.status)) {
    onMet(core, member)
    Core.notify(core, { _tag: "Replaced", member, previous })
  }
  return forward(core, row, source)
}

/** Reports a gap on meeting a process that has been running alongside this one for a long time. It may have seen
 * broadcasts that have expired since. */
const onMet = (core: Core.Core, { startedAt }: Member.Member): void => {
  const overlap = Math.min(core.now - core.createdAt, core.now + core.wall.offset - startedAt)
  if (overlap > core.params.broadcastAge && (core.announced || core.alone)) core.gaps++
}

const forward = (core: Core.Core, row: number, source: Source, sentToAll = false): void => {
  if (!source.spread) return Spread.resume(core)
  Spread.update(core, Members.identity(core.table, row).id, source.message ?? stateOf(core, row), sentToAll)
}

const insert = (core: Core.Core, member: Member.Member, source: Source): void => {
  if (isFull(core)) return Core.reject(core, "table-full", source.from)
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)
  const row = put(core, member, source.since)
  if (!Member.isActive(member.status)) return
  core.settle = true
  // A first peer that arrives by datagram already knew our address, so we have probably restarted.
  if (core.table.active === 1 && source.from !== undefined && core.announced) core.healed = member.address
  onMet(core, member)
  Core.notify(core, { _tag: "Joined", member: { ...member, status: "alive" } })
  if (member.status === "suspect") {
    Suspicion.start(core, row, source.accuser ?? core.self.id)
    Core.notify(core, { _tag: "Suspected", member })
  }
  forward(core, row, source, member.status === "alive" && Newcomers.areIntroduced(core))
}

const onSelfClaim = (core: Core.Core, member: Member.Member, source: Source): void => {
  if (member.bootId !== core.self.bootId) return onSameName(core, member, source.from)
  if (member.status !== "alive") return onAccused(core, member.incarnation, member.status, source)
  // Only we may raise our incarnation. If a peer reports a higher value than ours, move past that value.
  if (member.incarnation > core.incarnation) refute(core, member.incarnation, source.from)
}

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
    if (about.bootId === core.self.bootId) onAccused(core, about.incarnation, status, source)
    return
  }
  const row = Members.find(core.table, about.id)
  if (row < 0) return
  const current = Members.member(core.table, row)
  if (current.bootId !== about.bootId) return
  const next = { incarnation: about.incarnation, status }
  const order = Member.compareState(next, current)
  if (order === 0 && status === "suspect") {
    if (Suspicion.confirm(core, row, accuser) && source.spread) {
      Spread.update(core, about.id, { _tag: "Suspect", ...toClaim(about), from: accuser })
    }
    return
  }
  if (order <= 0) return correct(core, row, order, source)
  const member: Member.Member = { ...current, incarnation: about.incarnation, status }
  put(core, member, source.since, row)
  core.checkSeeds = true
  if (status === "suspect") return startSuspicion(core, row, member, source, accuser)
  Suspicion.end(core, row)
  if (status === "left") {
    if (current.status !== "left") Core.notify(core, { _tag: "Left", member })
  } else if (Member.isActive(current.status)) {
    Flaps.recordFailure(core, member.id)
    Core.notify(core, { _tag: "Failed", member })
  }
  if (source.spread) {
    Spread.update(
      core,
      about.id,
      status === "left"
        ? { _tag: "Left", own: false, ...toClaim(about) }
        : { _tag: "Dead", ...toClaim(about), from: accuser }
    )
  }
}

/** Declares an active member dead in our own table only. Peers that ask about it hear a suspicion. */
export const presumeDead = (core: Core.Core, row: number, about: Claim): void => {
  Verdicts.withhold(core.ownVerdicts, row, { _tag: "Suspect", ...toClaim(about), from: Suspicion.accuser(core, row) })
  claim(core, about, "dead", { spread: false })
}

/** Marks a failed member as having left, so that peers stop contacting it. A member that is still running will
 * refute the claim. */
export const forget = (core: Core.Core, id: Member.MemberId): void => {
  const row = Members.find(core.table, id)
  if (row < 0) return Core.reject(core, id === core.self.id ? "living-member" : "unknown-member")
  if (Members.isActive(core.table, row)) return Core.reject(core, "living-member")
  const { bootId } = Members.identity(core.table, row)
  claim(core, { id, bootId, incarnation: Members.incarnation(core.table, row) }, "left", { spread: true })
}

/** Sends the current state to a peer that gossiped a stale claim, at most once per second. */
const correct = (core: Core.Core, row: number, order: number, source: Source): void => {
  if (order === 0 || source.from === undefined || !core.params.corrections) return
  if (Outgoing.mayRespond(core, source.from)) Outgoing.reply(core, stateOf(core, row))
}

const toClaim = ({ bootId, id, incarnation }: Claim): Claim => ({ id, bootId, incarnation })

const startSuspicion = (
  core: Core.Core,
  row: number,
  member: Member.Member,
  source: Source,
  accuser: Member.MemberId
): void => {
  Suspicion.start(core, row, accuser)
  Core.notify(core, { _tag: "Suspected", member })
  if (source.spread) Spread.update(core, member.id, { _tag: "Suspect", ...toClaim(member), from: accuser })
}
