/** The default job store, which replicates jobs across the nodes' own disks.
 *
 * The node that accepts a job owns it, and copies it to `min(N, 3)` disks before acknowledging it. If the owner fails,
 * the next node that holds a copy takes over. During a partition, only the side with the master's lease runs
 * the jobs that both sides hold. An attempt that was running at the time may repeat, but no job is lost. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../../library/actor/Background.ts"
import * as Problems from "../../../library/actor/Problems.ts"
import type { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as LeftBehind from "../../../library/cluster/LeftBehind.ts"
import { alwaysCurrent, Trust } from "../../../library/cluster/Trust.ts"
import type { Peers } from "../../../library/peers/Peers.ts"
import * as Stalls from "../Stalls.ts"
import * as TrustGate from "../TrustGate.ts"
import * as Claims from "./Claims.ts"
import * as DiskHealth from "./DiskHealth.ts"
import * as Intake from "./Intake.ts"
import * as JobDisk from "./JobDisk.ts"
import * as JobPeers from "./JobPeers.ts"
import * as JobRecord from "./JobRecord.ts"
import { JobServer } from "./JobServer.ts"
import { type Change, JobStore, type JobStoreError, type Service } from "./JobStore.ts"
import type { JobTable } from "./JobTable.ts"
import * as Lookup from "./Lookup.ts"
import * as Mandate from "./Mandate.ts"
import * as Repair from "./Repair.ts"
import * as Replicator from "./Replicator.ts"
import { Roster } from "./Roster.ts"
import * as StoreRules from "./StoreRules.ts"

export interface EmbeddedStore {
  readonly store: Service
  /** Serves the requests of other nodes. */
  readonly handlers: JobPeers.Handlers
  /** Imports job records from another data directory. Returns whether all of them are now stored. */
  readonly adopt: (records: ReadonlyArray<JobRecord.JobRecord>) => Effect.Effect<boolean, JobStoreError>
}

export interface Options {
  readonly disk: JobDisk.JobDisk
  readonly peers: JobPeers.JobPeers
}

/** Builds the operations that inspect and change jobs anywhere in the cluster. */
const makeQueries = (disk: JobDisk.JobDisk, roster: Roster, repair: Repair.Repair, lookup: Lookup.Lookup) => {
  /** Only a job's steward (its first live holder) reports the job. */
  const stewarded = Effect.map(
    repair.groups,
    (groups) => [...groups].filter((group) => roster.stewardOf(JobRecord.holdersOf(group)) === roster.self)
  )
  const JobCounts = () => Effect.map(Effect.flatMap(stewarded, (groups) => disk.run("counts", groups)), StoreRules.sum)
  const JobList: JobPeers.Handlers["JobList"] = Effect.fnUntraced(function*({ filter }) {
    const limited = { ...filter, limit: StoreRules.limitOf(filter) }
    const isWanted = (holders: ReadonlyArray<string>) => filter.held !== !JobRecord.isHeld({ holders })
    const groups = (yield* stewarded).filter((group) => isWanted(JobRecord.holdersOf(group)))
    return (yield* disk.run("list", { filter: limited, groups })).map(JobRecord.toJob)
  })
  const change = (apply: (record: JobRecord.JobRecord) => Effect.Effect<Change | null, JobStoreError>) =>
    Effect.fnUntraced(function*(id: string) {
      const record = yield* lookup.findOrRuleOut(id, false)
      return record === undefined ? Option.none() : Option.fromNullOr(yield* apply(record))
    })
  /** The peers of a broken node report its jobs. */
  const own = <A>(query: Effect.Effect<ReadonlyArray<A>, JobStoreError>) =>
    Effect.suspend(() => roster.condition === "broken" ? Effect.succeed([]) : query)
  const queries: Pick<Service, "cancel" | "counts" | "get" | "isPartial" | "list" | "retry"> = {
    retry: change((record) => lookup.change(record, "retry")),
    cancel: change(lookup.cancel),
    isPartial: lookup.isPartial,
    get: (id) =>
      Effect.map(lookup.findOrRuleOut(id, true), (found) =>
        Option.map(Option.fromUndefinedOr(found), (record) => ({
          ...JobRecord.toJob(record),
          element: record.element === undefined ? undefined : StoreRules.decode(record.element)
        }))),
    list: Effect.fnUntraced(function*(filter) {
      const jobs = [...(yield* lookup.askAll((_) => _.JobList({ filter }))).flat(), ...yield* own(JobList({ filter }))]
      const unique = new Map(jobs.map((job) => [job.id, job]))
      return [...unique.values()].sort(JobRecord.newestFirst).slice(0, StoreRules.limitOf(filter))
    }),
    counts: Effect.fnUntraced(function*(scope) {
      const others = scope === "node" ? [] : yield* lookup.askAll((_) => _.JobCounts({}))
      return StoreRules.sum([...others.flat(), ...yield* own(JobCounts())])
    })
  }
  return { JobCounts, JobList, queries }
}

