/** Suspicion timers. Each member runs its own timer for a suspect. Confirmations from other members shorten the
 * timer, and a refutation from the suspect cancels it. PURE.
 *
 * The timeout is `max(min, max - (max - min) * log(c + 1) / log(k + 1))` (Lifeguard, section IV), where `c` is the
 * number of confirmations received and `k` is the number needed to reach the minimum. */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Params from "./Params.ts"

const timeout = (self: Core.Suspicion): number => {
  const confirmed = Math.min(self.needed, self.accusers.length - 1)
  if (self.needed === 0 || confirmed >= self.needed) return self.min
  const share = Math.log(confirmed + 1) / Math.log(self.needed + 1)
  return Math.max(self.min, self.max - (self.max - self.min) * share)
}

const fireAt = (core: Core.Core, self: Core.Suspicion): number =>
  core.params.askFirst && self.asked >= 0
    ? Math.max(self.deadline, self.asked + core.params.probeInterval)
    : self.deadline

/** Whether we are the only accuser and are unhealthy ourselves. If so, the fault may be ours and not the suspect's. */
const isDoubtful = ({ awareness, self: { id } }: Core.Core, self: Core.Suspicion): boolean =>
  self.accusers.length === 1 && self.accusers[0] === id && (awareness.score > 0 || Awareness.isLossy(awareness))

const schedule = (core: Core.Core, self: Core.Suspicion): void => {
  const ask = core.params.askFirst && self.asked < 0
  const end = ask ? self.deadline - core.params.probeInterval : fireAt(core, self)
  const again = core.params.askFirst && !ask && isDoubtful(core, self)
  const at = again ? Math.min(end, core.now + core.params.probeInterval / 4) : end
  self.timer = ++core.generation
  Core.timer(core, Math.max(0, at - core.now), Core.Kind.suspicion, self.row, self.timer)
}

/** Returns the original accuser. A forwarded suspicion must name that member, or it would count as a confirmation from
 * us. */
export const accuser = (core: Core.Core, row: number): Member.MemberId =>
  core.suspicions.get(row)?.accusers[0] ?? core.self.id

export const message = (core: Core.Core, self: Core.Suspicion): Message.Suspect => ({
  _tag: "Suspect",
  id: Members.identity(core.table, self.row).id,
  bootId: self.bootId,
  incarnation: self.incarnation,
  from: self.accusers[0] ?? core.self.id
})

/** Starts a suspicion, replacing any existing one for the member. */
export const start = (core: Core.Core, row: number, accuser: Member.MemberId): void => {
  end(core, row)
  const n = Core.clusterSize(core)
  const min = Params.suspicionMin(core.params, n)
  const needed = Params.confirmations(core.params, n)
  const self: Core.Suspicion = {
    row,
    bootId: Members.identity(core.table, row).bootId,
    incarnation: Members.incarnation(core.table, row),
    start: core.now,
    min,
    max: needed === 0 ? min : min * core.params.suspicionBeta,
    needed,
    accusers: [accuser],
    deadline: 0,
    asked: -1,
    timer: 0,
    due: false
  }
  self.deadline = self.start + timeout(self)
  core.suspicions.set(row, self)
  schedule(core, self)
}

/** Records that another member confirms the suspicion. Returns true if the confirmation shortened the timeout and
 * should be gossiped. */
export const confirm = (core: Core.Core, row: number, accuser: Member.MemberId): boolean => {
  const self = core.suspicions.get(row)
  if (self === undefined || self.accusers.length > self.needed || self.accusers.includes(accuser)) return false
  self.accusers.push(accuser)
  self.deadline = self.start + timeout(self)
  if (!self.due) schedule(core, self)
  return true
}

export const end = (core: Core.Core, row: number): void => {
  core.suspicions.delete(row)
}

/** Restarts suspicions that expired while we were out of the cluster. */
export const resume = (core: Core.Core): void => {
  for (const self of core.suspicions.values()) {
    if (!self.due) continue
    self.due = false
    self.asked = -1
    schedule(core, self)
  }
}

/** Gives every suspect its full time again, because it could not refute the suspicion while this member was cut off. */
export const restartAll = (core: Core.Core): void => {
  for (const self of core.suspicions.values()) {
    self.start = core.now
    self.deadline = self.start + timeout(self)
    self.due = false
    self.asked = -1
    schedule(core, self)
  }
}

export interface TimerOptions {
  /** Pings the suspect and asks a few peers about it, before it is declared dead. */
  readonly ask: (self: Core.Suspicion) => void
}

/** Asks peers about the suspect shortly before the deadline. After the deadline, queues the suspect to be declared
 * dead. */
export const onTimer = (core: Core.Core, row: number, timer: number, options: TimerOptions): void => {
  const self = core.suspicions.get(row)
  if (self === undefined || self.timer !== timer || self.due) return
  if (core.params.askFirst && (self.asked < 0 || core.now < fireAt(core, self))) {
    if (self.asked < 0) self.asked = core.now
    options.ask(self)
    return schedule(core, self)
  }
  self.due = true
  core.verdicts.push(self)
}

/** Postpones all suspicion deadlines after a process pause. */
export const shift = (core: Core.Core, by: number): void => {
  for (const self of core.suspicions.values()) {
    self.start += by
    self.deadline += by
    if (self.asked >= 0) self.asked += by
  }
}
