/** The stream of membership changes: a snapshot, then every change, each reader at its own pace.
 *
 * Job: one bounded buffer per reader. A reader that falls behind loses deltas, never state: after what it still has it
 * gets a new snapshot that holds everything.
 * Boundary: snapshot and publication both happen on the actor's fiber or between its steps, so that a snapshot is never
 * older than the deltas before it and no delta falls between. Invariants: M5. */
import * as Arr from "effect/Array"
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { copy, type Member } from "../swim/Member.ts"

/** A keyed value that gossip carries; a higher value (compared as bytes) replaces a lower one. */
export interface Item {
  readonly key: string
  readonly value: Uint8Array
}

/** Everything known at one moment. A reader receives one first, and another whenever it may have missed something: it fell behind, a
 * broadcast was lost for good, or peers had declared this member dead. State built from messages should be reloaded then. */
export interface Snapshot {
  readonly _tag: "Snapshot"
  readonly members: ReadonlyArray<Member>
  readonly items: ReadonlyArray<Item>
}

/** One change. `Joined`: new, or back after a failure or a leave. `Updated`: another address or other metadata. `Suspected`:
 * a peer could not reach the member. `Refuted`: the suspicion was wrong. `Failed`: declared dead. `Left`: it left by itself.
 * `Forgotten`: no longer listed, by default a day after it failed or left. `Replaced`: a new run (`bootId`) of the same name.
 * `ItemChanged`: a keyed value is higher than before. */
export type Delta =
  | {
    readonly _tag: "Joined" | "Updated" | "Suspected" | "Refuted" | "Failed" | "Left" | "Forgotten"
    readonly member: Member
  }
  | { readonly _tag: "Replaced"; readonly member: Member; readonly previous: Member }
  | { readonly _tag: "ItemChanged"; readonly key: string; readonly value: Uint8Array }

/** What `Membership.changes` emits: a snapshot first, then deltas. */
export type Change = Snapshot | Delta

/** Each reader may write into what it gets. */
const own = (delta: Delta): Delta => {
  switch (delta._tag) {
    case "ItemChanged":
      return { ...delta, value: delta.value.slice() }
    case "Replaced":
      return { ...delta, member: copy(delta.member), previous: copy(delta.previous) }
    default:
      return { ...delta, member: copy(delta.member) }
  }
}

/** Stands for a snapshot in a queue. The snapshot is taken when it is read, so a stalled reader holds no member lists. */
const gap = "gap"

interface Reader {
  readonly queue: Queue.Queue<Change | typeof gap, Cause.Done>
  /** deltas were lost, or nothing was read yet: a snapshot is owed */
  owed: boolean
}

export class Changes {
  private readonly readers = new Set<Reader>()
  private readonly snapshot: () => Snapshot
  private readonly capacity: number
  private final: Cause.Cause<Cause.Done> | undefined = undefined
  /** snapshots sent because a reader was too slow */
  resyncs = 0

  constructor(options: { readonly capacity: number; readonly snapshot: () => Snapshot }) {
    this.capacity = options.capacity
    this.snapshot = options.snapshot
  }

  /** Hands `delta` to every reader; the slow ones are resynchronised later. */
  publish(delta: Delta): void {
    for (const reader of this.readers) {
      if (reader.owed) continue // its snapshot will hold this
      if (!Queue.offerUnsafe(reader.queue, own(delta))) reader.owed = true
    }
  }

  /** Sends every reader a snapshot, after the deltas that it has not read yet. */
  reportGap(): void {
    for (const reader of this.readers) {
      if (!reader.owed && !Queue.offerUnsafe(reader.queue, gap)) reader.owed = true
    }
  }

  /** Replaces gap markers with one snapshot, which must follow every delta queued so far. */
  private resolve({ queue }: Reader, taken: ReadonlyArray<Change | typeof gap>): Arr.NonEmptyReadonlyArray<Change> {
    const changes = taken.filter((change) => change !== gap)
    if (changes.length === taken.length && Arr.isArrayNonEmpty(changes)) return changes
    for (let next = Queue.takeUnsafe(queue); next?._tag === "Success"; next = Queue.takeUnsafe(queue)) {
      if (next.value !== gap) changes.push(next.value)
    }
    return Arr.append(changes, this.snapshot())
  }

  /** Ends all streams, with `cause` when something broke; later readers end at once. */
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
