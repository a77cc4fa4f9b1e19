/** What a claim about a member does: the only place where entries change.
 *
 * PURE. Boundary: takes claims from packets, exchanges and our own verdicts alike. Applying one updates the table,
 * queues it as gossip, tells the outside and starts or ends a suspicion.
 * Invariants: M1 (a claim at or below the known state changes nothing), M2 (only claims about others are taken as they
 * are; those about ourselves are refuted). */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import * as Flaps from "./Flaps.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Params from "./Params.ts"
import * as Spread from "./Spread.ts"
import * as Suspicion from "./Suspicion.ts"
import * as WallClock from "./WallClock.ts"

/** Where a claim comes from: the sender's address when it can be answered, and how it is passed on. */
export interface Source {
  readonly from?: Member.Address | undefined
  /** False while a joiner takes in a whole table: its peer has told everybody already. */
  readonly spread: boolean
  /** When the member took this status; only exchanges know. */
  readonly since?: number | undefined
  /** Who first suspected the member, when the claim is a suspicion. */
  readonly accuser?: Member.MemberId | undefined
  /** What introduced a living member is passed on as it came. */
  readonly message?: Message.Alive | undefined
}

export interface Claim {
  readonly id: Member.MemberId
  readonly bootId: Member.BootId
  readonly incarnation: number
}

/** An accusation of ourselves is answered to the accuser at once; a new one raises our incarnation. */
const refute = (core: Core.Core, accused: number, from: Member.Address | undefined): void => {
  if (core.status === "left") return
  if (accused >= core.incarnation) {
    core.incarnation = accused + 1
    Awareness.apply(core.awareness, 1)
    Spread.update(core, core.self.id, Core.selfAlive(core))
  }
  if (from !== undefined) Core.reply(core, Core.selfAlive(core))
}

/** Peers send nothing to a member they consider gone. It reports the gap, and catches up in an early state exchange. */
const onAccused = (core: Core.Core, incarnation: number, status: Member.Status, source: Source): void => {
  if (!Member.isActive(status) && core.status === "alive" && incarnation > core.declaredDead) {
    core.declaredDead = incarnation
    core.gaps++
    core.settle = true
  }
  refute(core, incarnation, source.from)
}

/** Gossips this member's own state; the caller has raised the incarnation if the identity changed. */
export const announce = (core: Core.Core, toldAll = false): void => {
  Spread.update(core, core.self.id, Core.selfAlive(core), toldAll)
}

/** Our start moves behind that of a run of our name that is over. */
const outrank = (core: Core.Core, other: Member.Member): void => {
  if (isFuture(core, other.startedAt)) return Core.reject(core, "start-in-the-future")
  core.self = { ...core.self, startedAt: other.startedAt + 1 }
  core.incarnation++
  if (core.announced) announce(core)
}

/** Our name under another run: an older living one elsewhere wins; a younger one is told about us. */
const otherSelf = (core: Core.Core, other: Member.Member, from: Member.Address | undefined): void => {
  const older = Member.compareRun(other, core.self) < 0
  if (!Member.isActive(other.status)) {
    // A later run of our name has died: we are passed by until our start is above its.
    if (older || core.status === "left") return
    outrank(core, other)
    if (from !== undefined) Core.reply(core, Core.selfAlive(core))
    return
  }
  if (Member.sameAddress(other.address, core.self.address)) {
    // Our own earlier run, not yet known to be over. Dated later than ours (a clock was set back) it would stay for ever.
    if (!older && core.status !== "left") outrank(core, other)
    if (from !== undefined) Core.reply(core, Core.selfAlive(core))
    return
  }
  if (older) return onRival(core, other, from)
  Core.send(core, other.address, [Core.selfAlive(core)])
}

/** An older run of our name is said to live elsewhere. Others may not know yet that it is over, so its own word counts:
 * it answers when told of us. Where its packets bear another address than its own it may never speak for itself; then
 * what the others say counts, once they have had the time to notice its death. */
const onRival = (core: Core.Core, other: Member.Member, from: Member.Address | undefined): void => {
  if (other.status !== "alive" || core.conflicted) return
  if (core.rival?.bootId !== other.bootId) core.rival = { bootId: other.bootId, since: core.now }
  const itself = from !== undefined && Member.sameAddress(from, other.address)
  if (!itself && core.now - core.rival.since < noticed(core.params, Core.living(core))) {
    if (Core.mayAnswer(core, other.address)) Core.send(core, other.address, [Core.selfAlive(core)])
    return
  }
  core.conflicted = true
  Core.notify(core, { _tag: "NameConflict", other })
}

/** Milliseconds within which a member's death is known to all. */
const noticed = (params: Params.Params, n: number): number =>
  10 * params.probeInterval + Params.suspicionMin(params, n) * params.suspicionBeta

const isFuture = (core: Core.Core, startedAt: number): boolean => WallClock.isFuture(core.wall, core.now, startedAt)

const isForged = (core: Core.Core, incarnation: number): boolean => WallClock.isForged(core.wall, core.now, incarnation)

