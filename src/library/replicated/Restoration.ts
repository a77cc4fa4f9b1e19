/** Takes in the writes that a failed master acknowledged but never copied, from the members that made them. A new
 * master accepts no other write until the members that it reached have restored theirs. Invariants: S7 (a surviving
 * member's writes outlast the master). */
import * as Effect from "effect/Effect"
import * as Version from "../cluster/state/Version.ts"
import type { Write } from "../cluster/StateRpc.ts"
import type { Run } from "../swim/Member.ts"
import * as Entries from "./Entries.ts"
import type { Holder } from "./Holder.ts"
import * as Inquiry from "./Inquiry.ts"
import * as Merge from "./Merge.ts"
import type { OwnWrites } from "./OwnWrites.ts"
import type { Reply } from "./Survey.ts"
import type { Writer } from "./Writer.ts"

/** How long a master waits for members that make no progress, in milliseconds. Their writes may then conflict. */
const patience = 2000
const pollInterval = "10 millis"

/** A member that has writes to restore. */
interface Sender {
  readonly member: Run
  readonly count: number
}

export class Restoration {
  private senders: ReadonlyArray<Sender> = []
  private readonly holder: Holder
  private readonly writer: Writer
  private readonly own: OwnWrites

  constructor(holder: Holder, writer: Writer, own: OwnWrites) {
    this.holder = holder
    this.writer = writer
    this.own = own
  }

  get isPending(): boolean {
    return this.senders.length > 0
  }

  /** Notes which members have writes to restore, including this one. A member that has fallen silent keeps its count. */
  expect(replies: ReadonlyArray<Reply>): void {
    const { actor, reign, table } = this.holder
    const known = new Map(this.senders.map(({ count, member }) => [member.bootId, count]))
    const countOf = (reply: Reply) =>
      reply._tag === "Answer" ? reply.unrestored : reply._tag === "Silent" ? known.get(reply.member.bootId) ?? 0 : 0
    this.senders = [
      { member: actor.self, count: this.own.orphans(reign, table.version).length },
      ...replies.map((reply) => ({ member: reply.member, count: countOf(reply) }))
    ].filter(({ count }) => count > 0)
  }

  /** Waits for the expected writes, and then lets the others through. */
  readonly finish: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { holder } = this
    let progress = { at: holder.runningTime(), left: Infinity }
    while (this.isPending && holder.runningTime() - progress.at < patience) {
      yield* Effect.sleep(pollInterval)
      const others = this.senders.map(({ member }) => member).filter(({ id }) => id !== holder.actor.self.id)
      this.expect(yield* Inquiry.askAll(holder, others))
      const left = this.senders.reduce((sum, { count }) => sum + count, 0)
      if (left < progress.left) progress = { at: holder.runningTime(), left }
    }
    this.senders = []
    holder.notify()
  })

  /** Restores a write under its original stamp, unless the key has a later one. Like a merge, it ignores the size limit.
   * Adds the key to `conflicts` if one write displaces another that it had not seen. */
  apply({ isUpdate, key, restoredAt, text, ttl }: Write, stamp: Version.Dot, conflicts: Array<string>): Version.Dot {
    const { holder, writer } = this
    const { held = Version.initial } = holder.table
    const position = restoredAt ?? stamp
    if (Version.covers(held, stamp) || Version.covers(held, position)) return writer.stamp()
    const now = holder.now()
    const current = writer.get(key)
    const isLatest = current === undefined || Merge.isLater(stamp, current)
    const isConcurrent = current !== undefined && current.writer !== stamp.writer &&
      current.writer !== position.writer &&
      (!isLatest || current.sequence > Version.sequenceOf(held, stamp.writer))
    // An update conflicts with an equal value too, because they may be two increments of a counter.
    const differs = text !== Entries.textAt(current, now) || (isUpdate === true && text !== null)
    if (isConcurrent && differs) conflicts.push(key)
    return isLatest
      ? writer.put(Entries.make(key, text, stamp, ttl === undefined ? undefined : now + ttl))
      : writer.stamp()
  }
}
