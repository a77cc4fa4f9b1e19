/** Streams the master's heartbeats to witnesses and its routing updates to replicas.
 *
 * A full buffer drops its oldest message, so a slow subscriber misses messages instead of blocking the master.
 * Invariants: R1 (messages from a lower reign are rejected), R5 (replicas match the master's routing table). */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as FiberHandle from "effect/FiberHandle"
import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as PubSub from "effect/PubSub"
import * as Stream from "effect/Stream"
import * as PeerTimeout from "../../actor/PeerTimeout.ts"
import type { MemberId, Run } from "../../swim/Member.ts"
import { Malformed } from "../ClusterError.ts"
import type { Feed } from "../ClusterRpc.ts"
import * as Heartbeats from "../election/Heartbeats.ts"
import type { Reign } from "../election/Reign.ts"
import * as Metrics from "../Metrics.ts"
import type * as PeerCalls from "../PeerCalls.ts"
import type { Answer, Delta, Output } from "../state/ClusterMessage.ts"
import * as Columns from "./Columns.ts"

/** Sent to all subscribers when this node stops being master. */
export interface Resigned {
  readonly _tag: "Resigned"
  readonly reign: Reign
}

export interface Beat {
  readonly _tag: "Beat"
  readonly reign: Reign
  readonly witnesses: ReadonlyArray<MemberId>
}

export interface Changed {
  readonly _tag: "Changed"
  readonly delta: Delta
}

export interface Replication {
  readonly beats: PubSub.PubSub<Beat | Resigned>
  /** Like `beats`, but omits a heartbeat if it is identical to the previous one. Used for subscribers that set
   * `brief`. */
  readonly news: PubSub.PubSub<Beat | Resigned>
  readonly listeners: Heartbeats.Listeners
  readonly feed: PubSub.PubSub<Changed | Resigned>
  /** The most recent heartbeat, for new subscribers. */
  readonly latest: () => Beat | Resigned | undefined
  readonly execute: (output: Streamed) => Effect.Effect<void>
  /** Notifies all subscribers that another node is master. */
  readonly resign: (reign: Reign) => Effect.Effect<void>
}

export type Streamed = Extract<Output, { readonly _tag: "Watch" | "Follow" | "Beat" | "Publish" }>

const beatBuffer = 4
/** How many updates a replica can fall behind before it starts to miss updates. */
const feedBuffer = 256
const retryInterval = "100 millis"
const quickRetry = "1 millis"
const quickRetries = 20
/** After the heartbeat stream ends, this is how long to wait for evidence that the master's process has exited. */
const goneTimeout = "20 millis"
/** The number of entries per snapshot chunk. A chunk of this size blocks the event loop for only a few milliseconds. */
const chunkSize = 800

export const make = Effect.fnUntraced(function*(directory: PeerCalls.Directory, calls: PeerCalls.PeerCalls) {
  const beats = yield* PubSub.sliding<Beat | Resigned>(beatBuffer)
  const news = yield* PubSub.sliding<Beat | Resigned>(beatBuffer)
  const listeners = new Heartbeats.Listeners()
  const feed = yield* PubSub.sliding<Changed | Resigned>(feedBuffer)
  const watching = yield* FiberHandle.make()
  const following = yield* FiberHandle.make()
  let latest: Beat | Resigned | undefined
  const execute = (output: Streamed): Effect.Effect<unknown> => {
    switch (output._tag) {
      case "Beat": {
        const same = latest?._tag === "Beat" && latest.reign === output.reign && latest.witnesses === output.witnesses
        latest = output
        return Effect.andThen(same ? listeners.repeat : PubSub.publish(news, output), PubSub.publish(beats, output))
      }
      case "Publish":
        return PubSub.publish(feed, { _tag: "Changed", delta: output.delta })
      case "Watch":
        return output.target === undefined || output.reign === undefined
          ? stop(watching)
          : FiberHandle.run(watching, watch(directory, calls, output.target, output.reign))
      case "Follow":
        return output.target === undefined || output.reign === undefined
          ? stop(following)
          : FiberHandle.run(following, follow(directory, calls, output.target, output.reign))
    }
  }
  const replication: Replication = {
    beats,
    news,
    listeners,
    feed,
    latest: () => latest,
    execute: (output) => Effect.asVoid(execute(output)),
    resign: (reign) =>
      Effect.suspend(() => {
        const resigned: Resigned = { _tag: "Resigned", reign }
        latest = resigned
        return Effect.all([
          PubSub.publish(beats, resigned),
          PubSub.publish(news, resigned),
          PubSub.publish(feed, resigned)
        ], { discard: true })
      })
  }
  return replication
})

/** Interrupts without waiting, so that a stalled connection cannot block the actor. */
const stop = (handle: FiberHandle.FiberHandle): Effect.Effect<unknown> => FiberHandle.run(handle, Effect.void)

/** Why the heartbeat stream ended. `refused` suggests that the master's process has exited. */
type End = "refused" | "closed" | "silent" | "resigned"

/** Subscribes to the master's heartbeats. After a disconnect, checks whether the master's process has exited and
 * tries to reconnect, rapidly at first and then every 100 ms. */
const watch = Effect.fnUntraced(function*(
  directory: PeerCalls.Directory,
  calls: PeerCalls.PeerCalls,
  target: Run,
  reign: Reign
): Effect.fn.Return<never> {
  let quick = 0
  while (true) {
    const end = yield* listen(directory, calls, target, reign)
    if (end === "refused") yield* directory.refused(target)
    quick = end === "closed" ? quick + 1 : 0
    yield* Effect.sleep(quick > 0 && quick <= quickRetries ? quickRetry : retryInterval)
  }
})

