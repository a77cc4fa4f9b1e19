/** How the records of all nodes become the same.
 *
 * Job: every two seconds compares digests with a random member, or is compared, and pulls what differs; pulls from everybody when this
 * node becomes master, before its first write; takes prepared changes of earlier reigns to their end; runs the repair
 * of bundles; tells others of a change at once.
 * Boundary: records merge in any order (`CatalogState`), so nothing here needs to succeed at any one time. Pulling is a
 * read: it works between reigns and after a partition. Invariants: R4. */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type { ClusterManager } from "../cluster/ClusterManager.ts"
import type { Heard } from "../cluster/HandoverParts.ts"
import * as Reign from "../cluster/state/Reign.ts"
import type { Run } from "../swim/Member.ts"
import type * as Aliases from "./Aliases.ts"
import type { Bundles } from "./Bundles.ts"
import * as CatalogMetrics from "./CatalogMetrics.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import { maxPushed } from "./CatalogRpc.ts"
import * as CatalogState from "./CatalogState.ts"
import * as MasterCatchUp from "./MasterCatchUp.ts"
import type { RecordStore } from "./RecordStore.ts"

/** Between two comparisons, milliseconds, half of it random. */
const intervalMs = 2000
const callTimeout = "1 second"
/** Records of one bucket; a node with many comes up in several seconds, not in one call. */
const bucketTimeout = "5 seconds"
const arrivalPoll = "1 millis"
/** Between two attempts to compare for the first time. */
const meetEvery = "50 millis"
/** So long a node that found no other keeps back that it is ready. */
const aloneAfter = "10 seconds"
/** Disks that a change must be on before it is acknowledged, if there are as many nodes. */
export const copies = 3
/** Calls at once when all members are asked. */
const breadth = 16

export interface AntiEntropy {
  /** Pulls the records that a member has and this node has not. */
  readonly pull: (id: string) => Effect.Effect<number, CatalogPeers.Unreachable>
  /** Gets all that a master has before it hands over to this node; `mark` is its digest when it was closed. */
  readonly load: (from: Run, mark: string | undefined) => Effect.Effect<void, CatalogPeers.Unreachable>
  /** What a member answered that was told of this node's reign. */
  readonly heard: (from: Run, reign: Reign.Reign, heard: Heard) => Effect.Effect<void>
  /** Completes when this node may add to the catalog in `reign` (`Gathering.ready`). */
  readonly ready: (reign: Reign.Reign) => Effect.Effect<void>
  /** Completes when it knows all that was acknowledged: only then may it say that something is not there. */
  readonly complete: (reign: Reign.Reign) => Effect.Effect<void>
  /** Tells every member; those it does not reach find out by comparing. */
  readonly spread: (records: ReadonlyArray<CatalogState.CatalogRecord>) => Effect.Effect<void>
  /** Merges a prepared change of an earlier reign, unless it failed or is there. */
  readonly promote: (change: CatalogState.CatalogRecord) => Effect.Effect<void>
  /** A member that compared itself with this node has other records. */
  readonly differs: (id: string) => void
  /** Whether this node was compared with its cluster since it started: before, what it does not know may exist. */
  readonly isCompared: () => boolean
  /** Follows the members until it is interrupted. */
  readonly run: Effect.Effect<never>
}

interface Parts {
  readonly cluster: ClusterManager["Service"]
  readonly peers: CatalogPeers.CatalogPeers["Service"]
  readonly ledger: RecordStore
  readonly bundles: Bundles
  /** See `Repair`. */
  readonly repair: {
    readonly isNew: boolean
    readonly fill: Effect.Effect<void>
    readonly maintain: Effect.Effect<void>
  }
  /** It was told of other members, so that there is a cluster to compare itself with. */
  readonly joining: boolean
  readonly scope: Scope.Scope
}