/** If this fails, `DiskHealth` reports the error and recovers the jobs once the disk works. */
const recover = (disk: JobDisk.JobDisk): Effect.Effect<void> =>
  Effect.ignore(Effect.flatMap(Clock.currentTimeMillis, (now) => disk.run("recover", { now, except: [] })))

const draining = (roster: Roster): Problems.Problem => ({
  check: "jobs",
  message: "the node is waiting for its running jobs to finish before it stops or restarts, and starts no others",
  remedy: "Wait for those jobs; `shoal jobs list --state running` lists them.",
  isWarning: roster.choose([], false).length > 0
})

/** Gives the peers time to vouch for held jobs. */
const firstReviewMs = 5000
const reviewMs = 15_000

/** Looks for jobs that are not going to run without help. Returns the time until the next review, which is short while
 * an operator may be dealing with held jobs. `DiskHealth` reports errors. */
const review = Effect.fnUntraced(function*(disk: JobDisk.JobDisk, onWaiting: (queue: string) => void, delayMs: number) {
  yield* Effect.sleep(delayMs)
  const now = yield* Clock.currentTimeMillis
  for (const queue of yield* disk.run("correct", { now, elapsedMs: delayMs })) onWaiting(queue)
  const held = (yield* disk.run("totals", undefined))
    .reduce((sum, { count, group }) => JobRecord.isHeld({ holders: JobRecord.holdersOf(group) }) ? sum + count : sum, 0)
  yield* held === 0 ? Problems.resolve("jobs/held") : Problems.report("jobs/held", {
    check: "jobs",
    message: `${held} ${held === 1 ? "job is" : "jobs are"} held, because the node was away for so long that other ` +
      "nodes may have finished or cancelled them",
    remedy: "Start any nodes that are still down. Then run `shoal jobs held`, and `shoal jobs discard --all` if the " +
      "cluster kept running in the meantime, or `shoal jobs release --all` if it did not."
  })
  return held === 0 ? reviewMs : 2000
}, Effect.orElseSucceed(() => reviewMs))

const expire = (disk: JobDisk.JobDisk): Service["cleanup"] =>
  Effect.fnUntraced(function*({ failedTimeToLive, timeToLive }) {
    const now = yield* Clock.currentTimeMillis
    const dead = failedTimeToLive === undefined ? -1 : now - Duration.toMillis(failedTimeToLive)
    yield* Effect.repeat(disk.run("expire", { finished: now - Duration.toMillis(timeToLive), dead }), {
      while: Boolean
    })
  }, Effect.mapError(StoreRules.toQueueError))

