/** Implements `take` for the embedded store. Due jobs are claimed in batches and handed to takers (callers waiting in
 * `take`), and the outcome of each attempt is recorded.
 *
 * Before a job runs, the claim is sent to its holders (the nodes that store it). If a holder has a newer version of the
 * job, for example after a takeover, this node leaves the job to its new owner. */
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
import type { Replicator } from "./Replicator.ts"
import type { Roster } from "./Roster.ts"
import * as Settlement from "./Settlement.ts"
import * as StoreRules from "./StoreRules.ts"

type Record = JobRecord.JobRecord

export interface Options {
  readonly disk: JobDisk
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
/** A new job's copies wait at most this long for its claim. */
const claimTimeout = "20 millis"
/** Caps each sleep, so that a change to the system clock cannot hold up a delayed job for long. */
const maxSleepMs = 60_000

export const make = Effect.fnUntraced(function*({ disk, onWaiting, ready, replicator, roster }: Options) {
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

  /** Returns the claims that no holder has rejected. */
  const fence = Effect.fnUntraced(function*(records: ReadonlyArray<Record>) {
    const accepted = new Set(records.filter(({ state }) => state === "running"))
    const shared = records.filter(({ holders }) => holders.length > 1)
    const check = (record: Record) => {
      const claim = JobRecord.withoutElement(record)
      const isSilent = (id: string) => roster.troubleOf(id) === "silent"
      replicator.post(claim, record.holders.filter(isSilent))
      return Effect.map(replicator.send(claim, record.holders.filter((id) => !isSilent(id))), (deliveries) => {
        if (deliveries.includes("superseded")) accepted.delete(record)
      })
    }
    if (shared.length > 0) {
      yield* Effect.timeoutOption(
        Effect.forEach(shared, check, { concurrency: "unbounded", discard: true }),
        fenceTimeout
      )
    }
    return accepted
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
    const accepted = yield* fence(records)
    track(records.length)
    for (const record of records) {
      const [taker] = takers
      if (taker === undefined || !accepted.has(record)) settle(record, { _tag: "Released", delayMs: 0 })
      else {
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
