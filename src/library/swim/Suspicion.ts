/** Suspicion timers. Each member runs its own timer for a suspect. Confirmations from other members shorten the
 * timer, and a refutation from the suspect cancels it. If it expires, `Judge` declares the suspect dead. PURE.
 *
 * The timeout is `max(min, max - (max - min) * log(c + 1) / log(k + 1))` (Lifeguard, section IV), where `c` is the
 * number of confirmations received and `k` is the number needed to reach the minimum. */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Params from "./Params.ts"
import type { Suspicion } from "./state/SuspicionState.ts"

/** Starts a suspicion, replacing any existing one for the member. */
export const start = (core: Core.Core, row: number, accuser: Member.MemberId): void => {
  end(core, row)

  const size = Core.clusterSize(core)
  const min = Params.suspicionMin(core.params, size)
  const needed = Params.confirmations(core.params, size)
  // In a cluster too small to confirm anything, the longer timeout would always apply.
  const max = needed === 0 ? min : min * core.params.suspicionBeta

  const self: Suspicion = {
    row,
    bootId: Members.identity(core.table, row).bootId,
    incarnation: Members.incarnation(core.table, row),
    start: core.now,
    min,
    max,
    needed,
    accusers: [accuser],
    verdictSeq: undefined,
    deadline: 0,
    asked: -1,
    timer: 0,
    due: false
  }
  self.deadline = self.start + timeout(self)
  core.suspicions.byRow.set(row, self)
  schedule(core, self)
}

/** Records that another member confirms the suspicion. Returns true if the confirmation shortened the timeout and
 * should be gossiped. */
export const confirm = (core: Core.Core, row: number, accuser: Member.MemberId): boolean => {
  const self = core.suspicions.byRow.get(row)
  if (self === undefined || self.accusers.length > self.needed || self.accusers.includes(accuser)) return false

  self.accusers.push(accuser)
  self.deadline = self.start + timeout(self)
  if (!self.due) schedule(core, self)
  return true
}

/** Whether this member is among the accusers, and too few others are. */
export const awaitsConfirmations = (core: Core.Core, row: number): boolean => {
  const self = core.suspicions.byRow.get(row)
  return self !== undefined && self.accusers.length <= self.needed && self.accusers.includes(core.self.id)
}

/** Whether this member has pinged the suspect with the accusation, and has waited in vain for a refutation. */
export const isUnrefuted = (core: Core.Core, row: number, incarnation: number): boolean => {
  const self = core.suspicions.byRow.get(row)
  if (self === undefined || self.incarnation !== incarnation || self.asked < 0) return false
  return core.now - self.asked >= core.params.probeTimeout
}

/** Records that a peer has declared the suspect dead, which counts as all the confirmations. */
export const onVerdict = (core: Core.Core, row: number): void => {
  const self = core.suspicions.byRow.get(row)
  if (self === undefined || self.verdictSeq !== undefined || self.due) return

  self.verdictSeq = Core.nextSeq(core)
  // The peer's wait does not count toward ours. If the peer was cut off, the suspect never heard the accusation.
  self.deadline = self.start + timeout(self)
  core.suspicions.undialed.push(self)
  schedule(core, self)
}

export const takeUndialed = (core: Core.Core): ReadonlyArray<Suspicion> => core.suspicions.undialed.splice(0)

/** Ends a suspicion. Its timer then goes stale. */
export const end = (core: Core.Core, row: number): void => {
  core.suspicions.byRow.delete(row)
}

const timeout = ({ accusers, max, min, needed, verdictSeq }: Suspicion): number => {
  const confirmations = accusers.length - 1
  if (confirmations >= needed || verdictSeq !== undefined) return min

  const share = Math.log(confirmations + 1) / Math.log(needed + 1)
  return Math.max(min, max - (max - min) * share)
}

/** Once peers have been asked, they get a full probe interval to respond, even if a confirmation has moved the deadline.
 * A peer's verdict waits only until the suspicion is unrefuted, as it would have had it arrived then. */
