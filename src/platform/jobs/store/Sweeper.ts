/** Carries out the `Roster`'s plan for each group of jobs, which is the set of jobs that have the same holders.
 *
 * A node deletes its copy of an unexpired job only after all the job's holders have confirmed the same version. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import * as HeldJobs from "./HeldJobs.ts"
import type { JobDisk } from "./JobDisk.ts"
import type { JobPeers } from "./JobPeers.ts"
import * as JobRecord from "./JobRecord.ts"
import type { Delivery, Replicator } from "./Replicator.ts"
import type { Plan, Roster } from "./Roster.ts"

type Record = JobRecord.JobRecord

export interface Options {
  readonly disk: JobDisk
  readonly peers: JobPeers
  readonly hasMandate: Effect.Effect<boolean>
  readonly roster: Roster
  readonly replicator: Replicator
  /** Opened to request a repair. */
  readonly damaged: Latch.Latch
  readonly onWaiting: (queue: string) => void
}

export interface Sweeper extends Options {
  /** For each group, the peers' sessions at the time of the last sync (see `Roster.sessionsOf`). */
  readonly synced: Map<string, string>
  /** For each group, the former holders that were replaced while unreachable. After a partition, their versions of the
   * jobs may have diverged. */
  readonly estranged: Map<string, ReadonlyArray<string>>
  /** The absent holders that the last sweep could not replace without the lease. */
  readonly awaited: Set<string>
}

export const make = (options: Options): Sweeper => ({
  ...options,
  synced: new Map(),
  estranged: new Map(),
  awaited: new Set()
})

const pageSize = 500
const maxEstranged = 16

const isStored = (delivery: Delivery): boolean => delivery === "stored"

const hasJob = (delivery: Delivery): boolean => delivery !== "failed"

/** Returns the records that all the nodes have confirmed. */
const confirm = (
  replicator: Replicator,
  records: ReadonlyArray<Record>,
  nodes: ReadonlyArray<string>,
  confirms = isStored
) =>
  Effect.filter(records, (record) => Effect.map(replicator.send(record, nodes), (all) => all.every(confirms)), {
    concurrency: pageSize
  })

/** The holders that a plan replaces although they may be running behind a partition, unless this side has the lease. */
export const contenders = Effect.fnUntraced(
  function*({ hasMandate, peers, roster }: Sweeper, plan: Plan, holders: ReadonlyArray<string>) {
    if (plan._tag !== "Move") return []

    const hasAbsent = yield* peers.hasAbsent
    const mayBeCutOff = (id: string): boolean => roster.isMember(id) ? roster.mayBeCutOff(id) : hasAbsent
    const replaced = holders.filter((id) => !plan.holders.includes(id) && mayBeCutOff(id))
    return replaced.length === 0 || (yield* hasMandate) ? [] : replaced
  }
)

/** Carries out a plan for some records of a group. Returns whether it succeeded for all of them. */
export const apply = Effect.fnUntraced(
  function*(
    { disk, estranged, onWaiting, replicator, roster }: Sweeper,
    plan: Plan,
    group: string,
    records: ReadonlyArray<Record>
  ) {
    const { self } = roster
    const former = JobRecord.holdersOf(group)
    if (plan._tag === "Sync") {
      // A busy steward is always ahead on some job, and replicates its newer version itself.
      const isToSteward = plan.nodes.length === 1 && plan.nodes[0] === roster.stewardOf(former)
      return (yield* confirm(replicator, records, plan.nodes, isToSteward ? hasJob : isStored)).length ===
        records.length
    }
    const holders = plan._tag === "Move" ? plan.holders : former
    const current = plan._tag === "Move"
      ? yield* disk.run("move", {
        now: yield* Clock.currentTimeMillis,
        group,
        holders,
        ids: records.map(({ id }) => id)
      })
      : records
    if (plan._tag === "Move") {
      const next = JobRecord.groupOf(plan)
      const known = [group, next].flatMap((one) => estranged.get(one) ?? [])
      estranged.set(next, [...new Set([...former.filter((id) => !roster.isLive(id)), ...known])].slice(0, maxEstranged))
    }
    if (holders[0] === self) {
      for (const record of current) if (record.state === "waiting") onWaiting(record.queue)
    }
    const confirmed = yield* confirm(replicator, current, holders)
    for (const record of current) replicator.post(record, former.filter((id) => !holders.includes(id)))
    if (!holders.includes(self)) yield* disk.run("drop", confirmed)
    return confirmed.length === records.length
  }
)