const pullBucket = Effect.fnUntraced(function*({ ledger, peers }: Parts, id: string, bucket: number) {
  yield* peers.call(
    { id, within: bucketTimeout },
    (client) =>
      client.CatalogRecords({ buckets: [bucket], known: CatalogState.digestsIn(ledger.state, bucket), values: true })
        .pipe(
          Stream.runForEachArray((records) =>
            Effect.flatMap(
              Effect.filter(records, (record) => ledger.learn(record)),
              (news) => Metric.update(CatalogMetrics.pulled, news.length)
            )
          )
        )
  )
})

/** How many prepared changes the member has, when its records are here. */
const pull = Effect.fnUntraced(function*(parts: Parts, id: string) {
  const { cluster, ledger, peers } = parts
  const { prepared, same } = yield* peers.call(
    { id, within: callTimeout },
    (client) => client.CatalogCompare({ whole: CatalogState.digest(ledger.state) })
  )
  if (same) return prepared
  const theirs = yield* peers.call({ id, within: callTimeout }, (client) => client.CatalogDigest())
  const hasMore = (bucket: number) => {
    const digest = theirs.buckets[bucket]
    return digest !== CatalogState.emptyDigest && digest !== CatalogState.bucketDigest(ledger.state, bucket)
  }
  // several pulls share the work: each has an order of its own and leaves out what has come meanwhile
  const differing = Array.from({ length: CatalogState.buckets }, (_, bucket) => bucket).filter(hasMore)
  yield* Effect.forEach(
    yield* Random.shuffle(differing),
    (bucket) => Effect.suspend(() => hasMore(bucket) ? pullBucket(parts, id, bucket) : Effect.void),
    { concurrency: 4, discard: true }
  )
  yield* cluster.observeEpoch(ledger.epoch)
  return prepared
})

/** Begun in this reign, whose master sees to its end itself. Another reign may have had the same epoch. */
const isUnderWay = (stamp: Aliases.Stamp, reign: Reign.Reign): boolean =>
  stamp.epoch === reign.epoch && stamp.master === reign.id

const promote = Effect.fnUntraced(function*({ ledger, peers }: Parts, change: CatalogState.CatalogRecord) {
  const stamp = CatalogState.stampOf(change)
  if (stamp === undefined || CatalogState.verdict(ledger.get(CatalogState.idOf(change)), stamp) !== "unknown") {
    return false
  }
  const { reign } = yield* peers.view
  if (reign !== undefined && isUnderWay(stamp, reign)) return false
  yield* Effect.logInfo("committing a change prepared by a previous master").pipe(
    Effect.annotateLogs({ function: change.name, epoch: stamp.epoch, sequence: stamp.sequence, master: stamp.master })
  )
  yield* Metric.update(CatalogMetrics.promoted, 1)
  return yield* ledger.merge(change)
})

/** What this node has, in a few bytes: equal marks, equal records and no change whose end is open. */
export const markOf = (ledger: RecordStore): string =>
  `${CatalogState.digest(ledger.state)}${ledger.pending.length === 0 ? "" : ` ${ledger.pending.length}`}`

/** The records and the prepared changes of one member. */
const pullAll = Effect.fnUntraced(function*(parts: Parts, id: string) {
  const prepared = yield* pull(parts, id)
  if (prepared === 0) return []
  return yield* parts.peers.call(
    { id, within: callTimeout },
    (client) => Stream.runCollect(client.CatalogPrepared())
  )
})

const spread = Effect.fnUntraced(function*(parts: Parts, records: ReadonlyArray<CatalogState.CatalogRecord>) {
  const view = yield* parts.peers.view
  const { reign } = view
  if (reign === undefined) return
  const batchesOf = (some: ReadonlyArray<CatalogState.CatalogRecord>) =>
    Array.from(
      { length: Math.ceil(some.length / maxPushed) },
      (_, i) => some.slice(i * maxPushed, (i + 1) * maxPushed)
    )
  const functions = records.filter(({ kind }) => kind === undefined)
  const tell = (id: string) =>
    Effect.forEach(
      batchesOf(CatalogPeers.hasValues(view, id) ? records : functions),
      (batch) =>
        parts.peers.call({ id, within: callTimeout }, (client) => client.CatalogPush({ reign, records: batch }))
    ).pipe(Effect.ignore)
  // it may live after all
  if (view.lost !== undefined && view.lost !== view.self) yield* Effect.forkIn(tell(view.lost), parts.scope)
  yield* Effect.forEach(CatalogPeers.others(view), tell, { concurrency: breadth, discard: true })
})

