/** Keeps the last lines of a node for the time after its end: at two other members, and on its own disk.
 *
 * Job: sends what is new within a second and saves it every half minute; both once more when the node leaves. At the start
 * what was saved comes back.
 * Boundary: which lines are kept is up to `LogBook`. A disk or a member that does not take them costs old lines, nothing else.
 * Invariants: M5 (a batch is bounded in lines and characters). */
import * as PeerAddress from "../../cluster/PeerAddress.ts"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { ClusterManager } from "../../cluster/ClusterManager.ts"
import type * as ClusterView from "../../cluster/state/ClusterView.ts"
import * as Rendezvous from "../../cluster/state/Rendezvous.ts"
import * as Store from "../../cluster/Store.ts"
import * as Peers from "../../peers/Peers.ts"
import * as Journal from "./Journal.ts"
import * as Line from "./Line.ts"
import { LogRpc } from "./LogRpc.ts"
import { LogStore } from "./LogStore.ts"

const copies = 2
/** Lines that are written in this time travel together. */
const gathering = "1 second"
/** A disk need not take every line at once that other members have. */
const saveEvery = "30 seconds"
const sendWithin = "2 seconds"
const limits: Line.Limits = { most: Journal.maxLines, size: 512 * 1024 }
/** Of all lines on the disk. */
const savedLimits: Line.Limits = { most: 5000, size: 1024 * 1024 }
const path = "logs/recent"

const Saved = Schema.fromJsonString(Schema.Array(Line.Line))
const encode = Schema.encodeEffect(Schema.fromJsonString(Schema.Unknown))

/** What the last runs have saved; a damaged file is as good as none. */
const load = Effect.fnUntraced(function*(store: Store.Store["Service"]) {
  const file = Option.flatMap(yield* store.read(path), Store.unseal)
  if (Option.isNone(file)) return []
  const lines = Schema.decodeOption(Saved)(new TextDecoder().decode(file.value))
  return Option.getOrElse(lines, (): ReadonlyArray<Line.Line> => [])
}, Effect.orElseSucceed((): ReadonlyArray<Line.Line> => []))

export interface LogReplicator {
  /** Sends and saves again and again. */
  readonly run: Effect.Effect<never>
  /** Does both now. */
  readonly flush: Effect.Effect<void>
}

export const make = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const book = yield* LogStore
  const store = yield* Store.Store
  const clients = yield* Peers.clientsOf(LogRpc)
  const former = yield* load(store)
  for (const lines of Map.groupBy(former, ({ node, run }) => `${node}/${run}`).values()) book.keep(lines)
  /** How far each process has the lines; Infinity for one that keeps none. */
  const sent = new Map<string, number>()
  let saved = 0
  /** Up to here all members that should keep them have the lines. */
  let kept = 0

  const send = Effect.fnUntraced(function*({ bootId, id, meta }: ClusterView.MemberView) {
    const key = `${id}/${bootId}`
    const { lines, next } = book.since(sent.get(key) ?? 0, limits)
    const peer = PeerAddress.peerOf({ id, bootId, meta })
    if (lines.length === 0 || peer === undefined) return
    const client = yield* clients(peer)
    yield* Effect.catchDefect(client.LogKeep({ lines }), () => Effect.sync(() => sent.set(key, Infinity)))
    sent.set(key, Math.max(next, sent.get(key) ?? 0))
  }, (sending) => Effect.ignoreCause(Effect.timeoutOption(Effect.scoped(sending), sendWithin)))

  const sendAll = Effect.fnUntraced(function*({ members, self }: ClusterView.ClusterView) {
    const runs = new Set(members.map(({ bootId, id }) => `${id}/${bootId}`))
    for (const key of sent.keys()) if (!runs.has(key)) sent.delete(key)
    const takes = ({ bootId, id, meta, status }: ClusterView.MemberView) =>
      status === "alive" && id !== self && meta !== undefined && sent.get(`${id}/${bootId}`) !== Infinity
    const keepers = Rendezvous.order(self, members.filter(takes), copies)
    yield* Effect.forEach(keepers, send, { concurrency: copies, discard: true })
    const cursors = keepers.map(({ bootId, id }) => sent.get(`${id}/${bootId}`) ?? 0)
    kept = Math.min(...cursors.map((cursor) => cursor === Infinity ? 0 : cursor))
  })

  /** What others have left here is saved at the end only: it is a lot, and they may come back. */
  const save = Effect.fnUntraced(function*(others: ReadonlyArray<Line.Line>) {
    const { lines, next } = book.since(0, limits)
    if (next === saved) return
    const all = Line.newest([...others, ...lines].sort(Line.byTime), savedLimits)
    yield* store.replace(path, Store.seal(new TextEncoder().encode(yield* encode(all))))
    saved = next
  }, (saving) => Effect.ignore(saving))

  /** When the members change, others may have to keep the lines. */
  const sending = Effect.gen(function*() {
    const view = yield* cluster.view
    yield* sendAll(view)
    const changed = Stream.runHead(Stream.filter(cluster.views, (now) => now !== view))
    yield* Effect.raceFirst(book.grown(kept), changed)
    yield* Effect.sleep(gathering)
  })
  const keeper: LogReplicator = {
    run: Effect.raceFirst(
      Effect.forever(sending),
      Effect.forever(Effect.andThen(Effect.sleep(saveEvery), save(former)))
    ),
    flush: Effect.andThen(Effect.flatMap(cluster.view, sendAll), Effect.suspend(() => save(book.copies())))
  }
  return keeper
})
