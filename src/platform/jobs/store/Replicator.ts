/** Sends job records to their holders in batches, and merges the records that other nodes send.
 *
 * When a request fails, the `Roster` starts a new session for that peer. `Repair` notices the new session and resends
 * any records that the peer may have missed. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as Semaphore from "effect/Semaphore"
import * as Batcher from "../../../library/actor/Batcher.ts"
import { monotonicMillis } from "../../../library/actor/MonotonicClock.ts"
import { hasExited, Unreachable } from "../../../library/cluster/Unreachable.ts"
import type { DiskHealth } from "./DiskHealth.ts"
import type { JobDisk } from "./JobDisk.ts"
import type { Handlers, JobPeers } from "./JobPeers.ts"
import * as JobRecord from "./JobRecord.ts"
import type { JobStoreError } from "./JobStore.ts"
import type { Merged } from "./Ledger.ts"
import type { Node, Roster } from "./Roster.ts"

type Record = JobRecord.JobRecord

export interface Options {
  readonly disk: JobDisk
  readonly peers: JobPeers
  readonly roster: Roster
  /** Called when this node may have a new job to run in a queue. */
  readonly onWaiting: (queue: string) => void
  /** Called when some jobs may need new holders or copies. */
  readonly onDamage: () => void
  readonly health: DiskHealth
}

/** `stored`: the peer has this version and is not leaving. `superseded`: the peer has a newer version, which this node
 * has now merged. */
export type Delivery = "stored" | "superseded" | "failed"

export interface Replicator {
  readonly self: Node
  /** Calls a peer with a timeout, and records a failure in the roster. */
  readonly call: JobPeers["call"]
  /** Sends a record to each node in `nodes`, skipping this node. If a holder lacks the job's element, the element is
   * sent too. `deliveries` is filled as the responses arrive. */
  readonly send: (
    record: Record,
    nodes: ReadonlyArray<string>,
    deliveries?: Array<Delivery>
  ) => Effect.Effect<Array<Delivery>>
  /** Like `send`, but does not wait. */
  readonly post: (record: Record, nodes: ReadonlyArray<string>) => void
  /** Exchanges `Roster.Status` with a peer. Returns whether the peer responded. */
  readonly greet: (id: string) => Effect.Effect<boolean>
  /** Merges records into the local disk. */
  readonly merge: (records: ReadonlyArray<Record>) => Effect.Effect<Array<Merged>, JobStoreError>
  readonly serve: Handlers["JobMerge"]
}

const requestTimeout = "5 seconds"

/** Estimates a record's size. The fixed overhead is deliberately high, to limit a batch to about 500 records. */
export const sizeOf = ({ element }: Record): number => 4096 + (element?.length ?? 0)

