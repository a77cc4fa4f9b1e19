/** Converts membership changes to events with Serf-compatible names. PURE.
 *
 * Each member's last known state is tracked, so a snapshot produces events only for what has changed. No event is
 * produced when a member becomes suspect or when the local member leaves. */
import { isActive, type Member, type MemberId } from "../swim/Member.ts"

export const names = ["member-join", "member-leave", "member-failed", "member-update", "member-reap"] as const

/** `member-join` also covers rejoins and restarts. `member-update` means that the address or metadata changed, and
 * `member-reap` that the member was removed from the list. */
export type Name = typeof names[number]

/** The parts of `Membership.Change` that this module needs. */
export type Change =
  | { readonly _tag: "Snapshot"; readonly members: ReadonlyArray<Member> }
  | {
    readonly _tag: "Joined" | "Updated" | "Suspected" | "Refuted" | "Failed" | "Left" | "Forgotten" | "Replaced"
    readonly member: Member
  }
  | { readonly _tag: "ItemChanged" }

export interface MemberEvent {
  readonly event: Name
  readonly member: Member
}

export interface Tracker {
  readonly self: MemberId
  readonly members: Map<MemberId, Member>
}

export const make = (self: MemberId): Tracker => ({ self, members: new Map() })

/** Records a change and returns the resulting events. */
export const observe = (known: Tracker, change: Change): ReadonlyArray<MemberEvent> => {
  if (change._tag === "ItemChanged") return []
  if (change._tag === "Forgotten") return forget(known, change.member.id)
  if (change._tag !== "Snapshot") return update(known, change.member)
  const listed = new Set(change.members.map(({ id }) => id))
  const gone = [...known.members.keys()].filter((id) => !listed.has(id))
  return [...gone.flatMap((id) => forget(known, id)), ...change.members.flatMap((member) => update(known, member))]
}

const forget = ({ members }: Tracker, id: MemberId): ReadonlyArray<MemberEvent> => {
  const member = members.get(id)
  members.delete(id)
  return member === undefined ? [] : [{ event: "member-reap", member }]
}

const update = (known: Tracker, member: Member): ReadonlyArray<MemberEvent> => {
  const event = classify(known.members.get(member.id), member)
  known.members.set(member.id, member)
  if (event === undefined || (member.id === known.self && !isActive(member.status))) return []
  return [{ event, member }]
}

const classify = (before: Member | undefined, after: Member): Name | undefined => {
  if (isActive(after.status)) {
    if (before === undefined || !isActive(before.status) || before.bootId !== after.bootId) return "member-join"
    return isSame(before, after) ? undefined : "member-update"
  }
  // Ignore members that were already gone when we first saw them.
  if (before === undefined || before.status === after.status) return undefined
  if (after.status === "left") return "member-leave"
  return isActive(before.status) ? "member-failed" : undefined
}

const isSame = (a: Member, b: Member): boolean =>
  a.address.host === b.address.host && a.address.port === b.address.port && a.meta.length === b.meta.length
  && a.meta.every((byte, at) => byte === b.meta[at])
