/** Repairs what gossip has missed, and heals partitions. Decides when to exchange state with a peer, when to contact
 * failed members, and when to forget them. PURE. */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Params from "./Params.ts"
import * as Prng from "./Prng.ts"
import * as Probe from "./Probe.ts"
import * as Rumor from "./Rumor.ts"
import type { Stream } from "./state/SyncState.ts"
import * as Sync from "./Sync.ts"

/** The number of failed members to contact in each round. */
const perRound = 3
/** The shortest time between two exchanges with recovered members, in milliseconds. */
const healEvery = 1000
/** Milliseconds to let gossip propagate before acting on a digest mismatch. */
const quietPeriod = 1000
/** How long a healthy member tolerates a digest mismatch while its table keeps changing, in milliseconds. */
const repairEvery = 5000

// Exchanges with a random peer

/** Schedules the first periodic exchange. If `settleInterval` is 0, the exchange happens at a random point within the
 * first `pushPullInterval`. */
export const beginPushPull = (core: Core.Core): void => {
  const { pushPullInterval, settleInterval } = core.params
  schedulePushPull(core, settleInterval > 0 ? undefined : Prng.float(core.random) * pushPullInterval)
}

/** Schedules the next periodic exchange. With `within`, it only ever brings that exchange forward. */
export const schedulePushPull = (core: Core.Core, within?: number): void => {
  const { recovery } = core
  const regular = Params.pushPullEvery(core.params, Core.clusterSize(core))
  const delay = Prng.jitter(core.random, Math.min(within ?? Infinity, regular), 0.25)
  if (within !== undefined && recovery.pushPullAt <= core.now + delay) return

  recovery.pushPullAt = core.now + delay
  recovery.pushPullTimer++
  Core.timer(core, delay, Core.Kind.pushPull, recovery.pushPullTimer)
}

export const onPushPull = (core: Core.Core, timer: number): void => {
  if (timer !== core.recovery.pushPullTimer) return

  const row = core.status === "alive" ? Members.pickAlive(core.table, core.random) : -1
  if (row >= 0) {
    Sync.open(core, { purpose: "periodic", address: Members.identity(core.table, row).address, argument: 0 })
  }
  schedulePushPull(core)
}

/** The delay between state exchanges while our table still differs from our peers' tables: 200 ms to 2 s, depending on
 * cluster size. */
const resyncDelay = (core: Core.Core): number => Math.min(2000, Math.max(200, 10 * Core.clusterSize(core)))

/** Schedules an early exchange after a membership change. */
export const exchangeSoon = (core: Core.Core): void => {
  const { settleInterval } = core.params
  if (settleInterval > 0) schedulePushPull(core, Math.max(settleInterval, resyncDelay(core)))
}

/** Follows an exchange that taught us something with another, because we may have missed more. */
export const onExchanged = (core: Core.Core, stream: Stream): void => {
  if (core.params.settleInterval === 0 || stream.equal || stream.changed === 0) return
  // A join needs none: the seed announces new members to everyone, and `exchangeSoon` has been requested.
  if (stream.purpose === "join" && Newcomers.areIntroduced(core)) return

  schedulePushPull(core, resyncDelay(core))
}

// Exchanges with a particular peer

/** Exchanges state with a member that just recovered. */
export const heal = (core: Core.Core, address: Member.Address): void => {
  if (core.status === "left" || core.now - core.recovery.healedAt < healEvery) return

  core.recovery.healedAt = core.now
  Sync.open(core, { purpose: "heal", address, argument: 0 })
}

/** Starts a state exchange if a peer's digest differs from ours, because one side must have missed an update. */
export const compare = (core: Core.Core, digest: number, row: number): void => {
  const { now, params: { settleInterval }, recovery, table } = core
  if (table.version !== recovery.tableVersion) {
    recovery.tableVersion = table.version
    recovery.changedAt = now
  }
  if (settleInterval === 0 || core.status === "left" || digest === Core.digest(core)) return

  // Right after a change, gossip is probably about to remove the difference. A member in poor health sees constant
  // changes, and exchanging them too would add to the load that causes them.
  const isChanging = now - recovery.changedAt < quietPeriod
  const patience = isChanging ? repairEvery * Awareness.factor(core.awareness) : 0
  if (now - recovery.repairedAt < Math.max(settleInterval, patience) || !Members.isActive(table, row)) return

  recovery.repairedAt = now
  Sync.open(core, { purpose: "heal", address: Members.identity(table, row).address, argument: 0 })
}

// Failed members

/** Resets the backoff for contacting failed members. Call when a member fails. */
export const retryFailedSoon = (core: Core.Core): void => {
  core.recovery.retries = 0
  scheduleRetry(core)
}

const scheduleRetry = (core: Core.Core): void => {
  const { params, recovery } = core
  const delay = Math.min(params.pushPullInterval, params.probeInterval * 2 ** Math.min(20, recovery.retries))
  recovery.retries++
  recovery.retryTimer++
  Core.timer(core, Prng.jitter(core.random, delay, 0.25), Core.Kind.recovery, recovery.retryTimer)
}

/** Tells a few failed members that we consider them dead. Any that are still running can then refute the claim. */
export const onRetryTimer = (core: Core.Core, timer: number): void => {
  if (timer !== core.recovery.retryTimer) return

  if (core.status === "alive" && Members.deadCount(core.table) > 0) {
    for (const row of sampleFailed(core)) pingAbsent(core, row)
  }
  scheduleRetry(core)
}

/** Picks a few of the members that failed within `rejoinFor`, by reservoir sampling. */
const sampleFailed = ({ now, params, random, table }: Core.Core): ReadonlyArray<number> => {
  const chosen: Array<number> = []
  let seen = 0
  Members.forEach(table, (row) => {
    if (Members.status(table, row) !== "dead" || Members.age(table, row, now) > params.rejoinFor) return

    seen++
    const slot = chosen.length < perRound ? chosen.length : Prng.below(random, seen)
    if (slot < perRound) chosen[slot] = row
  })
  return chosen
}

/** Pings a member that is not alive, and tells it its status. */
export const pingAbsent = (core: Core.Core, row: number): void => {
  const { address, id } = Members.identity(core.table, row)
  Outgoing.send(core, address, [Probe.ping(core, Core.nextSeq(core), id), Rumor.noticeTo(core, row)])
}

/** Removes expired tombstones, then the oldest ones beyond `maxTombstones`. */
export const reap = (core: Core.Core): void => {
  const { now, params, table } = core
  const forget = (row: number): void => {
    Core.notify(core, { _tag: "Forgotten", member: Members.member(table, row) })
    Members.remove(table, row)
  }

  const tombstones: Array<number> = []
  Members.forEach(table, (row) => {
    if (Members.isActive(table, row)) return
    if (Members.age(table, row, now) >= params.tombstoneRetention) forget(row)
    else tombstones.push(row)
  })

  const excess = tombstones.length - params.maxTombstones
  if (excess <= 0) return

  tombstones.sort((a, b) => Members.age(table, b, now) - Members.age(table, a, now) || a - b)
  for (const row of tombstones.slice(0, excess)) forget(row)
}
