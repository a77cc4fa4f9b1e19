/** Keeps `min(N, 3)` copies of every job as nodes fail, join and leave, by deciding when the `Sweeper` runs.
 *
 * Repair is event-driven, and uses timers only to retry an incomplete sweep. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import type { Stalls } from "../Stalls.ts"
import type { JobDisk } from "./JobDisk.ts"
import * as JobRecord from "./JobRecord.ts"
import type { Node, Plan, Roster } from "./Roster.ts"
import { unavailable } from "./StoreRules.ts"
import * as Sweeper from "./Sweeper.ts"

export interface Options extends Sweeper.Options {
  /** Completes whenever the node may change the holders of its jobs. */
  readonly ready: Effect.Effect<void>
  readonly stalls: Stalls
}

const rejoinTimeout = "5 seconds"
/** Long enough for the cluster to declare an unresponsive holder dead. */
const secureTimeout = "15 seconds"
/** If a leaving node cannot hand over any job for this long, it gives up and leaves the remaining jobs on its disk. */
const maxStallMs = 10_000
const greetTimeout = "1 second"

const troubled = (roster: Roster): string =>
  roster.all().filter((id) => roster.troubleOf(id) !== undefined).join(", ") || "other nodes"

const stallKey = "jobs/replication"

const cannotReplicate = (roster: Roster) => ({
  check: "jobs",
  message: `some jobs have too few copies, because they cannot be replicated to ${troubled(roster)}`,
  remedy: "Check the disks of those nodes, and that this node can reach their --rpc addresses."
})

const lacksLease = (awaited: ReadonlySet<string>) => ({
  check: "jobs",
  message: `some jobs are waiting for ${[...awaited].join(", ")}, which may be running them behind a network failure`,
  remedy: "Start or reconnect those nodes, or run `shoal forget NAME` for those that are gone for good."
})

const groupsOn = (disk: JobDisk) =>
  Effect.map(disk.run("totals", undefined), (totals) => new Set(totals.map(({ group }) => group)))

const otherHolders = ({ disk, roster }: Options) =>
  Effect.map(groupsOn(disk), (groups) => {
    const shared = [...groups].map(JobRecord.holdersOf).filter((holders) => !JobRecord.isHeld({ holders }))
    return new Set(shared.flat().filter((id) => id !== roster.self))
  })

/** After a restart, waits briefly for the other holders of this node's jobs to respond. Until they do, this node
 * cannot tell whether they have failed or have already run the jobs. */
const rejoin = (options: Options) =>
  Effect.gen(function*() {
    const absent = yield* otherHolders(options)
    while (absent.size > 0) {
      yield* Effect.forEach(
        [...absent],
        (id) => Effect.map(options.replicator.greet(id), (ok) => ok && absent.delete(id)),
        {
          concurrency: 16
        }
      )
      if (absent.size > 0) {
        yield* Effect.sleep("100 millis")
      }
    }
  }).pipe(Effect.timeoutOption(rejoinTimeout), Effect.ignore)

/** Waits until every holder has stored a job. Holders that do not respond are replaced, and those that have no
 * room for the job are dropped. Returns the number of copies, if the job still needs any.
 *
 * Only a new job replaces absent holders without the lease, because the other side of a partition does not know it. */
const secure = Effect.fnUntraced(
  function*(sweeper: Sweeper.Sweeper, id: string, isNew: boolean) {
    const { disk, roster } = sweeper
    for (let keepsFull = true;; keepsFull = false) {
      const record = yield* disk.run("find", { id, withElement: false })
      if (record === undefined || record.state === "succeeded" || JobRecord.isHeld(record)) return undefined
      if (roster.choose(record.holders, true, keepsFull).length === 0) return 1

      const wanted = roster.plan(record.holders, true, keepsFull)
      const isContested = !isNew && (yield* Sweeper.contenders(sweeper, wanted, record.holders)).length > 0
      const nodes = isContested
        ? record.holders.filter((holder) => roster.isReached(holder))
        : wanted._tag === "Move"
        ? wanted.holders
        : record.holders
      const plan: Plan = isContested || wanted._tag === "Sync" ? { _tag: "Sync", nodes } : wanted
      if (yield* Sweeper.apply(sweeper, plan, JobRecord.groupOf(record), [record])) return nodes.length

      yield* Effect.sleep("100 millis")
    }
  },
  (secured, { roster }) =>
    Effect.timeoutOrElse(secured, {
      duration: secureTimeout,
      orElse: () =>
        unavailable(`the job could not be replicated to ${troubled(roster)}, but may still run; check \`shoal doctor\``)
    })
)

export const make = (options: Options) => {
  const { damaged, disk, ready, replicator, roster, stalls } = options
  const sweeper = Sweeper.make(options)
  const groups = groupsOn(disk)
  const lock = Semaphore.makeUnsafe(1)
  /** True from the end of a successful sweep until the next one starts. */
  let isSwept = false

  /** Repairs every group once. Returns whether nothing is left to do. `DiskHealth` reports errors. */
  const sweep = Effect.gen(function*() {
    const isStable = !roster.expire(yield* Clock.currentTimeMillis)
    const isComplete = yield* Sweeper.sweep(sweeper, yield* groups)
    if (isComplete) stalls.clear(stallKey)
    else stalls.note(stallKey, sweeper.awaited.size > 0 ? lacksLease(sweeper.awaited) : cannotReplicate(roster))
    return isStable && isComplete
  }).pipe(lock.withPermits(1), Effect.orElseSucceed(() => false))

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
    const live = [...yield* otherHolders(options)].filter((id) => roster.isLive(id))
    const responses = yield* Effect.forEach(live, replicator.greet, { concurrency: 16 })
    return responses.every(Boolean) && isSettled()
  }, Effect.timeoutOrElse({ duration: greetTimeout, orElse: () => Effect.succeed(false) }))

  /** Moves all jobs and copies to the nodes that are staying. Returns the number of jobs left on this node's disk. */
  const evacuate = Effect.gen(function*() {
    const count = Effect.map(disk.run("totals", undefined), (all) => all.reduce((sum, { count }) => sum + count, 0))
    let least = yield* count
    let progressAt = yield* Clock.currentTimeMillis
    sweeper.synced.clear() // Only a sync reveals that a copy is obsolete.
    while (least > 0) {
      yield* Effect.forEach(roster.others(), replicator.greet, { concurrency: 16, discard: true })
      yield* sweep
      const left = yield* count
      const now = yield* Clock.currentTimeMillis
      if (left < least) [least, progressAt] = [left, now]
      if (roster.choose([], false).length === 0 || Math.abs(now - progressAt) > maxStallMs) return left
      if (left > 0) yield* Effect.sleep("50 millis")
    }
    return 0
  })

  return {
    evacuate,
    groups,
    isReplicated,
    rejoin: rejoin(options),
    run,
    secure: (id: string, { isNew = false } = {}) => secure(sweeper, id, isNew)
  }
}

export type Repair = ReturnType<typeof make>
