/** Copies recent log lines to two peers every second and to disk every 30 seconds, so that they outlive the process.
 *
 * Both kinds of copy are best effort. Any remaining lines are flushed at shutdown. Invariants: M5 (bounded batches). */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { ClusterManager } from "../../../library/cluster/ClusterManager.ts"
import * as PeerClient from "../../../library/cluster/PeerClient.ts"
import type * as ClusterView from "../../../library/cluster/state/ClusterView.ts"
import * as Rendezvous from "../../../library/cluster/state/Rendezvous.ts"
import * as Store from "../../../library/cluster/Store.ts"
import { isActive } from "../../../library/swim/Member.ts"
import * as Journal from "./Journal.ts"
import * as Line from "./Line.ts"
import { LogRpc } from "./LogRpc.ts"
import { LogStore } from "./LogStore.ts"

const copies = 2
const batchInterval = "1 second"
/** A large cluster spreads the copies of shared lines over time, so that they add little to the load of a failover. */
const unspreadMembers = 16
const spreadMsPerMember = 300
const maxSpreadMs = 30_000
/** Saves can be infrequent, because peers already hold the latest lines. */
const saveEvery = "30 seconds"
const sendTimeout = "2 seconds"
const limits: Line.Limits = { most: Journal.maxLines, size: 512 * 1024 }
const savedLimits: Line.Limits = { most: 5000, size: 1024 * 1024 }
const path = "logs/recent"

/** Whether a line reports a change of master or members. Every node logs these, so a crash cannot lose the event. */
const isShared = ({ fields = {}, level }: Line.Line): boolean =>
  level !== "error" && ("master" in fields || "incarnation" in fields)

const Saved = Schema.fromJsonString(Schema.Array(Line.Line))
const encode = Schema.encodeEffect(Schema.fromJsonString(Schema.Unknown))

/** Loads the lines saved by earlier processes, ignoring a corrupt file. */
const load = Effect.fnUntraced(function*(store: Store.Store["Service"]) {
  const file = Option.flatMap(yield* store.read(path), Store.unseal)
  if (Option.isNone(file)) return []
  const lines = Schema.decodeOption(Saved)(new TextDecoder().decode(file.value))
  return Option.getOrElse(lines, (): ReadonlyArray<Line.Line> => [])
}, Effect.orElseSucceed((): ReadonlyArray<Line.Line> => []))

export interface LogReplicator {
  /** Periodically copies new lines to peers and to disk, until interrupted. */
  readonly run: Effect.Effect<never>
  /** Copies new lines to peers and to disk immediately. */
  readonly flush: Effect.Effect<void>
}

export const make = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const logStore = yield* LogStore
  const store = yield* Store.Store
  const { call } = yield* PeerClient.make(LogRpc)
  const former = yield* load(store)
  for (const lines of Map.groupBy(former, ({ node, run }) => `${node}/${run}`).values()) logStore.keep(lines)
  /** Each peer's cursor, or Infinity if the peer does not support log replication. */
  const sent = new Map<string, number>()
  let saved = 0
  /** The cursor that all replicas have reached. */
  let kept = 0

  const send = Effect.fnUntraced(function*(member: ClusterView.MemberView) {
    const key = `${member.id}/${member.bootId}`
    const { lines, next } = logStore.since(sent.get(key) ?? 0, limits)
    if (lines.length === 0) return
    const result = yield* Effect.result(call({ member, within: sendTimeout }, (client) => client.LogKeep({ lines })))
    if (result._tag === "Success") sent.set(key, Math.max(next, sent.get(key) ?? 0))
    else if (result.failure.reason === "Defect") sent.set(key, Infinity)
  })

  const sendAll = Effect.fnUntraced(function*({ members, self }: ClusterView.ClusterView) {
    const runs = new Set(members.map(({ bootId, id }) => `${id}/${bootId}`))
    for (const key of sent.keys()) if (!runs.has(key)) sent.delete(key)
    const takes = ({ bootId, id, meta, status }: ClusterView.MemberView) =>
      isActive(status) && id !== self && meta !== undefined && sent.get(`${id}/${bootId}`) !== Infinity
    const replicas = Rendezvous.order(self, members.filter(takes), copies)
    yield* Effect.forEach(replicas, send, { concurrency: copies, discard: true })
    const cursors = replicas.map(({ bootId, id }) => sent.get(`${id}/${bootId}`) ?? 0)
    kept = Math.min(...cursors.map((cursor) => cursor === Infinity ? 0 : cursor))
  })

  /** Saves this process's lines along with `others`. Lines from other nodes are included only at shutdown, because
   * there are too many to save regularly. */
  const save = Effect.fnUntraced(function*(others: ReadonlyArray<Line.Line>) {
    const { lines, next } = logStore.since(0, limits)
    if (next === saved) return
    const all = Line.newest([...others, ...lines].sort(Line.byTime), savedLimits)
    yield* store.replace(path, Store.seal(new TextEncoder().encode(yield* encode(all))))
    saved = next
  }, (saving) => Effect.ignore(saving))

  /** Waits until the peers lack a line that only this node has. */
  const untilUrgent = Effect.gen(function*() {
    for (let cursor = kept;;) {
      yield* logStore.grown(cursor)
      const { lines, next } = logStore.since(cursor, limits)
      if (!lines.every(isShared)) return
      cursor = next
    }
  })

  /** Sends pending lines, then waits for more lines or for a membership change. After a membership change, the lines
   * may need to be sent to different peers. */
  const sending = Effect.gen(function*() {
    const view = yield* cluster.view
    yield* sendAll(view)
    const changed = Stream.runHead(Stream.filter(cluster.views, (now) => now !== view))
    yield* Effect.raceFirst(logStore.grown(kept), changed)
    const spreadMs = Math.min(maxSpreadMs, spreadMsPerMember * (view.members.length - unspreadMembers))
    if (spreadMs > 0) yield* Effect.timeoutOption(untilUrgent, yield* Random.nextIntBetween(0, spreadMs))
    yield* Effect.sleep(batchInterval)
  })
  const replicator: LogReplicator = {
    run: Effect.raceFirst(
      Effect.forever(sending),
      Effect.forever(Effect.andThen(Effect.sleep(saveEvery), save(former)))
    ),
    flush: Effect.andThen(Effect.flatMap(cluster.view, sendAll), Effect.suspend(() => save(logStore.copies())))
  }
  return replicator
})
