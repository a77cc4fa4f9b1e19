/** Queues and batches the events for one handler. PURE.
 *
 * A batch consists of one event type and all the members that it applies to. If the same event occurs again for a
 * member, only the latest occurrence is kept. Each member's events stay in order, so the last event that a handler sees
 * reflects the member's current state. Invariants: M5 (the oldest event is dropped when the backlog is full). */
import * as Bounded from "../../os/Bounded.ts"
import type { Member, MemberId } from "../swim/Member.ts"
import type * as Events from "./Events.ts"

/** A user broadcast. */
export interface Message {
  readonly name: string
  readonly origin: MemberId
  /** The payload as text. A string is used as is, and any other value is encoded as JSON. */
  readonly text: string
  /** A local sequence number, starting at 1. */
  readonly count: number
}

/** The input for one handler run. */
export type Batch =
  | { readonly _tag: "Members"; readonly event: Events.Name; readonly members: ReadonlyArray<Member> }
  | { readonly _tag: "Message"; readonly message: Message }

export interface Backlog {
  readonly capacity: number
  /** Pending events, oldest first. */
  readonly waiting: Map<string, Events.MemberEvent | Message>
  /** The number of events dropped since the last warning. */
  dropped: number
}

export const make = (capacity: number): Backlog => ({ capacity, waiting: new Map(), dropped: 0 })

export const add = (backlog: Backlog, happened: Events.MemberEvent | Message): void => {
  const { capacity, waiting } = backlog
  const key = "event" in happened ? `${happened.event} ${happened.member.id}` : `message ${happened.count}`
  if (waiting.size >= capacity && !waiting.has(key)) backlog.dropped++
  Bounded.set(waiting, key, happened, capacity)
}

/** Removes and returns the next batch, or undefined if the backlog is empty. */
export const take = ({ waiting }: Backlog): Batch | undefined => {
  let event: Events.Name | undefined
  const members: Array<Member> = []
  /** Members that have an earlier event of a different type. To keep their events in order, they wait for a later
   * batch. */
  const later = new Set<MemberId>()
  for (const [key, happened] of waiting) {
    if (!("event" in happened)) {
      if (event !== undefined) continue
      waiting.delete(key)
      return { _tag: "Message", message: happened }
    }
    event ??= happened.event
    const { member } = happened
    if (happened.event !== event || later.has(member.id)) {
      later.add(member.id)
      continue
    }
    waiting.delete(key)
    members.push(member)
  }
  return event === undefined ? undefined : { _tag: "Members", event, members }
}