const expiresAt = ({ params }: Core.Core, self: Suspicion): number => {
  if (!params.askFirst || self.asked < 0) return self.deadline
  if (self.verdictSeq !== undefined) return self.asked + params.probeTimeout
  return Math.max(self.deadline, self.asked + params.probeInterval)
}

/** Whether we are the only accuser and are unhealthy ourselves. If so, the fault may be ours and not the suspect's. */
const isDoubtful = ({ awareness, self: { id } }: Core.Core, { accusers }: Suspicion): boolean =>
  accusers.length === 1 && accusers[0] === id && (awareness.score > 0 || Awareness.isLossy(awareness))

const nextStepAt = (core: Core.Core, self: Suspicion): number => {
  const { askFirst, probeInterval } = core.params
  if (!askFirst) return self.deadline
  if (self.asked < 0) return self.deadline - probeInterval

  // A doubtful accuser repeats its question, which its own link may have lost.
  const expiry = expiresAt(core, self)
  return isDoubtful(core, self) ? Math.min(expiry, core.now + probeInterval / 4) : expiry
}

const schedule = (core: Core.Core, self: Suspicion): void => {
  core.suspicions.lastTimer++
  self.timer = core.suspicions.lastTimer
  Core.timer(core, Math.max(0, nextStepAt(core, self) - core.now), Core.Kind.suspicion, self.row, self.timer)
}

/** Calls `ask` shortly before the deadline, to find out whether a refutation has passed us by. After the deadline,
 * queues the suspect to be declared dead. */
export const onTimer = (
  core: Core.Core,
  row: number,
  timer: number,
  ask: (core: Core.Core, self: Suspicion) => void
): void => {
  const self = core.suspicions.byRow.get(row)
  if (self === undefined || self.timer !== timer || self.due) return

  if (core.params.askFirst && (self.asked < 0 || core.now < expiresAt(core, self))) {
    if (self.asked < 0) self.asked = core.now
    ask(core, self)
    return schedule(core, self)
  }

  self.due = true
  core.suspicions.expired.push(self)
}

export const takeExpired = (core: Core.Core): ReadonlyArray<Suspicion> => core.suspicions.expired.splice(0)

/** Whether an expired suspicion has neither ended nor restarted since. */
export const isStillExpired = (core: Core.Core, self: Suspicion): boolean =>
  self.due && core.suspicions.byRow.get(self.row) === self

const reopen = (core: Core.Core, self: Suspicion): void => {
  self.due = false
  self.asked = -1
  schedule(core, self)
}

/** Restarts suspicions that expired while we were out of the cluster. */
export const resume = (core: Core.Core): void => {
  for (const self of core.suspicions.byRow.values()) {
    if (self.due) reopen(core, self)
  }
}

/** Gives every suspect its full time again, because it could not refute the suspicion while this member was cut off. */
export const restartAll = (core: Core.Core): void => {
  for (const self of core.suspicions.byRow.values()) {
    self.start = core.now
    self.deadline = self.start + timeout(self)
    reopen(core, self)
  }
}

/** Postpones all suspicion deadlines after a process pause. */
export const shift = (core: Core.Core, by: number): void => {
  for (const self of core.suspicions.byRow.values()) {
    self.start += by
    self.deadline += by
    if (self.asked >= 0) self.asked += by
  }
}

/** Returns the original accuser, or this member if there is no suspicion. A forwarded suspicion must name that member,
 * or it would count as a confirmation from us. */
export const accuser = (core: Core.Core, row: number): Member.MemberId =>
  core.suspicions.byRow.get(row)?.accusers[0] ?? core.self.id

export const message = (core: Core.Core, self: Suspicion): Message.Suspect => ({
  _tag: "Suspect",
  id: Members.identity(core.table, self.row).id,
  bootId: self.bootId,
  incarnation: self.incarnation,
  from: self.accusers[0] ?? core.self.id
})
