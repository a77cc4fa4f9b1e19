/** Accepts jobs for the embedded store, and looks up job IDs across the cluster.
 *
 * Job IDs are deduplicated without a coordinator. A node first marks the ID as "being accepted", and then asks the
 * other nodes whether they have stored or marked the same ID. If two nodes race for the same ID, at least one sees the
 * other's mark and backs off. */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import * as Predicate from "effect/Predicate"
import * as Random from "effect/Random"
import * as Batcher from "./Batcher.ts"
import type { DiskHealth } from "./DiskHealth.ts"
import type { JobDisk } from "./JobDisk.ts"
import type { Handlers } from "./JobPeers.ts"
import * as JobRecord from "./JobRecord.ts"
import { type Accepted, JobStoreError, type NewJob, type Service } from "./JobStore.ts"
import type { Repair } from "./Repair.ts"
import type { Replicator } from "./Replicator.ts"
import { copies, isOver, type Node, type Roster } from "./Roster.ts"
import * as StoreRules from "./StoreRules.ts"

type Record = JobRecord.JobRecord
type Found = Effect.Success<ReturnType<Handlers["JobFind"]>>[number]

export interface Options {
  readonly disk: JobDisk
  readonly roster: Roster
  readonly replicator: Replicator
  readonly repair: Repair
  readonly health: DiskHealth
  readonly onWaiting: (queue: string) => void
}

const maxInFlight = 10_000
const foreignMarkMs = 2000
const raceTimeout = "20 seconds"

const unavailable = (message: string) => new JobStoreError({ reason: "Unavailable", message })

/** A held copy counts only if there is no other. */
const newest = (records: ReadonlyArray<Record | undefined>): Record | undefined =>
  records.filter((record) => record !== undefined)
    .sort((a, b) => Number(JobRecord.isHeld(b)) - Number(JobRecord.isHeld(a)) || JobRecord.compare(a, b)).at(-1)