/** The message that brings another node up to date about a member. */
export const stateOf = (core: Core.Core, row: number): Message.Message => {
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

/** A run that is not the one in the table. True when it takes the name over. */
const replaces = (core: Core.Core, row: number, claim: Member.Member, source: Source): boolean => {
  const current = Members.member(core.table, row)
  const newer = Member.compareRun(claim, current) > 0
  if (!Member.isActive(claim.status)) return newer && !Member.isActive(current.status)
  const over = !Member.isActive(current.status) || Member.sameAddress(current.address, claim.address)
  if (newer && over) return true
  // The older run lives elsewhere, or the claim is about a run that is over: whoever lives there is told.
  if (current.status !== "suspect" && source.from !== undefined && Core.mayAnswer(core, claim.address)) {
    const known: Message.Message = current.status === "alive" ? stateOf(core, row) : state(core, row)
    Core.send(core, claim.address, [known])
  }
  return false
}

/** The whole entry as an exchange carries it. */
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

/** A claim with the member's whole identity: it can introduce and replace. */
export const introduce = (
  core: Core.Core,
  member: Member.Member,
  source: Source,
  row = Members.find(core.table, member.id)
): void => {
  if (isForged(core, member.incarnation)) return Core.reject(core, "incarnation-too-high", source.from)
  if (member.id === core.self.id) return aboutSelf(core, member, source)
  if (row < 0) return insert(core, member, source)
  const known = Members.identity(core.table, row)
  if (known.bootId !== member.bootId) return run(core, row, member, source)
  if (member.status !== "alive") return claim(core, member, member.status, source, source.accuser)
  if (Members.incarnation(core.table, row) >= member.incarnation) return
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)
  const status = Members.status(core.table, row)
  Suspicion.end(core, row)
  put(core, member, source.since, row)
  if (!Member.isActive(status)) {
    core.healed = member.address
    Core.notify(core, { _tag: "Joined", member })
  } else if (status === "suspect") Core.notify(core, { _tag: "Refuted", member })
  // An identity that says the same is still the one that was stored.
  if (Member.isActive(status) && Members.identity(core.table, row) !== known) {
    Core.notify(core, { _tag: "Updated", member })
  }
  pass(core, row, source)
}

/** Another run of a known name. */
const run = (core: Core.Core, row: number, member: Member.Member, source: Source): void => {
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)
  if (!replaces(core, row, member, source)) return
  const previous = Members.member(core.table, row)
  Suspicion.end(core, row)
  put(core, member, source.since, row)
  if (Member.isActive(previous.status)) Flaps.died(core, member.id) // nobody noticed: it was back too soon
  if (Member.isActive(member.status)) Core.notify(core, { _tag: "Replaced", member, previous })
  return pass(core, row, source)
}

const pass = (core: Core.Core, row: number, source: Source, toldAll = false): void => {
  if (!source.spread) return Spread.welcome(core)
  Spread.update(core, Members.identity(core.table, row).id, source.message ?? stateOf(core, row), toldAll)
}

const insert = (core: Core.Core, member: Member.Member, source: Source): void => {
  if (isFull(core)) return Core.reject(core, "table-full", source.from)
  if (isFuture(core, member.startedAt)) return Core.reject(core, "start-in-the-future", source.from)
  const row = put(core, member, source.since)
  if (!Member.isActive(member.status)) return
  core.settle = true
  Core.notify(core, { _tag: "Joined", member: { ...member, status: "alive" } })
  if (member.status === "suspect") {
    Suspicion.start(core, row, source.accuser ?? core.self.id)
    Core.notify(core, { _tag: "Suspected", member })
  }
  pass(core, row, source, member.status === "alive" && Newcomers.areIntroduced(core))
}

const aboutSelf = (core: Core.Core, member: Member.Member, source: Source): void => {
  if (member.bootId !== core.self.bootId) return otherSelf(core, member, source.from)
  if (member.status !== "alive") return onAccused(core, member.incarnation, member.status, source)
  // Nobody but us raises our incarnation; if somebody seems to have, go above it.
  if (member.incarnation > core.incarnation) refute(core, member.incarnation, source.from)
}

/** Applies a claim that a known member is suspect, dead or left; `accuser` is the member that made it. */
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
      Spread.update(core, about.id, { _tag: "Suspect", ...only(about), from: accuser })
    }
    return
  }
  if (order <= 0) return correct(core, row, order, source)
  const member: Member.Member = { ...current, incarnation: about.incarnation, status }
  put(core, member, source.since, row)
  if (status === "suspect") return suspected(core, row, member, source, accuser)
  Suspicion.end(core, row)
  if (status === "left") {
    if (current.status !== "left") Core.notify(core, { _tag: "Left", member })
  } else if (Member.isActive(current.status)) {
    Flaps.died(core, member.id)
    Core.notify(core, { _tag: "Failed", member })
  }
  if (source.spread) {
    Spread.update(
      core,
      about.id,
      status === "left" ? { _tag: "Left", own: false, ...only(about) } : { _tag: "Dead", ...only(about), from: accuser }
    )
  }
}

/** An operator knows that a failed member does not return: nobody tries it any more. One that lives after all refutes this like any
 * other accusation. */
export const forget = (core: Core.Core, id: Member.MemberId): void => {
  const row = Members.find(core.table, id)
  if (row < 0) return Core.reject(core, id === core.self.id ? "living-member" : "unknown-member")
  if (Members.isActive(core.table, row)) return Core.reject(core, "living-member")
  const { bootId } = Members.identity(core.table, row)
  claim(core, { id, bootId, incarnation: Members.incarnation(core.table, row) }, "left", { spread: true })
}

/** Whoever passes on what is long superseded has missed the news: it is told, once a second per peer. */
const correct = (core: Core.Core, row: number, order: number, source: Source): void => {
  if (order === 0 || source.from === undefined || !core.params.corrections) return
  if (Core.mayAnswer(core, source.from)) Core.reply(core, stateOf(core, row))
}

const only = ({ bootId, id, incarnation }: Claim): Claim => ({ id, bootId, incarnation })

const suspected = (
  core: Core.Core,
  row: number,
  member: Member.Member,
  source: Source,
  accuser: Member.MemberId
): void => {
  Suspicion.start(core, row, accuser)
  Core.notify(core, { _tag: "Suspected", member })
  if (source.spread) Spread.update(core, member.id, { _tag: "Suspect", ...only(member), from: accuser })
}
