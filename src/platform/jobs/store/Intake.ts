/** Accepts a new job: stores it, and waits until its other holders have a copy. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Deduplicator from "./Deduplicator.ts"
import * as JobRecord from "./JobRecord.ts"
import type { Accepted, NewJob, Service } from "./JobStore.ts"
import * as Lookup from "./Lookup.ts"
import { copies, type Roster } from "./Roster.ts"
import * as StoreRules from "./StoreRules.ts"

type Record = JobRecord.JobRecord

export interface Options extends Lookup.Options {
  readonly lookup: Lookup.Lookup
  /** See `Claims`. */
  readonly awaitClaim: (queue: string) => Effect.Effect<unknown>
}

const maxInFlight = 10_000

const accepted = (roster: Roster, count: number): Accepted => {
  const degraded = count < copies ? roster.degraded() : []
  return degraded.length === 0 ? { duplicate: false } : { duplicate: false, shortfall: { copies: count, degraded } }
}

/** Gives a job that this node cannot store to another node, which then replicates it. */
const forward = Effect.fnUntraced(function*({ health, lookup, replicator, roster }: Options, job: Record) {
  let error = health.error()
  for (let tries = 0; tries < copies; tries++) {
    const record = { ...job, holders: roster.choose([], true).filter((node) => node !== roster.self) }
    if (record.holders.length === 0) break
    const deliveries = yield* replicator.send(record, record.holders.slice(0, 1))
    const secured = deliveries.includes("failed") ? null : yield* lookup.change(record, "none")
    if (secured !== null) return accepted(roster, secured.copies ?? record.holders.length)
    error = StoreRules.unavailable(`${health.error().message}, and node ${record.holders[0]} did not confirm the job`)
  }
  return yield* error
})

/** Overwrites an abandoned job on its steward, which then replicates the new one. Returns undefined if the job has changed
 * since it was looked up. */
const replace = Effect.fnUntraced(function*({ lookup, replicator, roster }: Options, old: Record, job: Record) {
  const record = JobRecord.replace(old, job)
  const steward = roster.stewardOf(record.holders) ?? roster.self
  const [result] = yield* steward === roster.self ? replicator.merge([record]) : replicator.send(record, [steward])
  if (result === "superseded" || typeof result === "object") return undefined

  const secured = result === "full" || result === "failed" ? null : yield* lookup.change(record, "none")
  if (secured === null) return yield* StoreRules.unavailable(`node ${steward} did not confirm the job; try again`)
  return accepted(roster, secured.copies ?? record.holders.length)
})

const store = Effect.fnUntraced(function*(options: Options, job: NewJob, element: string, replaced?: Record) {
  const { delay, id, name } = job
  const { awaitClaim, disk, health, lookup, onWaiting, repair, replicator, roster } = options
  const now = yield* Clock.currentTimeMillis
  const chosen = roster.choose([], true)
  const holders = chosen.length === 0 ? [roster.self] : chosen
  const runAt = now + (delay === undefined ? 0 : Duration.toMillis(delay))
  const times = { createdAt: now, updatedAt: now, runAt, generation: now }
  const record: Record = {
    id,
    queue: name,
    state: "waiting",
    attempts: 0,
    ...times,
    holders,
    term: 0,
    revision: 0,
    element
  }
  const meetExisting = Effect.fnUntraced(function*() {
    // This node's copy may be newer than the one that the others have reported.
    const own = roster.condition === "broken" ? undefined : yield* disk.run("find", { id, withElement: false })
    const existing = Lookup.newest([own, replaced])
    return existing !== undefined && Deduplicator.replaces(job, existing)
      ? yield* replace(options, existing, record)
      : yield* lookup.acknowledge(existing)
  })
  if (replaced !== undefined) return yield* meetExisting()

  const result = yield* Effect.catch(
    disk.run("add", record),
    (error) => roster.condition === "broken" ? Effect.succeed("DiskFull" as const) : Effect.fail(error)
  )
  if (result === "duplicate") return yield* meetExisting()
  if (result === "QueueFull") return yield* StoreRules.queueFull()
  if (result === "DiskFull") return yield* Effect.andThen(health.refused(false), forward(options, record))
  if (holders[0] === roster.self) onWaiting(name)
  if (holders[0] === roster.self && holders.length > 1 && runAt <= now) yield* awaitClaim(name)
  const deliveries = yield* replicator.send(record, holders)
  // Check the holders again. If the membership changed just now, the resulting repair may have run before this job
  // was stored.
  const isSecure = !deliveries.includes("failed") && roster.plan(holders)._tag === "Sync"
  return accepted(roster, (isSecure ? undefined : yield* repair.secure(id, { isNew: true })) ?? holders.length)
})

export const make = Effect.fnUntraced(function*(options: Options) {
  const { deduplicate, serveFind } = yield* Deduplicator.make(options, options.lookup)
  let inFlight = 0
  const accept = (job: NewJob, element: string) => {
    const stored = (replaced?: Record) => store(options, job, element, replaced)
    const once = () => deduplicate(job, stored)
    return job.isCustomId ? once() : Effect.filterOrElse(stored(), Predicate.isNotUndefined, once)
  }
  const enqueue: Service["enqueue"] = (job) =>
    Effect.acquireUseRelease(
      Effect.sync(() => ++inFlight),
      (count) =>
        count > maxInFlight
          ? Effect.fail(StoreRules.queueFull())
          : Effect.flatMap(StoreRules.encode(job.element), (element) => accept(job, element)),
      () => Effect.sync(() => inFlight--)
    )
  return { enqueue, serveFind }
})
