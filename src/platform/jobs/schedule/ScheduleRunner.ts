/** Enqueues scheduled runs by executing the decisions of `ScheduleState`. Only the master runs schedules. It uses one
 * fiber for each function that has a schedule.
 *
 * Each decision is stored with a compare-and-swap before it takes effect, and job IDs are derived from the scheduled
 * time. A master can therefore fail at any point without losing or repeating a run. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type * as Manifest from "../../../contract/Manifest.ts"
import * as Background from "../../../library/actor/Background.ts"
import * as Problems from "../../../library/actor/Problems.ts"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as MasterFailures from "../../../library/cluster/election/MasterFailures.ts"
import * as Reign from "../../../library/cluster/election/Reign.ts"
import * as MasterLease from "../../../library/cluster/leader/MasterLease.ts"
import * as ManagerInternals from "../../../library/cluster/ManagerInternals.ts"
import * as Trust from "../../../library/cluster/Trust.ts"
import { Catalog } from "../../catalog/Catalog.ts"
import { CatalogNode } from "../../catalog/CatalogNode.ts"
import * as CatalogPeers from "../../catalog/CatalogPeers.ts"
import * as CatalogState from "../../catalog/CatalogState.ts"
import type { LocalGateway } from "../../placement/LocalGateway.ts"
import { Jobs } from "../Jobs.ts"
import * as Stalls from "../Stalls.ts"
import * as Job from "../store/Job.ts"
import { JobStore } from "../store/JobStore.ts"
import * as TrustGate from "../TrustGate.ts"
import * as LiveSchedules from "./LiveSchedules.ts"
import * as ScheduleMetrics from "./ScheduleMetrics.ts"
import * as ScheduleRecord from "./ScheduleRecord.ts"
import * as ScheduleState from "./ScheduleState.ts"
import * as ScheduleWarmup from "./ScheduleWarmup.ts"

export type Services = Catalog | CatalogNode | ClusterManager | Jobs | JobStore | LocalGateway | Trust.Trust

/** Waking regularly lets the scheduler notice adjustments to the wall clock. */
const maxSleepMs = 15_000
/** The time between passes while a record is ahead of the clock. */
const aheadPollMs = 5000
const minRetryMs = 250
const maxRetryMs = 10_000

/** Another master changed the record first. Nothing was written, so the decision must be made again. */
class Superseded extends Schema.TaggedError<Superseded>()("Superseded", {}) {}

const write = (before: ScheduleRecord.ScheduleRecord, after: ScheduleRecord.ScheduleRecord) =>
  Catalog.use((catalog) =>
    catalog.update(
      ScheduleRecord.kind,
      ScheduleRecord.nameOf(before.function),
      (current = ScheduleRecord.empty(before.function)) =>
        ScheduleRecord.merge(before, current) === before ? Result.succeed(after) : Result.fail(new Superseded())
    )
  )

const findBusy = Effect.fnUntraced(function*(runs: ReturnType<typeof ScheduleState.runsToCheck>) {
  const store = yield* JobStore
  const busy = new Set<string>()
  for (const [schedule, time] of runs) {
    // A run that only an absent node has must not hold up the side with the lease.
    const job = yield* Effect.catchIf(
      store.get(LiveSchedules.runId(schedule, time)),
      ({ isOutOfReach }) => isOutOfReach === true,
      () => Effect.succeedNone
    )
    if (Option.exists(job, ({ state }) => !Job.isFinished(state))) busy.add(schedule.key)
  }
  return busy
})

/** Calls `ScheduleState.step` until nothing is due, yielding between steps. Skips are summed by schedule and reason. */
const decide = Effect.fnUntraced(function*(record: ScheduleRecord.ScheduleRecord, input: ScheduleState.Input) {
  const skipped = new Map<string, ScheduleState.Skipped>()
  while (true) {
    const step = ScheduleState.step(record, input)
    record = step.record
    for (const skip of step.skipped) {
      const key = `${skip.key} ${skip.reason}`
      const known = skipped.get(key)
      skipped.set(key, known === undefined ? skip : { ...known, to: skip.to, count: known.count + skip.count })
    }
    if (!step.hasMore) return { record, skipped: skipped.values() }
    yield* Effect.yieldNow
  }
})

