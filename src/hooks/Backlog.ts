/** What waits for one handler while that runs, and what it is given next. PURE.
 *
 * A run is given one kind of event, with all members that had it meanwhile. Of two equal events of one member the later one
 * stays. What happened to one member is given in the order in which it happened, so that the last thing that a handler
 * learns of a member is how it is.
 * Boundary: when a run begins is decided in `Handlers`. Invariants: M5 (at `capacity` the oldest event is dropped). */
import type { Member, MemberId } from "../swim/Member.ts"
import type * as Events from "./Events.ts"

/** A message that a program of the cluster sent to all. */
export interface Message {
  readonly name: string
  readonly origin: MemberId
  /** Text as it was sent, anything else as JSON. */
  readonly text: string
  /** How many this member received before it, and one. */
  readonly count: number
}

/** What one run is given. */
export type Batch =
  | { readonly _tag: "Members"; readonly event: Events.Name; readonly members: ReadonlyArray<Member> }
  | { readonly _tag: "Message"; readonly message: Message }

export interface Backlog {
  readonly capacity: number
  /** In the order in which it happened. */
  readonly waiting: Map<string, Events.Happening | Message>
  /** Events that were dropped since the last look. */
  dropped: number
}

export const make = (capacity: number): Backlog => ({ capacity, waiting: new Map(), dropped: 0 })

export const add = (backlog: Backlog, happened: Events.Happening | Message): void => {
  const { capacity, waiting } = backlog
  const key = "event" in happened ? `${happened.event} ${happened.member.id}` : `message ${happened.count}`
  waiting.delete(key)
  waiting.set(key, happened)
  if (waiting.size <= capacity) return
  for (const oldest of waiting.keys()) {
    waiting.delete(oldest)
    backlog.dropped++
    return
  }
}

/** Takes out what the next run is given; undefined when nothing waits. */
export const take = ({ waiting }: Backlog): Batch | undefined => {
  let event: Events.Name | undefined
  const members: Array<Member> = []
  /** Something else happened to them before. */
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
