/** Keeps the catalog records of all nodes in sync.
 *
 * Changes are pushed immediately (see `Delivery`). Nodes also compare digests and pull any differences (see
 * `SyncRounds`). Records can be merged in any order, so a failed exchange is harmless. Pulling works without a master.
 * Invariants: R4 (an acknowledged write survives a crash of all nodes). */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Metric from "effect/Metric"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as Background from "../../library/actor/Background.ts"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as Reign from "../../library/cluster/election/Reign.ts"
import type { AnnounceOutcome } from "../../library/cluster/handover/HandoverParts.ts"
import type { Unreachable } from "../../library/cluster/PeerClient.ts"
import * as Uplinks from "../../library/cluster/state/Uplinks.ts"
import type { Run } from "../../library/swim/Member.ts"
import type * as Aliases from "./Aliases.ts"
import type { Bundles } from "./Bundles.ts"
import * as CatalogMetrics from "./CatalogMetrics.ts"
import * as CatalogPeers from "./CatalogPeers.ts"
import * as CatalogState from "./CatalogState.ts"
import * as Delivery from "./Delivery.ts"
import { copies } from "./Durability.ts"
import * as MasterCatchUp from "./MasterCatchUp.ts"
import type { RecordStore } from "./RecordStore.ts"
import { intervalMs, jittered, SyncRounds } from "./SyncRounds.ts"

const callTimeout = "1 second"
/** The timeout for pulling one bucket of records. Syncing a whole catalog may take longer. */
const bucketTimeout = "5 seconds"
const arrivalPoll = "1 millis"
const initialSyncRetry = "50 millis"
/** How long a joining node waits for a peer before it reports ready anyway. */
const initialSyncTimeout = "10 seconds"

export interface AntiEntropy {
  /** Pulls missing records from a member. Returns the number of uncommitted changes that the member has prepared. */
  readonly pull: (id: string) => Effect.Effect<number, Unreachable>
  /** Syncs with the outgoing master during a handover. `mark` is that master's catalog digest after its last write. */
  readonly load: (from: Run, mark: string | undefined) => Effect.Effect<void, Unreachable>
  /** Records a member's response to this node's reign announcement. */
  readonly heard: (from: Run, reign: Reign.Reign, heard: AnnounceOutcome) => Effect.Effect<void>
  /** Waits until this node may write in `reign`. */
  readonly ready: (reign: Reign.Reign) => Effect.Effect<void>
  /** Waits until this node has every acknowledged write. Only then can it be sure that a record does not exist. */
  readonly complete: (reign: Reign.Reign) => Effect.Effect<void>
  /** Pushes records to every member. Unreachable members catch up in a later sync round. */
  readonly spread: (records: ReadonlyArray<CatalogState.CatalogRecord>) => Effect.Effect<void>
  /** Commits a change prepared in an earlier reign, unless it was already committed or aborted. */
  readonly promote: (change: CatalogState.CatalogRecord) => Effect.Effect<void>
  /** Schedules a pull from a member that reported a different digest. */
  readonly differs: (id: string) => void
  /** Whether the initial sync has finished. Until then, a function that is missing locally may exist on other nodes. */
  readonly isCompared: () => boolean
  /** Waits for the initial sync. */
  readonly compared: Effect.Effect<void>
  /** Runs the sync, repair and flush loops until interrupted. */
  readonly start: Effect.Effect<void, never, Scope.Scope>
}

interface Services {
  readonly cluster: ClusterManager["Service"]
  readonly peers: CatalogPeers.CatalogPeers["Service"]
  readonly recordStore: RecordStore
  readonly bundles: Bundles
  readonly repair: {
    readonly isNew: boolean
    readonly fill: Effect.Effect<void>
    readonly maintain: Effect.Effect<void>
  }
  /** Whether the node was started with peers to join. */
  readonly joining: boolean
  readonly awaitCopies: (onDelay: (reason: string) => void) => Effect.Effect<void>
  readonly scope: Scope.Scope
}

interface Dependencies extends Services {
  readonly rounds: SyncRounds
}