const report = (
  { count, from, key, reason, to }: ScheduleState.Skipped,
  schedules: ReadonlyArray<LiveSchedules.LiveSchedule>
): Effect.Effect<void> =>
  Effect.andThen(
    Metric.update(Metric.withAttributes(ScheduleMetrics.skipped, { reason }), count),
    Effect.annotateLogs(Effect.logWarning("scheduled runs were skipped"), {
      schedule: schedules.find((schedule) => schedule.key === key)?.cron ?? key,
      reason,
      count,
      from: LiveSchedules.iso(from),
      to: LiveSchedules.iso(to)
    })
  )

const invalidKey = (name: string): string => `schedules/invalid/${name}`

const stalled = (message: string): Problems.Problem => ({
  check: "schedules",
  message,
  remedy:
    "Check the other findings and this node's log. Schedules resume by themselves, and apply their `missed` policy."
})

/** Starts a function's due runs. Returns the time of the next pass, or undefined if the function has no schedules. */
const reconcile = Effect.fnUntraced(function*(name: Manifest.FunctionName, aheadForMs: number) {
  const { recordStore } = yield* CatalogNode
  const jobs = yield* Jobs
  const schedules = LiveSchedules.of(recordStore.get(name))
  const stored = ScheduleRecord.read(recordStore.state, name) ?? ScheduleRecord.empty(name)
  const now = Math.floor(yield* Clock.currentTimeMillis)
  const [invalid] = schedules.flatMap(({ timetable }) => Result.isFailure(timetable) ? [timetable.failure] : [])
  yield* invalid === undefined ? Problems.resolve(invalidKey(name)) : Problems.report(invalidKey(name), {
    check: "schedules",
    message: `a schedule of ${name} cannot run: ${invalid}`,
    remedy: "Deploy the function with a valid schedule, or update Node.js on this node."
  })
  const busy = yield* findBusy(ScheduleState.runsToCheck(stored, schedules, now))
  const decided = yield* decide(stored, { schedules, busy, now, aheadForMs })
  const record = decided.record === stored ? stored : yield* write(stored, decided.record)
  for (const skip of decided.skipped) yield* report(skip, schedules)
  const runs = schedules.flatMap((schedule) =>
    record.schedules.find(({ key }) => key === schedule.key)?.starting.map((time) =>
      LiveSchedules.toJob(schedule, time)
    ) ?? []
  )
  if (runs.length === 0) return schedules.length === 0 ? undefined : ScheduleState.dueAt(record, schedules, now)
  yield* Effect.forEach(runs, jobs.enqueue, { discard: true })
  yield* write(record, ScheduleState.confirm(record))
  yield* Metric.update(ScheduleMetrics.runs, runs.length)
  return now
})

/** Runs a function's schedules until it has none. `changed` opens when the function or its record changes. */
const follow = Effect.fnUntraced(function*(name: Manifest.FunctionName, changed: Latch.Latch) {
  const { recordStore } = yield* CatalogNode
  const key = `schedules/stalled/${name}`
  let retryMs = minRetryMs
  let aheadForMs = 0
  let warmedFor = 0
  let cause = "the catalog or the job queue is not responding"
  const attempt = Effect.suspend(() => reconcile(name, aheadForMs)).pipe(
    Effect.catchTag("Superseded", () => Effect.succeed(0)),
    Effect.sandbox,
    Effect.tapError(Effect.fnUntraced(function*(failure) {
      cause = Cause.prettyErrors(failure)[0]?.message ?? cause
      yield* Metric.update(ScheduleMetrics.errors, 1)
      yield* MasterFailures.note
      if (retryMs === minRetryMs) {
        yield* Effect.annotateLogs(Effect.logWarning("cannot start a scheduled run; retrying"), { cause })
      }
      yield* Effect.sleep(retryMs)
      retryMs = Math.min(2 * retryMs, maxRetryMs)
    })),
    Effect.eventually,
    Stalls.during(key, () => stalled(`the schedules of ${name} are not running: ${cause}`))
  )
  yield* Effect.addFinalizer(() => Problems.resolve(invalidKey(name)))
  while (true) {
    changed.closeUnsafe()
    const dueAt = yield* attempt
    if (dueAt === undefined) return
    retryMs = minRetryMs
    const now = yield* Clock.currentTimeMillis
    const record = ScheduleRecord.read(recordStore.state, name)
    const isAhead = record !== undefined && ScheduleState.isAhead(record, now)
    aheadForMs = isAhead ? aheadForMs + aheadPollMs : 0
    const warmAt = dueAt - ScheduleWarmup.leadMs(name)
    if (warmAt <= now && now < dueAt && warmedFor !== dueAt) {
      warmedFor = dueAt
      yield* ScheduleWarmup.run(recordStore.get(name), dueAt)
    }
    const wakeAt = warmAt > now ? warmAt : dueAt
    if (isAhead) yield* Effect.sleep(aheadPollMs)
    else if (wakeAt > now) yield* Effect.timeoutOption(changed.await, Math.min(wakeAt - now, maxSleepMs))
  }
}, Effect.scoped)

