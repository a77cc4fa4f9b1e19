/** Decides when to gossip and to whom. Gossip is sent in periodic rounds, and new updates are also forwarded eagerly
 * between rounds. PURE.
 *
 * Invariants: M5 (eager sends count toward an update's transmit limit). */
import * as Age from "./Age.ts"
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import * as Gossip from "./Gossip.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Prng from "./Prng.ts"

/** How many of the latest gossip targets the next rounds avoid. */
const maxRecentTargets = 24

/** An entry is forwarded eagerly while its transmit count is below this value. This allows up to four eager rounds, and
 * leaves two transmissions for periodic gossip. With only three rounds, one update in 40 would miss at least one member
 * of a 1,000-member cluster. */
const eagerBelow = (core: Core.Core): number => {
  const fanout = core.params.gossipFanout
  const limit = Outgoing.transmitLimit(core)
  return Math.max(1, Math.min(4 * fanout, limit - 2) - fanout + 1)
}

/** Starts the gossip timer at a random offset, so that members do not gossip in lockstep. */
const wakeTick = (core: Core.Core): void => {
  if (core.spread.isTickScheduled) return

  core.spread.isTickScheduled = true
  Core.timer(core, Prng.float(core.random) * core.params.gossipInterval, Core.Kind.gossip)
}

/** Resumes gossiping anything that was queued while we had no peers. */
export const resume = (core: Core.Core): void => {
  if (Gossip.length(core.updates) > 0 || Outgoing.broadcastsQueued(core) > 0) wakeTick(core)
}

const wakeEager = (core: Core.Core): void => {
  if (core.spread.isEagerScheduled || core.params.eagerDelay === 0) return

  core.spread.isEagerScheduled = true
  Core.timer(core, core.params.eagerDelay * (Awareness.isLossy(core.awareness) ? 5 : 1), Core.Kind.eager)
}

/** Queues an update, replacing any queued update with the same subject. Set `sentToAll` if the update is already being
 * sent directly to every member. Eager forwarding is then skipped. */
export const update = (core: Core.Core, subject: string, message: Message.Message, sentToAll = false): void => {
  const size = core.sizeOf(message)
  const limit = core.params.datagramBudget - core.overhead
  const sent = sentToAll ? Math.min(eagerBelow(core), Outgoing.transmitLimit(core) - 1) : 0
  if (!Gossip.add(core.updates, { key: subject, message, size, limit, now: core.now, sent })) {
    return Core.reject(core, "oversized-update")
  }

  wakeTick(core)
  if (!sentToAll) wakeEager(core)
}

/** The size limit for a user message. It leaves room for a ping in the same packet. */
export const userLimit = (core: Core.Core): number => core.params.datagramBudget - core.overhead - 256

export const isSendable = (core: Core.Core, message: Message.Message): boolean =>
  core.sizeOf(message) <= userLimit(core)

const sizeOfAge = (core: Core.Core, { age: _, ...bare }: Message.Broadcast): number =>
  core.sizeOf({ ...bare, age: Age.max }) - core.sizeOf(bare) + 2

export const broadcast = (
  core: Core.Core,
  queue: Gossip.Gossip,
  key: string,
  message: Message.Broadcast
): void => {
  // Reserve room for the age, which grows in the queue. The length prefix may grow with it.
  core.spread.ageBytes ||= sizeOfAge(core, message)
  const size = core.sizeOf(message) + core.spread.ageBytes
  const limit = userLimit(core) + 2 * core.spread.ageBytes
  if (!Gossip.add(queue, { key, message, size, limit, now: core.now })) return Core.reject(core, "oversized-broadcast")

  wakeTick(core)
  wakeEager(core)
}

/** Picks a round's targets at random, avoiding as many of the latest ones as the cluster's size allows. */
const pickTargets = ({ params, random, spread: { recentTargets }, table }: Core.Core): ReadonlyArray<number> => {
  const count = params.gossipFanout
  const avoided = params.tunedGossip ? Math.max(0, Math.min(recentTargets.length, table.active - count)) : 0
  const accept = (row: number): boolean => !recentTargets.includes(row, recentTargets.length - avoided)

  const targets = Members.sample(table, random, count, accept)
  for (const row of targets) {
    recentTargets.push(row)
    if (recentTargets.length > maxRecentTargets) recentTargets.shift()
  }
  return targets
}

/** Gossips the entries that have been sent fewer than `below` times. Returns the number of packets. */
const round = (core: Core.Core, below: number): number => {
  let sent = 0
  for (const row of pickTargets(core)) {
    // Each send increments the transmit counts, so raise the threshold to give every target the same entries.
    if (Outgoing.sendGossip(core, Members.identity(core.table, row).address, below + sent)) sent++
  }
  return sent
}

export const onTick = (core: Core.Core): void => {
  const isQuiet = Gossip.length(core.updates) === 0 && Outgoing.broadcastsQueued(core) === 0
  // Stop the timer until there is a new update or peer.
  if (isQuiet || core.table.active === 0) {
    core.spread.isTickScheduled = false
    return
  }

  round(core, Infinity)
  if (core.table.active > 0 && isFresh(core)) wakeEager(core)
  Core.timer(core, core.params.gossipInterval, Core.Kind.gossip)
}

/** Whether any queued entry is still due for eager forwarding. */
const isFresh = (core: Core.Core): boolean => {
  const below = eagerBelow(core)
  return Gossip.hasFresh(core.updates, below) || Gossip.hasFresh(core.broadcasts, below) ||
    Gossip.hasFresh(core.urgent, below)
}

export const onEager = (core: Core.Core): void => {
  const { now, params, spread } = core
  spread.isEagerScheduled = false
  if (now >= spread.eagerRefillAt) {
    spread.eagerLeft = params.eagerBudget
    spread.eagerRefillAt = now + params.gossipInterval
  }
  if (spread.eagerLeft <= 0 || core.table.active === 0) return

  spread.eagerLeft -= round(core, eagerBelow(core))
  if (isFresh(core) && spread.eagerLeft > 0) wakeEager(core)
}
