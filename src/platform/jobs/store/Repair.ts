/** Keeps `min(N, 3)` copies of every job as nodes fail, join and leave, by carrying out the `Roster`'s plans.
 *
 * A node deletes its copy of an unexpired job only after all the job's holders have confirmed the same version. Repair
 * is event-driven, and uses timers only to retry an incomplete sweep. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import type { Stalls } from "../Stalls.ts"
import * as HeldJobs from "./HeldJobs.ts"
import type { JobDisk } from "./JobDisk.ts"
import * as JobRecord from "./JobRecord.ts"
import { JobStoreError } from "./JobStore.ts"
import type { Delivery, Replicator } from "./Replicator.ts"
import type { Node, Plan, Roster } from "./Roster.ts"

type Record = JobRecord.JobRecord

export interface Options {
  readonly disk: JobDisk
  readonly roster: Roster
  readonly replicator: Replicator
  /** Opened to request a repair. */
  readonly damaged: Latch.Latch
  /** Completes whenever the node may change the holders of its jobs. */
  readonly ready: Effect.Effect<void>
  readonly stalls: Stalls
  readonly onWaiting: (queue: string) => void
}

const pageSize = 500
const maxEstranged = 16
const rejoinTimeout = "5 seconds"
/** Long enough for the cluster to declare an unresponsive holder dead. */
const secureTimeout = "15 seconds"
/** If a leaving node cannot hand over any job for this long, it gives up and leaves the remaining jobs on its disk. */
const maxStallMs = 10_000
const greetTimeout = "1 second"

const isStored = (delivery: Delivery): boolean => delivery === "stored"

const hasJob = (delivery: Delivery): boolean => delivery !== "failed"

const troubled = (roster: Roster): string =>
  roster.all().filter((id) => roster.troubleOf(id) !== undefined).join(", ") || "other nodes"

const stallKey = "jobs/replication"

const cannotReplicate = (roster: Roster) => ({
  check: "jobs",
  message: `some jobs have too few copies, because they cannot be replicated to ${troubled(roster)}`,
  remedy: "Check the disks of those nodes, and that this node can reach their --rpc addresses."
})