/** Starts a `follow` fiber for each function that has a schedule, including functions that get one later. */
const lead = Effect.fnUntraced(function*(reign: Reign.Reign) {
  const { recordStore, sync } = yield* CatalogNode
  yield* Stalls.during("schedules/sync", () => stalled("schedules are waiting for the new master to sync its catalog"))(
    sync.complete(reign)
  )
  const pending = new Set<string>(CatalogState.records(recordStore.state).map(({ name }) => name))
  const hasPending = yield* Latch.make(true)
  const touch = (name: string): void => {
    pending.add(name)
    hasPending.openUnsafe()
  }
  yield* recordStore.feed.subscribe(touch)
  const followers = new Map<string, Latch.Latch>()
  while (true) {
    yield* hasPending.await
    hasPending.closeUnsafe()
    for (const changed of pending) {
      pending.delete(changed)
      const name = ScheduleRecord.ownerOf(recordStore.state, changed)
      if (name === undefined) continue
      const latch = followers.get(name) ?? Latch.makeUnsafe()
      latch.openUnsafe()
      if (followers.has(name)) continue
      followers.set(name, latch)
      const following = follow(name, latch).pipe(
        // Check the function again, because a new schedule may have been deployed during the last pass.
        Effect.andThen(Effect.sync(() => followers.delete(name) && touch(name))),
        Effect.annotateLogs({ function: name })
      )
      yield* Background.fork(`schedules of ${name}`, following)
    }
  }
}, Effect.scoped)

const leaseKey = "schedules/lease"

/** Emits whether this node holds the master's lease, and reports whom it is waiting for. */
const watchLease = Effect.gen(function*() {
  const internals = yield* ClusterManager.use(ManagerInternals.find)
  // A test double has no members to ask.
  if (internals === undefined) return Stream.succeed(true)

  const { changes, term, wait } = yield* MasterLease.get(internals.actor)
  yield* Effect.addFinalizer(() => Problems.resolve(leaseKey))
  return Stream.mapEffect(changes, () => {
    const missing = wait()?.missing.map(({ id }) => id).join(", ")
    const report = missing === undefined ? Problems.resolve(leaseKey) : Problems.report(leaseKey, {
      check: "schedules",
      message: `schedules are waiting for ${
        missing || "a majority"
      }, which may be running them behind a network failure`,
      remedy: "Start or reconnect those nodes, or run `shoal forget NAME` for those that are gone for good."
    })
    return Effect.map(report, () => term() !== undefined)
  })
})

/** Runs the schedules whenever this node is the master, can trust its catalog, and holds the lease. */
export const run: Effect.Effect<void, never, Services> = Effect.gen(function*() {
  const { views } = yield* ClusterManager
  const { changes, isJoining, unheard } = yield* Trust.Trust
  yield* Stream.zipLatestAll(views, changes, yield* watchLease).pipe(
    Stream.map(([view, standing, hasLease]) => {
      const isUnlisted = (name: string): boolean => !view.members.some(({ id }) => id === name)
      const hasAbsent = CatalogPeers.absent(view).length > 0 || unheard.values().some(isUnlisted)
      const mayAct = hasLease || TrustGate.isAlone(standing, { hasAbsent, isJoining: isJoining() })
      return view.role === "master" && TrustGate.runsSchedules(standing) && mayAct ? view.reign : undefined
    }),
    Stream.changesWith((a, b) => a === undefined || b === undefined ? a === b : Reign.equals(a, b)),
    Stream.switchMap((reign) => reign === undefined ? Stream.empty : Stream.fromEffect(lead(reign))),
    Stream.runDrain
  )
}).pipe(Effect.scoped)
