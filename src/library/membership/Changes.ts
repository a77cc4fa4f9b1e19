/** Streams membership changes as a snapshot followed by deltas.
 *
 * Each reader has a bounded buffer, and receives a fresh snapshot if that buffer overflows. Snapshots are taken
 * between the actor's steps, so each snapshot includes all earlier changes and is followed by all later ones.
 * Invariants: M5 (queues and tables are bounded). */
import * as Arr from "effect/Array"
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { copy, type Member } from "../swim/Member.ts"

/** A gossiped key-value pair. Conflicting values are compared byte by byte, and the highest value wins. */
export interface Item {
  readonly key: string
  readonly value: Uint8Array
}

/** The full membership state. Every reader receives a snapshot first. Another snapshot follows if the reader falls
 * behind, a broadcast may have been missed, or peers declare this member dead. A snapshot means that you may have missed
 * messages, so reload any state that you derive from them. */
export interface Snapshot {
  readonly _tag: "Snapshot"
  readonly members: ReadonlyArray<Member>
  readonly items: ReadonlyArray<Item>
}

/** A single membership change. `Joined`: a member joined or rejoined. `Updated`: its address or metadata changed.
 * `Suspected`: a peer could not reach it. `Refuted`: it proved to be alive. `Failed`: it was declared dead. `Left`:
 * it left gracefully. `Forgotten`: it was removed from the list, by default a day after it failed or left.
 * `Replaced`: it restarted with a new `bootId`. `ItemChanged`: an item has a new value. */
export type Delta =
  | {
    readonly _tag: "Joined" | "Updated" | "Suspected" | "Refuted" | "Failed" | "Left" | "Forgotten"
    readonly member: Member
  }
  | { readonly _tag: "Replaced"; readonly member: Member; readonly previous: Member }
  | { readonly _tag: "ItemChanged"; readonly key: string; readonly value: Uint8Array }

/** An element of `Membership.changes`, which emits a snapshot first, then deltas. */
export type Change = Snapshot | Delta

/** Copies a delta, so that a reader can safely mutate it. */
const copyDelta = (delta: Delta): Delta => {
  switch (delta._tag) {
    case "ItemChanged":
      return { ...delta, value: delta.value.slice() }
    case "Replaced":
      return { ...delta, member: copy(delta.member), previous: copy(delta.previous) }
    default:
      return { ...delta, member: copy(delta.member) }
  }
}

/** A placeholder for a snapshot in a reader's queue. The snapshot is taken only when the marker is read, so that member
 * lists do not pile up behind a stalled reader. */
const gap = "gap"

interface Reader {
  readonly queue: Queue.Queue<Change | typeof gap, Cause.Done>
  /** True if the reader needs a snapshot, because it is new or its buffer overflowed. */
  owed: boolean
}

export class Changes {
  private readonly readers = new Set<Reader>()
  private readonly snapshot: () => Snapshot
  private readonly capacity: number
  private final: Cause.Cause<Cause.Done> | undefined = undefined
  /** The number of snapshots sent to readers that fell behind. */
  resyncs = 0

  constructor(options: { readonly capacity: number; readonly snapshot: () => Snapshot }) {
    this.capacity = options.capacity
    this.snapshot = options.snapshot
  }

  /** Sends `delta` to every reader. Readers with a full buffer get a snapshot later. */
  publish(delta: Delta): void {
    for (const reader of this.readers) {
      if (reader.owed) continue // the pending snapshot will include this change
      if (!Queue.offerUnsafe(reader.queue, copyDelta(delta))) reader.owed = true
    }
  }

  /** Queues a snapshot for every reader, behind any unread deltas. */
  reportGap(): void {
    for (const reader of this.readers) {
      if (!reader.owed && !Queue.offerUnsafe(reader.queue, gap)) reader.owed = true
    }
  }

  /** Replaces gap markers with a single snapshot. The snapshot shows the current state, so it must come after every
   * delta that has been queued so far. */
  private resolve({ queue }: Reader, taken: ReadonlyArray<Change | typeof gap>): Arr.NonEmptyReadonlyArray<Change> {
    const changes = taken.filter((change) => change !== gap)
    if (changes.length === taken.length && Arr.isArrayNonEmpty(changes)) return changes
    for (let next = Queue.takeUnsafe(queue); next?._tag === "Success"; next = Queue.takeUnsafe(queue)) {
      if (next.value !== gap) changes.push(next.value)
    }
    return Arr.append(changes, this.snapshot())
  }

  /** Ends all current and future streams with `cause`. */
  end(cause: Cause.Cause<Cause.Done>): void {
    if (this.final !== undefined) return
    this.final = cause
    for (const reader of this.readers) Queue.failCauseUnsafe(reader.queue, cause)
  }

  readonly stream: Stream.Stream<Change> = Stream.unwrap(
    Effect.gen({ self: this }, function*() {
      const queue = yield* Queue.dropping<Change | typeof gap, Cause.Done>(this.capacity)
      const reader: Reader = { queue, owed: true }
      if (this.final !== undefined) Queue.failCauseUnsafe(queue, this.final)
      yield* Effect.acquireRelease(
        Effect.sync(() => this.readers.add(reader)),
        () => Effect.sync(() => this.readers.delete(reader))
      )
      let first = true
      const pull = Effect.suspend((): Effect.Effect<Arr.NonEmptyReadonlyArray<Change>, Cause.Done> => {
        if (!reader.owed || Queue.sizeUnsafe(queue) > 0) {
          return Effect.map(Queue.takeAll(queue), (taken) => this.resolve(reader, taken))
        }
        reader.owed = false
        if (!first) this.resyncs++
        first = false
        return Effect.succeed([this.snapshot()])
      })
      return Stream.fromPull(Effect.succeed(pull))
    })
  )
}