const pullBucket = Effect.fnUntraced(
  function*({ recordStore, peers, rounds }: Dependencies, id: string, bucket: number) {
    yield* peers.call(
      { id, within: bucketTimeout },
      (client) =>
        client.CatalogRecords({
          buckets: [bucket],
          known: CatalogState.digestsIn(recordStore.state, bucket),
          values: true
        })
          .pipe(
            Stream.runForEachArray((records) =>
              Effect.flatMap(
                Effect.filter(records, (record) => recordStore.learn(record)),
                (news) => {
                  if (news.length > 0) rounds.learned()
                  return Metric.update(CatalogMetrics.pulled, news.length)
                }
              )
            )
          )
    )
  }
)

/** Pulls missing records from a member. Returns the number of uncommitted changes that the member has prepared. */
const pull = Effect.fnUntraced(function*(parts: Dependencies, id: string) {
  const { cluster, recordStore, peers } = parts
  const { prepared, same } = yield* peers.call(
    { id, within: callTimeout },
    (client) => client.CatalogCompare({ whole: CatalogState.digest(recordStore.state) })
  )
  if (same) return prepared
  const theirs = yield* peers.call({ id, within: callTimeout }, (client) => client.CatalogDigest())
  const hasMore = (bucket: number) => {
    const digest = theirs.buckets[bucket]
    return digest !== CatalogState.emptyDigest && digest !== CatalogState.bucketDigest(recordStore.state, bucket)
  }
  // Each pull skips the buckets that are already in sync, so a random order lets concurrent pulls split the work.
  const differing = Array.from({ length: CatalogState.buckets }, (_, bucket) => bucket).filter(hasMore)
  yield* Effect.forEach(
    yield* Random.shuffle(differing),
    (bucket) => Effect.suspend(() => hasMore(bucket) ? pullBucket(parts, id, bucket) : Effect.void),
    { concurrency: 4, discard: true }
  )
  yield* cluster.observeEpoch(recordStore.epoch)
  return prepared
})

/** Whether the current master started this write and will finish it. Two reigns can share an epoch, so the master's
 * ID is compared too. */
const isInFlight = (stamp: Aliases.Stamp, reign: Reign.Reign): boolean =>
  stamp.epoch === reign.epoch && stamp.master === reign.id

const promote = Effect.fnUntraced(function*({ recordStore, peers }: Dependencies, change: CatalogState.CatalogRecord) {
  const stamp = CatalogState.stampOf(change)
  if (stamp === undefined || CatalogState.verdict(recordStore.get(CatalogState.idOf(change)), stamp) !== "unknown") {
    return false
  }
  const { reign } = yield* peers.view
  if (reign !== undefined && isInFlight(stamp, reign)) return false
  yield* Effect.logInfo("committing a change prepared by a previous master").pipe(
    Effect.annotateLogs({ function: change.name, epoch: stamp.epoch, sequence: stamp.sequence, master: stamp.master })
  )
  yield* Metric.update(CatalogMetrics.promoted, 1)
  return yield* recordStore.merge(change)
})

/** Summarizes the local catalog as its digest, followed by the number of pending changes if there are any. */
export const markOf = (recordStore: RecordStore): string =>
  `${CatalogState.digest(recordStore.state)}${recordStore.pending.length === 0 ? "" : ` ${recordStore.pending.length}`}`

/** Pulls a member's records and returns its prepared changes. */
const pullAll = Effect.fnUntraced(function*(parts: Dependencies, id: string) {
  const prepared = yield* pull(parts, id)
  if (prepared === 0) return []
  return yield* parts.peers.call(
    { id, within: callTimeout },
    (client) => Stream.runCollect(client.CatalogPrepared())
  )
})

/** Forwards changes that were prepared under an earlier master to the current master. The current master commits each
 * change unless it was aborted. */
