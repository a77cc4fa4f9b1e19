/** Implements `take` for the embedded store. Due jobs are claimed in batches and handed to takers (callers waiting in
 * `take`), and the outcome of each attempt is recorded.
 *
 * Before a job runs, the claim is sent to its holders (the nodes that store it). If a holder has a newer version of the
 * job, for example after a takeover, this node leaves the job to its new owner. If too few holders respond, this
 * node may be cut off, and the others may take the job over. It then runs the job only if its side has the lease. */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import type { JobDisk } from "./JobDisk.ts"
import * as JobRecord from "./JobRecord.ts"
import type { Service } from "./JobStore.ts"
import type { Delivery, Replicator } from "./Replicator.ts"
import type { Roster } from "./Roster.ts"
import * as Settlement from "./Settlement.ts"
import * as StoreRules from "./StoreRules.ts"

type Record = JobRecord.JobRecord

export interface Options {
  readonly disk: JobDisk
  readonly hasMandate: Effect.Effect<boolean>
  readonly roster: Roster
  readonly replicator: Replicator
  /** Completes whenever the node may run jobs. */
  readonly ready: Effect.Effect<void>
  readonly onWaiting: (queue: string) => void
}

interface Taker {
  record?: Record
  resume?: (record: Record) => void
}

interface Queue {
  readonly takers: Set<Taker>
  readonly wakeUp: Latch.Latch
  maxAttempts: number
  /** Set while its takers wait for a job. It completes once the next claim has been written. */
  nextClaim?: Deferred.Deferred<void> | undefined
}

/** Unresponsive holders delay a batch of jobs by at most this long. */
const fenceTimeout = "1 second"
/** A job that lacks the lease is put off for this long, so that the jobs behind it can run. */
const postponementMs = 2000
/** Keeps a backlog of such jobs from occupying the node. */
const postponementPause = "50 millis"
/** A new job's copies wait at most this long for its claim. */
const claimTimeout = "20 millis"
/** Caps each sleep, so that a change to the system clock cannot hold up a delayed job for long. */
const maxSleepMs = 60_000