export const make = Effect.fnUntraced(function*({ disk, health, onDamage, onWaiting, peers, roster }: Options) {
  const clock = yield* Clock.Clock
  const fork = yield* FiberSet.makeRuntime()
  const { self } = roster
  const outboxes = new Map<string, Batcher.Batcher<Record, Merged | "leaving", Unreachable>>()
  /** Limits how many elements are loaded into memory at once to be sent to peers. */
  const elementReads = Semaphore.makeUnsafe(64)
  const from = { id: self, bootId: peers.bootId }
  const nodeOf = (id: string) => ({ id, bootId: roster.bootOf(id) ?? 0 })

  const call: JobPeers["call"] = (id, use) =>
    Effect.suspend(() => {
      const node = nodeOf(id)
      return peers.call(id, use).pipe(
        Effect.timeoutOrElse({
          duration: requestTimeout,
          orElse: () => new Unreachable({ id, reason: "Timeout", detail: "the request timed out" })
        }),
        Effect.tapError((error) =>
          Effect.sync(() => {
            roster.failed(node, hasExited(error) ? "gone" : "silent", clock.currentTimeMillisUnsafe())
            onDamage()
          })
        )
      )
    })

  const exchange = Effect.fnUntraced(function*(id: string, records: ReadonlyArray<Record>) {
    const node = nodeOf(id)
    const live = [...new Set(records.flatMap(({ holders }) => holders))]
      .filter((holder) => holder !== self && roster.isLive(holder)).map(nodeOf)
    const began = monotonicMillis(clock)
    const { results, ...status } = yield* call(id, (_) => _.JobMerge({ from, live, ...roster.status, records }))
    roster.measured(id, monotonicMillis(clock) - began)
    const now = clock.currentTimeMillisUnsafe()
    const hasChanged = roster.heard(node, status, now)
    const isFull = results.includes("full") && status.condition !== "broken"
    if (isFull) roster.failed(node, "full", now)
    if (hasChanged || isFull) onDamage()
    // A leaving node's copy does not count. If it is a job's steward, it still needs the element, because no other
    // node may pass the job on.
    return results.map((result, i) => {
      const needsElement = result === "missing" && roster.stewardOf(records[i]?.holders ?? []) === id
      return status.leaving && typeof result === "string" && !needsElement ? "leaving" as const : result
    })
  })

  const outboxOf = (id: string) => {
    for (const other of outboxes.has(id) ? [] : outboxes.keys()) if (!roster.isLive(other)) outboxes.delete(other)
    const outbox = outboxes.get(id) ?? Batcher.make({
      run: (records: ReadonlyArray<Record>) => exchange(id, records),
      sizeOf,
      overflow: () => {
        roster.failed(nodeOf(id), "silent", clock.currentTimeMillisUnsafe())
        onDamage()
        return new Unreachable({ id, reason: "Timeout", detail: "too many requests are waiting" })
      },
      fork
    })
    outboxes.set(id, outbox)
    return outbox
  }

  const merge = Effect.fnUntraced(function*(records: ReadonlyArray<Record>) {
    const merged = yield* disk.run("merge", { now: clock.currentTimeMillisUnsafe(), records })
    const results = merged.map((result) => result === "added" ? "stored" : result)
    const refused = records.filter((_, i) => results[i] === "full")
    if (refused.length > 0) yield* health.refused(refused.some(({ holders }) => roster.stewardOf(holders) === self))
    const stored = records.filter((_, i) => results[i] === "stored")
    for (const record of stored) if (record.holders[0] === self && JobRecord.isPending(record)) onWaiting(record.queue)
    for (const record of records.filter((_, i) => merged[i] === "added")) {
      // If this node is the steward but did not have the job, it may have lost its disk. Forward the job to the other
      // holders, because they may be missing it too.
      if (roster.stewardOf(record.holders) === self) {
        post(JobRecord.withoutElement(record), record.holders)
      }
    }
    const groups = new Map(stored.map((record) => [JobRecord.groupOf(record), record.holders]))
    if ([...groups.values()].some((holders) => roster.plan(holders)._tag !== "Sync")) onDamage()
    return results
  })

  /** Handles a peer's response to a record, by merging the peer's newer version or sending a missing element. */
  const follow = Effect.fnUntraced(function*(id: string, record: Record, result: Merged | "leaving") {
    if (typeof result !== "string") {
      yield* merge([result])
      // Send the newer version to the nodes that are no longer holders. Otherwise, they would keep their outdated
      // copies.
      post(JobRecord.withoutElement(result), record.holders.filter((one) => !result.holders.includes(one)))
      return "superseded"
    }
    if (result !== "missing" || !record.holders.includes(id)) return result === "stored" ? result : "failed"
    const whole = yield* elementReads.withPermit(
      Effect.flatMap(
        disk.run("find", { id: record.id, withElement: true }),
        (found) => found === undefined ? Effect.succeed("missing" as const) : outboxOf(id).submit(found)
      )
    )
    return whole === "stored" ? whole : "failed"
  }, Effect.orElseSucceed(() => "failed" as const))

  const deliver = (record: Record, id: string, done: (delivery: Delivery) => void): void => {
    if (!roster.isLive(id)) return done("failed")
    outboxOf(id).post(record, (exit) => {
      if (Exit.isFailure(exit)) done("failed")
      else if (exit.value === "stored") done("stored")
      else fork(Effect.map(follow(id, record, exit.value), done))
    })
  }

  const post: Replicator["post"] = (record, nodes) => {
    for (const id of nodes) if (id !== self) deliver(record, id, () => {})
  }

  const replicator: Replicator = {
    self: from,
    call,
    post,
    merge,
    send: (record, nodes, deliveries = []) =>
      Effect.callback((resume) => {
        const others = nodes.filter((id) => id !== self)
        if (others.length === 0) resume(Effect.succeed(deliveries))
        for (const id of others) {
          deliver(record, id, (one) => deliveries.push(one) === others.length && resume(Effect.succeed(deliveries)))
        }
      }),
    greet: (id) => Effect.isSuccess(exchange(id, [])),
    serve: Effect.fnUntraced(function*({ from, live, records, ...status }) {
      const now = clock.currentTimeMillisUnsafe()
      if (roster.expect([from, ...live], now)) onDamage()
      if (roster.heard(from, status, now)) onDamage()
      const results = records.length === 0 ?
        [] :
        yield* Effect.catch(merge(records), (error) =>
          roster.condition === "broken"
            ? Effect.succeed(records.map(() => "full" as const))
            : Effect.fail(error))
      return { results, ...roster.status }
    })
  }
  return replicator
})