const forwardPrepared = Effect.fnUntraced(function*(parts: Dependencies) {
  const { recordStore, peers } = parts
  const { reign, self } = yield* peers.view
  if (reign === undefined || reign.id === self) return
  for (const change of recordStore.pending) {
    const stamp = CatalogState.stampOf(change)
    if (stamp === undefined || stamp.epoch > reign.epoch || isInFlight(stamp, reign)) continue
    yield* Effect.ignore(
      peers.call({ id: reign.id, within: callTimeout }, (client) => client.CatalogPromote({ change }))
    )
  }
})

/** Fetches the bundles that this node should store, and deletes the bundles that no version needs. */
const collect = Effect.fnUntraced(function*({ bundles, recordStore, repair }: Dependencies) {
  yield* repair.maintain
  const needed = CatalogState.bundles(recordStore.state)
  const prepared = new Set(
    recordStore.pending.flatMap((change) => change.versions.map(({ manifest }) => manifest.bundle))
  )
  yield* bundles.sweep((digest) => needed.has(digest) || prepared.has(digest))
})

/** Opens `isDue` when the records or the members change, and starts a sync round after a change of master or uplink. */
const watch = (
  { cluster, recordStore, rounds }: Dependencies,
  isDue: Latch.Latch
): Effect.Effect<void, never, Scope.Scope> =>
  Effect.andThen(
    recordStore.feed.subscribe(() => isDue.openUnsafe()),
    cluster.views.pipe(
      Stream.tap(() => isDue.open),
      Stream.map((view) => `${view.reign?.epoch} ${Uplinks.own(view, 1).join()}`),
      Stream.changes,
      Stream.runForEach(() => Effect.sync(() => rounds.wake()))
    )
  )

const offer = (parts: Dependencies, change: CatalogState.CatalogRecord) =>
  Effect.flatMap(promote(parts, change), (taken) => {
    const record = parts.recordStore.get(CatalogState.idOf(change))
    return taken && record !== undefined ? Delivery.push(parts, [record]) : Effect.void
  })

/** Pulls from the outgoing master, unless the catalog has its digest `mark` or reaches it meanwhile. */
const pullUntil = Effect.fnUntraced(function*(parts: Dependencies, from: Run, mark: string | undefined) {
  const isHere = () => mark === CatalogState.digest(parts.recordStore.state)
  // The outgoing master has already pushed its last change, which may arrive before the pull finishes.
  const arrives = Effect.gen(function*() {
    while (!isHere()) yield* Effect.sleep(arrivalPoll)
  })
  if (mark === undefined) yield* pull(parts, from.id)
  else if (!isHere()) yield* Effect.raceFirst(arrives, pull(parts, from.id))
})