export const make = Effect.fnUntraced(function*({ disk, hasMandate, onWaiting, ready, replicator, roster }: Options) {
  const clock = yield* Clock.Clock
  const fork = yield* FiberSet.makeRuntime()
  const queues = new Map<string, Queue>()
  const claimed = new Set<string>()
  /** Open while no claim is in progress or awaiting its outcome. */
  const idle = Latch.makeUnsafe(true)
  let unsettled = 0
  const track = (change: number): void => {
    unsettled += change
    if (unsettled === 0) idle.openUnsafe()
    else idle.closeUnsafe()
  }

  /** Records an outcome in the background, so that it can be written in the same commit as the taker's next claim. If
   * the disk fails, the other holders receive the outcome at once, and the write is retried until the node leaves. */
  const settle = (claim: Record, outcome: JobRecord.Outcome): void => {
    const { attempts, generation, holders, id, state } = claim
    const now = clock.currentTimeMillisUnsafe()
    const write = disk.run("settle", { id, attempts, generation, outcome, now })
    const retry = () => {
      if (state === "running") replicator.post(JobRecord.settle(JobRecord.withoutElement(claim), now, outcome), holders)
      return Effect.orElseSucceed(
        Effect.retry(write, { schedule: Schedule.spaced("1 second"), until: () => roster.leaving }),
        () => undefined
      )
    }
    fork(Effect.map(Effect.catch(write, retry), (record) => {
      claimed.delete(id)
      if (record !== undefined) replicator.post(record, record.holders)
      if (record?.state === "waiting") onWaiting(record.queue)
      track(-1)
    }))
  }

  /** A majority of the holders is enough until gossip declares one of them dead, because no takeover comes earlier. */
  const isBacked = ({ holders }: Record, deliveries: ReadonlyArray<Delivery>): boolean =>
    2 * (1 + deliveries.filter((delivery) => delivery === "stored").length) > holders.length &&
    holders.every((id) => roster.isMember(id))

  /** Returns the claims that must not run now, each with its delay. */
  const fence = Effect.fnUntraced(function*(records: ReadonlyArray<Record>) {
    const refused = new Map(records.filter(({ state }) => state !== "running").map((record) => [record, 0]))
    const shared = records.filter(({ holders }) => holders.length > 1)
      .map((record) => ({ record, deliveries: new Array<Delivery>() }))
    if (shared.length === 0) return refused

    const isSilent = (id: string) => roster.troubleOf(id) === "silent"
    const check = ({ deliveries, record }: typeof shared[number]) => {
      const claim = JobRecord.withoutElement(record)
      replicator.post(claim, record.holders.filter(isSilent))
      return replicator.send(claim, record.holders.filter((id) => !isSilent(id)), deliveries)
    }
    yield* Effect.timeoutOption(
      Effect.forEach(shared, check, { concurrency: "unbounded", discard: true }),
      fenceTimeout
    )

    const doubtful = shared.filter(({ deliveries, record }) => !isBacked(record, deliveries))
    if (doubtful.length > 0 && !(yield* hasMandate)) {
      for (const { record } of doubtful) refused.set(record, postponementMs)
      yield* Effect.sleep(postponementPause)
    }
    for (const { deliveries, record } of shared) if (deliveries.includes("superseded")) refused.set(record, 0)
    return refused
  })

  /** Claims jobs for the current takers. Returns the time at which the next job is due. `DiskHealth` reports errors. */
  const claim = Effect.fnUntraced(function*(name: string, queue: Queue) {
    const { maxAttempts, nextClaim, takers } = queue
    queue.nextClaim = undefined
    const now = clock.currentTimeMillisUnsafe()
    const { nextRunAt, records } = yield* disk.run("claim", { now, queue: name, limit: takers.size, maxAttempts })
    for (const { id } of records) claimed.add(id)
    // This resumes the waiters at once, so a new job precedes its claim in each outbox.
    if (nextClaim !== undefined) Deferred.doneUnsafe(nextClaim, Effect.void)
    const refused = yield* fence(records)
    track(records.length)
    for (const record of records) {
      const [taker] = takers
      if (taker === undefined || refused.has(record)) {
        settle(record, { _tag: "Released", delayMs: refused.get(record) ?? 0 })
      } else {
        takers.delete(taker)
        taker.record = record
        taker.resume?.(record)
      }
    }
    return nextRunAt
  }, Effect.orElseSucceed(() => clock.currentTimeMillisUnsafe() + 1000))

  const serve = Effect.fnUntraced(function*(name: string, queue: Queue) {
    while (true) {
      yield* ready
      yield* Effect.yieldNow // lets takers that are about to return join this batch
      if (queue.takers.size === 0 || roster.leaving) break
      queue.wakeUp.closeUnsafe()
      track(1)
      const nextRunAt = yield* claim(name, queue)
      track(-1)
      const waitMs = (nextRunAt ?? Infinity) - clock.currentTimeMillisUnsafe()
      if (waitMs <= 0 || queue.takers.size === 0) continue
      const { await: woken } = queue.wakeUp
      queue.nextClaim = Deferred.makeUnsafe()
      yield* nextRunAt === undefined ? woken : Effect.timeoutOption(woken, Math.min(waitMs, maxSleepMs))
    }
    queues.delete(name)
  })

  const enlist = ({ maxAttempts, name }: Settlement.TakeOptions, taker: Taker): void => {
    const known = queues.get(name)
    const queue = known ?? { takers: new Set<Taker>(), wakeUp: Latch.makeUnsafe(), maxAttempts }
    queue.maxAttempts = maxAttempts
    queue.takers.add(taker)
    if (known !== undefined) return
    queues.set(name, queue)
    fork(serve(name, queue))
  }

  const withdraw = (name: string, taker: Taker): void => {
    const queue = queues.get(name)
    if (queue?.takers.delete(taker) === true && queue.takers.size === 0) queue.wakeUp.openUnsafe()
  }

  const take: Service["take"] = Effect.fnUntraced(function*(options) {
    const taker: Taker = {}
    let isDelivered = false
    // `Effect.addFinalizer` would copy the context for every job.
    yield* Scope.addFinalizerExit(yield* Effect.scope, (exit) => {
      const { record } = taker
      if (record === undefined) return Effect.sync(() => withdraw(options.name, taker))
      if (!isDelivered) return Effect.sync(() => settle(record, { _tag: "Released", delayMs: 0 }))
      return Effect.map(Settlement.outcomeOf(exit, record.attempts, options), (outcome) => settle(record, outcome))
    })
    const { attempts, element = "null", id } = yield* Effect.callback<Record>((resume) => {
      taker.resume = (record) => resume(Effect.succeed(record))
      enlist(options, taker)
      return Effect.sync(() => withdraw(options.name, taker))
    })
    isDelivered = true
    return { id, attempts, element: StoreRules.decode(element) }
  })

  /** Waits until an idle taker has claimed a job that was just added, so that one message can carry both changes. */
  const awaitClaim = (name: string): Effect.Effect<unknown> => {
    const nextClaim = queues.get(name)?.nextClaim
    return nextClaim === undefined ? Effect.void : Effect.timeoutOption(Deferred.await(nextClaim), claimTimeout)
  }

  return {
    awaitClaim,
    claimed,
    take,
    settled: idle.await,
    wake: (name: string): void => void queues.get(name)?.wakeUp.openUnsafe()
  }
})