/** Prepared changes of reigns that are over go to the master, which sees to their end. */
const settle = Effect.fnUntraced(function*(parts: Parts) {
  const { ledger, peers } = parts
  const { reign, self } = yield* peers.view
  if (reign === undefined || reign.id === self) return
  for (const change of ledger.pending) {
    const stamp = CatalogState.stampOf(change)
    if (stamp === undefined || stamp.epoch > reign.epoch || isUnderWay(stamp, reign)) continue
    yield* Effect.ignore(
      peers.call({ id: reign.id, within: callTimeout }, (client) => client.CatalogPromote({ change }))
    )
  }
})

/** Fetches this node's share of the bundles, and deletes those that no version needs. */
const collect = Effect.fnUntraced(function*({ bundles, ledger, repair }: Parts) {
  yield* repair.maintain
  const needed = CatalogState.bundles(ledger.state)
  const prepared = new Set(
    ledger.pending.flatMap((change) => change.versions.map(({ manifest }) => manifest.bundle))
  )
  yield* bundles.sweep((digest) => needed.has(digest) || prepared.has(digest))
})

/** One comparison after the other. */
const comparing = (parts: Parts) => {
  const { ledger, peers } = parts
  let other: string | undefined
  /** Nothing was missing here the last time: the next comparison is left to a member that compares itself with this node. */
  let isRested = false
  const compare = Effect.gen(function*() {
    const others = CatalogPeers.others(yield* peers.view)
    const [asked, rests] = [other, isRested]
    other = undefined
    isRested = false
    if (others.length > 0 && (asked !== undefined || !rests)) {
      const before = CatalogState.digest(ledger.state)
      const index = yield* Random.nextIntBetween(0, others.length, { halfOpen: true })
      const isCompared = yield* Effect.isSuccess(pull(parts, asked ?? others[index] ?? ""))
      isRested = isCompared && before === CatalogState.digest(ledger.state)
    }
    yield* settle(parts)
  })
  const differs = (id: string): void => {
    other = id
  }
  return { compare, differs }
}