export const make = ({ damaged, disk, onWaiting, ready, replicator, roster, stalls }: Options) => {
  const { self } = roster
  /** For each group, the peers' sessions at the time of the last sync (see `Roster.sessionsOf`). */
  const synced = new Map<string, string>()
  /** For each group, the former holders that were replaced while unreachable. After a partition, their versions of the
   * jobs may have diverged. */
  const estranged = new Map<string, ReadonlyArray<string>>()
  const lock = Semaphore.makeUnsafe(1)
  const groups = Effect.map(disk.run("totals", undefined), (totals) => new Set(totals.map(({ group }) => group)))
  const otherHolders = Effect.map(
    groups,
    (all) =>
      new Set(
        [...all].map(JobRecord.holdersOf).filter((holders) => !JobRecord.isHeld({ holders })).flat().filter((id) =>
          id !== self
        )
      )
  )
  /** True from the end of a successful sweep until the next one starts. */
  let isSwept = false

  /** Returns the records that all the nodes have confirmed. */
  const confirm = (records: ReadonlyArray<Record>, nodes: ReadonlyArray<string>, confirms = isStored) =>
    Effect.filter(records, (record) => Effect.map(replicator.send(record, nodes), (all) => all.every(confirms)), {
      concurrency: pageSize
    })

  /** Carries out a plan for some records of a group. Returns whether it succeeded for all of them. */
  const apply = Effect.fnUntraced(function*(plan: Plan, group: string, records: ReadonlyArray<Record>) {
    const former = JobRecord.holdersOf(group)
    if (plan._tag === "Sync") {
      // A busy steward is always ahead on some job, and replicates its newer version itself.
      const isToSteward = plan.nodes.length === 1 && plan.nodes[0] === roster.stewardOf(former)
      return (yield* confirm(records, plan.nodes, isToSteward ? hasJob : isStored)).length === records.length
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
    if (holders[0] === self) { for (const record of current) if (record.state === "waiting") onWaiting(record.queue) }
    const confirmed = yield* confirm(current, holders)
    for (const record of current) replicator.post(record, former.filter((id) => !holders.includes(id)))
    if (!holders.includes(self)) yield* disk.run("drop", confirmed)
    return confirmed.length === records.length
  })

  /** Asks the other nodes about a group of held jobs, and releases the jobs that they vouch for. */
  const verify = Effect.fnUntraced(function*(group: string) {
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

  const repairGroup = Effect.fnUntraced(function*(group: string) {
    const holders = JobRecord.holdersOf(group)
    if (JobRecord.isHeld({ holders })) return yield* verify(group)
    const first = roster.plan(holders)
    const sessions = first._tag === "Sync" ? roster.sessionsOf(first.nodes) : undefined
    if (sessions === "" || (sessions !== undefined && synced.get(group) === sessions)) return true
    let isComplete = true
    for (let after: string | undefined = ""; after !== undefined;) {
      const records: ReadonlyArray<Record> = yield* disk.run("page", { group, after, limit: pageSize })
      const plan = roster.plan(holders)
      if (!(yield* apply(plan, group, records))) isComplete = false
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
  const reconcile = Effect.fnUntraced(function*(group: string, nodes: ReadonlyArray<string>) {
    const returned = nodes.filter((id) => roster.isLive(id))
    estranged.set(group, nodes.filter((id) => !returned.includes(id)))
    for (let after: string | undefined = ""; after !== undefined && returned.length > 0;) {
      const records: ReadonlyArray<Record> = yield* disk.run("page", { group, after, limit: pageSize })
      yield* confirm(records, returned.filter((id) => roster.troubleOf(id) === undefined))
      after = records.at(-1)?.id
    }
  })

  /** Repairs every group once. Returns whether nothing is left to do. `DiskHealth` reports errors. */
  const sweep = Effect.gen(function*() {
    const isStable = !roster.expire(yield* Clock.currentTimeMillis)
    let isComplete = true
    const all = yield* groups
    for (const map of [synced, estranged]) for (const group of map.keys()) if (!all.has(group)) map.delete(group)
    for (const group of all) yield* reconcile(group, estranged.get(group) ?? [])
    for (const group of all) if (!(yield* repairGroup(group))) isComplete = false
    if (isComplete) stalls.clear(stallKey)
    else stalls.note(stallKey, cannotReplicate(roster))
    return isStable && isComplete
  }).pipe(lock.withPermits(1), Effect.orElseSucceed(() => false))

  /** After a restart, waits briefly for the other holders of this node's jobs to respond. Until they do, this node
   * cannot tell whether they have failed or have already run the jobs. */
  const rejoin = Effect.gen(function*() {
    const absent = yield* otherHolders
    while (absent.size > 0) {
      yield* Effect.forEach([...absent], (id) => Effect.map(replicator.greet(id), (ok) => ok && absent.delete(id)), {
        concurrency: 16
      })
      if (absent.size > 0) yield* Effect.sleep("100 millis")
    }
  }).pipe(Effect.timeoutOption(rejoinTimeout), Effect.ignore)

  const run = Effect.gen(function*() {
    for (let failures = 0;;) {
      yield* ready
      damaged.closeUnsafe()
      isSwept = false
      isSwept = yield* sweep
      failures = isSwept ? 0 : failures + 1
      yield* failures === 0 ? damaged.await : Effect.timeoutOption(damaged.await, Math.min(250 * 2 ** failures, 10_000))
      yield* Effect.sleep(Math.min(20 * 2 ** failures, 1000))
    }
  })

  /** Whether this node has seen `from` join and all of this node's jobs have enough copies. The other holders are
   * contacted directly, because one of them may have crashed without the cluster noticing yet. */
  const isReplicated = Effect.fnUntraced(function*({ from }: { readonly from: Node }) {
    if ((yield* groups).size === 0) return true
    const isSettled = (): boolean => isSwept && !damaged.isOpen() && roster.bootOf(from.id) === from.bootId
    if (!isSettled()) return false
    const live = [...yield* otherHolders].filter((id) => roster.isLive(id))
    const responses = yield* Effect.forEach(live, replicator.greet, { concurrency: 16 })
    return responses.every(Boolean) && isSettled()
  }, Effect.timeoutOrElse({ duration: greetTimeout, orElse: () => Effect.succeed(false) }))

  /** Waits until every holder has stored a job. Holders that do not respond are replaced, and those that have no
   * room for the job are dropped. Returns the number of copies, if the job still needs any. */
  const secure = Effect.fnUntraced(
    function*(id: string) {
      for (let keepsFull = true;; keepsFull = false) {
        const record = yield* disk.run("find", { id, withElement: false })
        if (record === undefined || record.state === "succeeded" || JobRecord.isHeld(record)) return undefined
        const plan = roster.plan(record.holders, true, keepsFull)
        if (roster.choose(record.holders, true, keepsFull).length === 0) return 1
        const nodes = plan._tag === "Move" ? plan.holders : record.holders
        if (yield* apply(plan._tag === "Sync" ? { ...plan, nodes } : plan, JobRecord.groupOf(record), [record])) {
          return nodes.length
        }
        yield* Effect.sleep("100 millis")
      }
    },
    Effect.timeoutOrElse({
      duration: secureTimeout,
      orElse: () => {
        const nodes = troubled(roster)
        const message = `the job could not be replicated to ${nodes}, but may still run; check \`shoal doctor\``
        return new JobStoreError({ reason: "Unavailable", message })
      }
    })
  )

  /** Moves all jobs and copies to the nodes that are staying. Returns the number of jobs left on this node's disk. */
  const evacuate = Effect.gen(function*() {
    const count = Effect.map(disk.run("totals", undefined), (all) => all.reduce((sum, { count }) => sum + count, 0))
    let least = yield* count
    let progressAt = yield* Clock.currentTimeMillis
    synced.clear() // Only a sync reveals that a copy is obsolete.
    while (least > 0) {
      yield* Effect.forEach(roster.others(), replicator.greet, { concurrency: 16, discard: true })
      yield* sweep
      const [left, now] = [yield* count, yield* Clock.currentTimeMillis]
      if (left < least) [least, progressAt] = [left, now]
      if (roster.choose([], false).length === 0 || Math.abs(now - progressAt) > maxStallMs) return left
      if (left > 0) yield* Effect.sleep("50 millis")
    }
    return 0
  })

  return { evacuate, groups, isReplicated, rejoin, run, secure }
}

export type Repair = ReturnType<typeof make>