export const make = Effect.fnUntraced(function*({ disk, health, onWaiting, repair, replicator, roster }: Options) {
  const clock = yield* Clock.Clock
  const fork = yield* FiberSet.makeRuntime()
  const { self } = roster
  const accepting = new Set<string>()
  /** Marks that this node stores on behalf of joining or leaving nodes, which it cannot query. Each mark expires after
   * `foreignMarkMs`. */
  const foreign = new Map<string, { readonly node: string; readonly until: number }>()
  let inFlight = 0

  const foreignMark = (id: string): string | undefined => {
    const mark = foreign.get(id)
    return mark !== undefined && !isOver(mark.until, clock.currentTimeMillisUnsafe(), foreignMarkMs)
      ? mark.node
      : undefined
  }

  /** Stores a peer's mark if this node cannot query that peer. Returns false if a third node has marked the ID. */
  const markFor = (peer: Node, id: string): boolean => {
    const node = foreignMark(id)
    if (node !== undefined || roster.knows(peer)) return (node ?? peer.id) === peer.id
    for (const oldest of foreign.size < maxInFlight ? [] : foreign.keys().take(1)) foreign.delete(oldest)
    foreign.set(id, { node: peer.id, until: clock.currentTimeMillisUnsafe() + foreignMarkMs })
    return true
  }

  const serveFind: Handlers["JobFind"] = ({ acceptor, ids, withElement }) =>
    Effect.forEach(ids, (id) => {
      // Check the marks before reading the disk, because a mark is removed after its job is stored.
      const isAccepting = accepting.has(id) || (acceptor !== undefined && !markFor(acceptor, id))
      return Effect.map(disk.run("find", { id, withElement }), (record) => ({ accepting: isAccepting, record }))
    }, { concurrency: "unbounded" })

  /** Queries all other nodes. Fails if too many nodes do not respond, because all copies of a job could then be on
   * those nodes. */
  const askAll = Effect.fnUntraced(function*<A>(use: <E>(handlers: Handlers<E>) => Effect.Effect<A, E>) {
    const others = roster.others()
    const silent = others.filter((id) => roster.troubleOf(id) === "silent")
    const asked = silent.length < copies ? others.filter((id) => !silent.includes(id)) : others
    const answers: Array<A> = []
    const ask = (id: string) => Effect.ignore(Effect.map(replicator.call(id, use), (answer) => answers.push(answer)))
    yield* Effect.forEach(asked, ask, { concurrency: 64, discard: true })
    const isBroken = roster.condition === "broken"
    if (isBroken && answers.length === 0) return yield* health.error()
    if (roster.others().length - answers.length + Number(isBroken) < copies) return answers
    return yield* unavailable("not enough nodes are responding; run `shoal doctor` and try again")
  })

  const lookups = Batcher.make({
    run: (ids: ReadonlyArray<string>) =>
      Effect.map(
        askAll((_) => _.JobFind({ ids, withElement: false, acceptor: replicator.self })),
        (answers) => ids.map((_, i) => answers.flatMap((answer): Array<Found> => answer.slice(i, i + 1)))
      ),
    sizeOf: () => 4096,
    overflow: StoreRules.queueFull,
    fork
  })

  /** Returns the newest version of a job on any node. */
  const find = Effect.fnUntraced(function*(id: string, withElement: boolean) {
    const answers = yield* askAll((_) => _.JobFind({ ids: [id], withElement }))
    const own = roster.condition === "broken" ? undefined : yield* disk.run("find", { id, withElement })
    return newest([own, ...answers.map(([found]) => found?.record)])
  })

  const serveChange: Handlers["JobChange"] = Effect.fnUntraced(function*({ action, id }) {
    const result = yield* disk.run("change", { id, action, now: clock.currentTimeMillisUnsafe() })
    if (result === undefined) return null
    if (result.record.state === "waiting") onWaiting(result.record.queue)
    return { job: JobRecord.toJob(result.record), changed: result.changed, copies: yield* repair.secure(id) }
  })

  /** Asks a job's steward to apply an action to the job. */
  const change = ({ holders, id }: Record, action: "retry" | "cancel" | "none") => {
    const steward = roster.stewardOf(holders) ?? self
    return steward === self ? serveChange({ id, action }) : Effect.mapError(
      replicator.call(steward, (_) => _.JobChange({ id, action })),
      () => unavailable(`the job is stored on node ${steward}, which is not responding; try again`)
    )
  }

  /** Waits until the existing job is fully replicated before acknowledging a duplicate, because the original request
   * may have failed partway through replication. Returns undefined if the job's steward does not have it. */
  const acknowledge = (record: Record | undefined) =>
    record !== undefined && JobRecord.isPending(record)
      ? Effect.map(change(record, "none"), (secured) => secured === null ? undefined : { duplicate: true })
      : Effect.succeed({ duplicate: true })

  const accepted = (count: number): Accepted => {
    const degraded = count < copies ? roster.degraded() : []
    return degraded.length === 0 ? { duplicate: false } : { duplicate: false, shortfall: { copies: count, degraded } }
  }

  /** Gives a job that this node cannot store to another node, which then replicates it. */
  const forward = Effect.fnUntraced(function*(job: Record) {
    let error = health.error()
    for (let tries = 0; tries < copies; tries++) {
      const record = { ...job, holders: roster.choose([], true).filter((node) => node !== self) }
      if (record.holders.length === 0) break
      const deliveries = yield* replicator.send(record, record.holders.slice(0, 1))
      const secured = deliveries.includes("failed") ? null : yield* change(record, "none")
      if (secured !== null) return accepted(secured.copies ?? record.holders.length)
      error = unavailable(`${health.error().message}, and node ${record.holders[0]} did not confirm the job`)
    }
    return yield* error
  })

  const store = Effect.fnUntraced(function*({ delay, id, name }: NewJob, element: string) {
    const now = clock.currentTimeMillisUnsafe()
    const chosen = roster.choose([], true)
    const holders = chosen.length === 0 ? [self] : chosen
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
    const result = yield* Effect.catch(
      disk.run("add", record),
      (error) => roster.condition === "broken" ? Effect.succeed("DiskFull" as const) : Effect.fail(error)
    )
    if (result === "duplicate") return yield* acknowledge(yield* disk.run("find", { id, withElement: false }))
    if (result === "QueueFull") return yield* StoreRules.queueFull()
    if (result === "DiskFull") return yield* Effect.andThen(health.refused(false), forward(record))
    if (holders[0] === self) onWaiting(name)
    const deliveries = yield* replicator.send(record, holders)
    // Check the holders again. If the membership changed just now, the resulting repair may have run before this job
    // was stored.
    const isSecure = !deliveries.includes("failed") && roster.plan(holders)._tag === "Sync"
    return accepted((isSecure ? undefined : yield* repair.secure(id)) ?? holders.length)
  })

  /** Returns undefined if another request is accepting the same ID. */
  const storeOnce = (job: NewJob, element: string) =>
    Effect.acquireUseRelease(
      Effect.sync(() => !accepting.has(job.id) && accepting.add(job.id).size > 0),
      Effect.fnUntraced(function*(isMarked) {
        if (!isMarked) return undefined
        const isForeign = foreignMark(job.id) !== undefined
        const answers = roster.others().length === 0 ? [] : yield* lookups.submit(job.id)
        const record = newest(answers.map((answer) => answer.record))
        if (record !== undefined && !JobRecord.isHeld(record)) return yield* acknowledge(record)
        const isContested = isForeign || answers.some((answer) => answer.accepting)
        return isContested ? undefined : yield* store(job, element)
      }),
      (isMarked) => Effect.sync(() => isMarked && accepting.delete(job.id))
    )

  const deduplicate = Effect.fnUntraced(
    function*(job: NewJob, element: string) {
      for (let round = 1;; round++) {
        const result = yield* storeOnce(job, element)
        if (result !== undefined) return result
        yield* Effect.sleep(yield* Random.nextIntBetween(1, Math.min(10 * 2 ** round, 500)))
      }
    },
    Effect.timeoutOrElse({
      duration: raceTimeout,
      orElse: () => unavailable("another request with the same job ID is still in progress; try again")
    })
  )

  const enqueue: Service["enqueue"] = (job) =>
    Effect.acquireUseRelease(
      Effect.sync(() => ++inFlight),
      (count) =>
        count > maxInFlight
          ? Effect.fail(StoreRules.queueFull())
          : Effect.flatMap(StoreRules.encode(job.element), (json) =>
            job.isCustomId
              ? deduplicate(job, json)
              : Effect.filterOrElse(store(job, json), Predicate.isNotUndefined, () => deduplicate(job, json))),
      () => Effect.sync(() => inFlight--)
    )

  return { askAll, change, enqueue, find, serveChange, serveFind }
})