const listen = (
  directory: PeerCalls.Directory,
  calls: PeerCalls.PeerCalls,
  target: Run,
  reign: Reign
): Effect.Effect<End> =>
  Effect.suspend(() => {
    const peer = directory.peerOf(target)
    if (peer === undefined) return Effect.succeed<End>("silent")
    return Effect.scoped(Effect.gen(function*() {
      const client = yield* calls.clientOf(peer)
      const gone = yield* Effect.forkScoped(
        Effect.tap(calls.ended(peer), (gone) => gone ? directory.refused(target) : Effect.void),
        { startImmediately: true }
      )
      let last: Parameters<PeerCalls.Directory["repeated"]>[0] | undefined
      const again = () => last !== undefined && directory.repeated(last)
      yield* calls.listen(peer, again)
      const beats = Stream.runForEach(
        client.ClusterBeat({ reign, brief: true }),
        (beat) => directory.post(last = { _tag: "BeatReceived", from: target, ...beat })
      )
      yield* Effect.catchTag(beats, "RpcClientError", () => Effect.void)
      const seen = yield* PeerTimeout.option(Fiber.join(gone), goneTimeout)
      return Option.getOrElse(seen, () => false) ? "refused" as const : "closed" as const
    })).pipe(
      Effect.catchTags({
        PeerUnavailable: ({ reason }) =>
          Effect.succeed<End>(
            reason === "Refused" || reason === "OtherMember" ? "refused" : reason === "Closed" ? "closed" : "silent"
          ),
        NotMaster: ({ reign: known }) => Effect.as(reportReign(directory, known, target), "resigned" as const),
        Malformed: () => Effect.succeed<End>("silent"),
        Busy: () => Effect.succeed<End>("silent")
      }),
      Effect.catchCause((cause) => closedBy(cause, "heartbeat stream from the master failed"))
    )
  })

const reportReign = (directory: PeerCalls.Directory, reign: Reign | undefined, from: Run): Effect.Effect<void> =>
  reign === undefined ? Effect.void : directory.post({ _tag: "ReignHeard", reign, from })

/** Treats a failed stream as closed. An interruption is normal when the server shuts down, but any other cause is a
 * bug and is logged. */
const closedBy = (cause: Cause.Cause<never>, message: string): Effect.Effect<"closed"> =>
  Cause.hasInterruptsOnly(cause)
    ? Effect.succeed("closed")
    : Effect.as(Effect.logError(message).pipe(Effect.annotateLogs({ cause: Cause.pretty(cause) })), "closed")

/** Follows the master's routing table until the subscription ends. */
const follow = (
  directory: PeerCalls.Directory,
  calls: PeerCalls.PeerCalls,
  target: Run,
  reign: Reign
): Effect.Effect<void> =>
  Effect.suspend(() => {
    const peer = directory.peerOf(target)
    if (peer === undefined) return Effect.void
    return Effect.scoped(
      Effect.flatMap(
        calls.clientOf(peer),
        (client) => Stream.runForEach(client.ClusterSubscribe({ reign }), (item) => receive(directory, target, item))
      )
    ).pipe(
      Effect.catchTags({
        NotMaster: ({ reign: known }) => reportReign(directory, known, target),
        PeerUnavailable: () => Effect.void,
        Malformed: () => Effect.void,
        Busy: () => Effect.void,
        RpcClientError: () => Effect.void
      }),
      Effect.catchCause((cause) => closedBy(cause, "subscription to the master failed"))
    )
  }).pipe(Effect.andThen(directory.post({ _tag: "FollowEnded", target })))

const receive = (directory: PeerCalls.Directory, target: Run, item: Feed): Effect.Effect<void, Malformed> => {
  const entries = Columns.unpack(item.entries)
  if (entries === undefined) return Effect.andThen(countMalformed, new Malformed({ field: "entries" }))
  if (item._tag === "Delta") {
    const { _tag, ...delta } = item
    return directory.post({ _tag: "DeltaReceived", from: target, delta: { ...delta, entries } })
  }
  return directory.post({ ...item, _tag: "SnapshotReceived", from: target, entries })
}

const countMalformed = Metric.update(Metric.withAttributes(Metrics.rejected, { reason: "malformed entries" }), 1)

/** Caches encoded deltas, so that each delta is encoded only once for all subscribers. */
const encodedDeltas = new WeakMap<Delta, Extract<Feed, { readonly _tag: "Delta" }>>()

export const toFeed = (delta: Delta): Extract<Feed, { readonly _tag: "Delta" }> => {
  const known = encodedDeltas.get(delta)
  if (known !== undefined) return known
  const made = { ...delta, _tag: "Delta", entries: Columns.pack(delta.entries) } as const
  encodedDeltas.set(delta, made)
  return made
}

/** Lazily splits a snapshot into chunks. An empty table yields one empty chunk. */
export function* chunks(
  reign: Reign,
  { collected, entries, sequence }: Omit<Extract<Answer, { readonly _tag: "Subscribed" }>, "_tag">
): Generator<Extract<Feed, { readonly _tag: "Snapshot" }>> {
  for (let at = 0; at === 0 || at < entries.length; at += chunkSize) {
    const last = at + chunkSize >= entries.length
    const some = Columns.pack(entries.slice(at, at + chunkSize))
    const chunk = { _tag: "Snapshot", reign, sequence, entries: some, last } as const
    yield last ? { ...chunk, collected } : chunk
  }
}