/** Asks the other nodes about a group of held jobs, and releases the jobs that they vouch for. */
const verify = Effect.fnUntraced(function*({ damaged, disk, replicator, roster, synced }: Sweeper, group: string) {
  for (let after: string | undefined = ""; after !== undefined && roster.others().length > 0;) {
    const held: ReadonlyArray<Record> = yield* disk.run("page", { group, after, limit: pageSize })
    const request = { ids: held.map(({ id }) => id), withElement: false }
    const [answers] = yield* Effect.partition(
      roster.others().filter((id) => roster.troubleOf(id) !== "silent"),
      (id) => replicator.call(id, (_) => _.JobFind(request)),
      { concurrency: 16 }
    )
    const released = held.flatMap((own, i) =>
      HeldJobs.judge([own, ...answers.flatMap((found) => found[i]?.record ?? [])]) ?? []
    )
    if (released.length > 0) {
      yield* replicator.merge(released)
      synced.clear()
      damaged.openUnsafe()
    }
    after = held.length < pageSize ? undefined : held.at(-1)?.id
  }
  return true
})

const repairGroup = Effect.fnUntraced(function*(sweeper: Sweeper, group: string) {
  const { disk, roster, synced } = sweeper
  const holders = JobRecord.holdersOf(group)
  if (JobRecord.isHeld({ holders })) return yield* verify(sweeper, group)
  const first = roster.plan(holders)
  const sessions = first._tag === "Sync" ? roster.sessionsOf(first.nodes) : undefined
  if (sessions === "" || (sessions !== undefined && synced.get(group) === sessions)) return true
  let isComplete = true
  for (let after: string | undefined = ""; after !== undefined;) {
    const records: ReadonlyArray<Record> = yield* disk.run("page", { group, after, limit: pageSize })
    const plan = roster.plan(holders)
    const awaited = yield* contenders(sweeper, plan, holders)
    for (const id of awaited) sweeper.awaited.add(id)
    if (awaited.length > 0) return false

    if (!(yield* apply(sweeper, plan, group, records))) isComplete = false
    const targets = plan._tag === "Sync" ? plan.nodes : plan._tag === "Move" ? plan.holders : holders
    // Waiting for an unresponsive node on every page would delay the other groups.
    if (!isComplete && targets.some((id) => roster.troubleOf(id) !== undefined)) return false
    after = records.length < pageSize ? undefined : records.at(-1)?.id
  }
  if (isComplete && sessions !== undefined) synced.set(group, sessions)
  return isComplete
})

/** Syncs a group's jobs with former holders that are reachable again, so that each job ends up with a single
 * owner. */
const reconcile = Effect.fnUntraced(function*({ disk, estranged, replicator, roster }: Sweeper, group: string) {
  const nodes = estranged.get(group) ?? []
  const returned = nodes.filter((id) => roster.isLive(id))
  estranged.set(group, nodes.filter((id) => !returned.includes(id)))
  for (let after: string | undefined = ""; after !== undefined && returned.length > 0;) {
    const records: ReadonlyArray<Record> = yield* disk.run("page", { group, after, limit: pageSize })
    yield* confirm(replicator, records, returned.filter((id) => roster.troubleOf(id) === undefined))
    after = records.at(-1)?.id
  }
})

/** Repairs each of the node's groups once. Returns whether it succeeded for all of them. */
export const sweep = Effect.fnUntraced(function*(sweeper: Sweeper, groups: ReadonlySet<string>) {
  const { estranged, synced } = sweeper
  let isComplete = true
  sweeper.awaited.clear()
  for (const map of [synced, estranged]) for (const group of map.keys()) if (!groups.has(group)) map.delete(group)
  for (const group of groups) yield* reconcile(sweeper, group)
  for (const group of groups) if (!(yield* repairGroup(sweeper, group))) isComplete = false
  return isComplete
})