export const make = Effect.fnUntraced(function*(
  { disk: rawDisk, peers: listed }: Options
): Effect.fn.Return<EmbeddedStore, never, Scope.Scope | Trust> {
  // After a restart, gossip does not list the nodes behind a partition at all.
  const { unheard } = yield* Trust
  const peers = { ...listed, hasAbsent: Effect.map(listed.hasAbsent, (hasFailed) => hasFailed || unheard.size > 0) }
  const roster = new Roster(peers.self)
  const damaged = Latch.makeUnsafe()
  const started = Latch.makeUnsafe()
  const trusted = yield* TrustGate.make(TrustGate.runsJobs)
  const onDamage = (): void => void damaged.openUnsafe()
  const health = yield* DiskHealth.make({ disk: rawDisk, roster, onDamage, isTrusted: () => trusted.isOpen() })
  const { disk } = health
  const ready = Effect.all([started.await, trusted.await, health.usable], { discard: true })
  // If the disk fails, `DiskHealth` announces the queues once it works again.
  const totals = Effect.andThen(started.await, Effect.orElseSucceed(disk.run("totals", undefined), () => []))
  const { announce, queues } = StoreRules.makeAnnouncer(
    Effect.map(
      totals,
      (all) =>
        all.filter((total) => JobRecord.isPending(total) && JobRecord.holdersOf(total.group)[0] === peers.self)
          .map(({ queue }) => queue)
    )
  )
  const onWaiting = (queue: string): void => {
    claims.wake(queue)
    announce(queue)
  }
  const parts = { disk, health, peers, ready, roster, unheard, onWaiting, ...yield* Mandate.make(peers) }
  const replicator = yield* Replicator.make({ ...parts, onDamage })
  const repair = Repair.make({ ...parts, replicator, damaged, stalls: yield* Stalls.make })
  const claims = yield* Claims.make({ ...parts, replicator })
  const lookup = Lookup.make({ ...parts, replicator, repair })
  const { awaitClaim } = claims
  const { enqueue, serveFind } = yield* Intake.make({ ...parts, replicator, repair, lookup, awaitClaim })
  const { JobCounts, JobList, queries } = makeQueries(disk, roster, repair, lookup)
  const cleanup = expire(disk)

  const refresh = Effect.map(peers.nodes, (nodes) => roster.update(nodes) && damaged.openUnsafe())
  yield* refresh
  yield* Background.fork("job roster", Stream.runForEach(peers.changes, () => refresh))
  yield* Background.fork("job recovery", Effect.all([recover(disk), repair.rejoin, started.open]))
  yield* Background.fork("job repair", started.whenOpen(repair.run), { wake: damaged })
  yield* Background.fork(
    "job disk checks",
    health.watch({ greet: replicator.greet, claimed: claims.claimed, onWaiting })
  )
  yield* Background.fork(
    "job review",
    Effect.gen(function*() {
      for (let delayMs = firstReviewMs;;) delayMs = yield* review(disk, onWaiting, delayMs)
    })
  )
  yield* Background.fork(
    "job expiry",
    Effect.forever(Effect.delay(Effect.ignore(cleanup(StoreRules.retention)), StoreRules.expiryInterval))
  )

  const handOver = Effect.gen(function*() {
    roster.leaving = true
    damaged.openUnsafe()
    yield* Stalls.during("jobs/leaving", () => draining(roster))(claims.settled)
    if (roster.others().length === 0) return
    const jobs = yield* repair.evacuate
    if (jobs > 0) {
      yield* LeftBehind.add(`${jobs} jobs could not be handed over`)
      yield* Effect.annotateLogs(
        Effect.logInfo("some jobs could not be handed over and remain in this node's data directory"),
        { jobs }
      )
    }
  }).pipe(
    Effect.catch(({ message }) =>
      Effect.andThen(
        LeftBehind.add(`its jobs could not be handed over: ${message}`),
        Effect.annotateLogs(Effect.logWarning("cannot hand over this node's jobs"), { message })
      )
    )
  )

  const offer = StoreRules.toOffer(enqueue)
  return {
    store: { kind: "embedded", ...queries, enqueue, offer, take: claims.take, cleanup, queues, handOver },
    handlers: {
      JobMerge: replicator.serve,
      JobFind: serveFind,
      JobChange: lookup.serveChange,
      JobList,
      JobCounts,
      JobReplicated: repair.isReplicated,
      JobIsEmbedded: () => Effect.succeed(true)
    },
    adopt: (records) => Effect.map(replicator.merge(records), (results) => !results.includes("full"))
  }
})

/** A store for a simulated cluster node. `table` stands in for the node's disk, and may outlive the layer. */
export const layerSimulated = (
  table: JobTable
): Layer.Layer<JobStore | JobServer, never, ClusterManager | Peers | Trust> =>
  Layer.effectContext(Effect.gen(function*() {
    const peers = yield* JobPeers.make
    const { handlers, store } = yield* make({ disk: JobDisk.makeMemory({ self: peers.self }, table), peers })
    return Context.add(Context.make(JobStore, store), JobServer, {
      handlers: Effect.succeed(handlers),
      isInUse: Effect.succeed(true)
    })
  }))

/** A single-node store that keeps its jobs in memory, for tests. */
export const layerMemory: Layer.Layer<JobStore> = Layer.effect(JobStore)(
  Effect.suspend(() => make({ disk: JobDisk.makeMemory({ self: "local" }), peers: JobPeers.none("local") })).pipe(
    Effect.map(({ store }) => store),
    Effect.provideService(Trust, alwaysCurrent)
  )
)