export const make = (services: Services): AntiEntropy => {
  /** Triggers repair and garbage collection, so they need no timer of their own. */
  const isDue = Latch.makeUnsafe(false)
  const afterRound = Effect.suspend(() => Effect.andThen(isDue.open, forwardPrepared(parts)))
  const rounds: SyncRounds = new SyncRounds({ ...services, pull: (id) => pull(parts, id), afterRound })
  const parts: Dependencies = { ...services, rounds }
  const { cluster, recordStore, peers } = parts
  /** The outgoing master whose final state this node has loaded. */
  let loadedFrom: Run | undefined
  const isHanded = ({ kind, predecessor }: Reign.Reign) =>
    kind === "granted" && predecessor !== undefined && predecessor.bootId === loadedFrom?.bootId
  const offering = Semaphore.makeUnsafe(1)
  const take = (changes: ReadonlyArray<CatalogState.CatalogRecord>) =>
    offering.withPermit(Effect.forEach(changes, (change) => offer(parts, change), { discard: true }))
  const catchUp = MasterCatchUp.make({
    others: Effect.map(peers.view, CatalogPeers.others),
    reign: Effect.map(peers.view, ({ reign }) => reign),
    own: Effect.suspend(() => take(recordStore.pending)),
    isSame: (mark) => mark === CatalogState.digest(recordStore.state),
    pull: (id) => Effect.flatMap(pullAll(parts, id), take),
    copies,
    scope: parts.scope
  })
  // After a handover, this node already has every acknowledged write, so it can catch up in the background.
  const ready = (reign: Reign.Reign) => isHanded(reign) ? Effect.void : catchUp.ready(reign)
  const load = Effect.fnUntraced(function*(from: Run, mark: string | undefined) {
    yield* pullUntil(parts, from, mark)
    if (mark !== undefined) loadedFrom = from
  })
  const pause = jittered(intervalMs)
  let met = false
  /** On startup and whenever the reign changes, the master pulls records from all members. Other members pull from
   * the master on startup, and later rely on sync rounds. After a handover, the master is probably up to date already,
   * so it delays the pull to let queued writes run first. */
  const followReigns = cluster.views.pipe(
    Stream.changesWith((a, b) => Reign.equals(a.reign, b.reign) && a.role === b.role),
    Stream.switchMap((view) => {
      const { reign, role } = view
      if (reign === undefined) return Stream.empty
      const isFirst = !met
      met = true
      if (role === "master") {
        const delay = reign.kind === "granted" ? jittered(intervalMs / 2) : Effect.void
        return Stream.fromEffect(Effect.andThen(delay, catchUp.complete(reign)))
      }
      // A joining node is already pulling, in its initial sync.
      return isFirst && !parts.joining ? Stream.fromEffect(Effect.ignore(pull(parts, reign.id))) : Stream.empty
    }),
    Stream.runDrain
  )
  let compared = !parts.joining
  const hasCompared = Latch.makeUnsafe(compared)
  /** Performs the initial sync, then marks the catalog as ready. */
  const initialSync = Effect.gen(function*() {
    while (!compared) {
      const view = yield* peers.view
      const [first] = CatalogPeers.others(view)
      if (view.reign !== undefined && first !== undefined) {
        if (view.role === "master") yield* catchUp.complete(view.reign)
        // Copy the bulk from the uplink, so that many nodes can join at once. The master then adds what is missing.
        const [uplink = first] = Uplinks.own(view, 1)
        if (uplink !== first && parts.repair.isNew) yield* Effect.ignore(pull(parts, uplink))
        compared = yield* Effect.isSuccess(pull(parts, first))
      }
      if (!compared) yield* Effect.sleep(initialSyncRetry)
    }
    yield* hasCompared.open
    yield* parts.repair.fill
    if (parts.repair.isNew && recordStore.state.visible > 0) {
      yield* parts.awaitCopies((reason) => recordStore.feed.delay(reason))
    }
    recordStore.feed.complete()
  })
  const readyOnTimeout = Effect.gen(function*() {
    yield* Effect.sleep(initialSyncTimeout)
    // If a new node has peers, it does not report ready until it has copied their data. Otherwise, an operator might
    // remove an old node too early.
    while (!compared && parts.repair.isNew && CatalogPeers.others(yield* peers.view).length > 0) yield* pause
    if (compared) return
    yield* Effect.logWarning("no other member responded; serving functions from the local catalog")
    recordStore.feed.complete()
  })
  const collecting = Effect.all([isDue.await, pause, isDue.close, recordStore.flush, collect(parts)], { discard: true })
  return {
    pull: (id) => pull(parts, id),
    ready,
    complete: (reign) => isHanded(reign) ? Effect.void : catchUp.complete(reign),
    load,
    heard: catchUp.heard,
    spread: (records) => Delivery.push(parts, records),
    promote: (change) => offer(parts, change),
    differs: (id) => rounds.differs(id),
    isCompared: () => compared,
    compared: hasCompared.await,
    start: Effect.all([
      Background.fork("first catalog sync", initialSync),
      Background.fork("catalog sync timeout", readyOnTimeout),
      Background.fork("catalog sync", rounds.run),
      Background.fork("catalog triggers", watch(parts, isDue)),
      // Runs separately so that fetching many bundles after a join does not delay sync rounds.
      Background.fork("code repair", Effect.andThen(parts.bundles.examine, Effect.forever(collecting)), {
        wake: isDue
      }),
      Background.fork("catalog catch-up", followReigns),
      Background.fork("catalog flush", recordStore.flushLoop)
    ], { discard: true })
  }
}