export const make = (parts: Parts): AntiEntropy => {
  const { cluster, ledger, peers } = parts
  /** the closed master of which everything was loaded */
  let loadedFrom: Run | undefined
  const isHanded = ({ kind, predecessor }: Reign.Reign) =>
    kind === "granted" && predecessor !== undefined && predecessor.bootId === loadedFrom?.bootId
  const offer = (change: CatalogState.CatalogRecord) =>
    Effect.flatMap(promote(parts, change), (taken) => {
      const record = ledger.get(CatalogState.idOf(change))
      return taken && record !== undefined ? spread(parts, [record]) : Effect.void
    })
  const offering = Semaphore.makeUnsafe(1)
  const take = (changes: ReadonlyArray<CatalogState.CatalogRecord>) =>
    offering.withPermit(Effect.forEach(changes, offer, { discard: true }))
  const gathering = MasterCatchUp.make({
    others: Effect.map(peers.view, CatalogPeers.others),
    reign: Effect.map(peers.view, ({ reign }) => reign),
    own: Effect.suspend(() => take(ledger.pending)),
    isSame: (mark) => mark === CatalogState.digest(ledger.state),
    pull: (id) => Effect.flatMap(pullAll(parts, id), take),
    copies,
    scope: parts.scope
  })
  const complete = gathering.complete
  // who was granted its reign has all that its predecessor acknowledged; it still asks everybody, meanwhile
  const ready = (reign: Reign.Reign) => isHanded(reign) ? Effect.void : gathering.ready(reign)
  const load = Effect.fnUntraced(function*(from: Run, mark: string | undefined) {
    const isHere = () => mark === CatalogState.digest(ledger.state)
    // the last change of a closed master is on its way already: it may be here before it is pulled
    const arrives = Effect.gen(function*() {
      while (!isHere()) yield* Effect.sleep(arrivalPoll)
    })
    if (mark === undefined) yield* pull(parts, from.id)
    else if (!isHere()) yield* Effect.raceFirst(arrives, pull(parts, from.id))
    if (mark !== undefined) loadedFrom = from
  })
  const { compare, differs } = comparing(parts)
  /** What this node has is looked at when it wakes to compare. */
  const isDue = Latch.makeUnsafe(false)
  const pause = Effect.flatMap(Random.nextIntBetween(intervalMs / 2, intervalMs), Effect.sleep)
  let met = false
  /** At the start and at every new reign: the master asks everybody, the others ask the master. What is only checked
   * (by those that were there before, and after a grant) leaves the first moments to the writes that waited. */
  const following = cluster.views.pipe(
    Stream.changesWith((a, b) => Reign.equals(a.reign, b.reign) && a.role === b.role),
    Stream.switchMap(({ reign, role }) => {
      if (reign === undefined) return Stream.empty
      const isMaster = role === "master"
      const all = isMaster ? complete(reign) : Effect.ignore(pull(parts, reign.id))
      const now = isMaster ? reign.kind !== "granted" : !met
      met = true
      const later = Effect.flatMap(Random.nextIntBetween(intervalMs / 4, intervalMs / 2), Effect.sleep)
      return Stream.fromEffect(now ? all : Effect.andThen(later, all))
    }),
    Stream.runDrain
  )
  let compared = !parts.joining
  /** Compares for the first time, the master after it has gathered what there is. */
  const meet = Effect.gen(function*() {
    while (!compared) {
      const view = yield* peers.view
      const [first] = CatalogPeers.others(view)
      if (view.reign !== undefined && first !== undefined) {
        if (view.role === "master") yield* complete(view.reign)
        compared = yield* Effect.isSuccess(pull(parts, first))
      }
      if (!compared) yield* Effect.sleep(meetEvery)
    }
    yield* parts.repair.fill
    ledger.feed.complete()
  })
  const alone = Effect.gen(function*() {
    yield* Effect.sleep(aloneAfter)
    // A new node that can see its cluster must not pass for a replacement before it has the data.
    while (!compared && parts.repair.isNew && CatalogPeers.others(yield* peers.view).length > 0) yield* pause
    if (compared) return
    yield* Effect.logWarning("no other member responded; serving functions from the local catalog")
    ledger.feed.complete()
  })
  const supervised = <A>(name: string, loop: Effect.Effect<A>): Effect.Effect<never> =>
    loop.pipe(
      Effect.tapCause((cause) =>
        Effect.logError("catalog background task failed", cause).pipe(Effect.annotateLogs({ name }))
      ),
      Effect.ignoreCause,
      Effect.andThen(Effect.sleep(intervalMs)),
      Effect.forever
    )
  const collecting = Effect.all([isDue.await, isDue.close, ledger.flush, collect(parts)], { discard: true })
  return {
    pull: (id) => pull(parts, id),
    ready,
    complete: (reign) => isHanded(reign) ? Effect.void : complete(reign),
    load,
    heard: gathering.heard,
    spread: (records) => spread(parts, records),
    promote: offer,
    differs,
    isCompared: () => compared,
    run: Effect.andThen(
      Effect.all([
        meet,
        alone,
        supervised("compare", Effect.forever(Effect.andThen(pause, Effect.andThen(isDue.open, compare)))),
        // a node that joins gets very many bundles, and compares meanwhile
        supervised("collect", Effect.andThen(parts.bundles.examine, Effect.forever(collecting))),
        supervised("follow", following),
        supervised("flush", ledger.flushing)
      ], {
        concurrency: "unbounded",
        discard: true
      }),
      Effect.never
    )
  }
}
