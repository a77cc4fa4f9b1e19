/** Lets the members that compete to update a key take turns, so that the one nearest to the master cannot starve the
 * others. PURE. */
import * as Bounded from "../../os/Bounded.ts"
import type { BootId } from "../swim/Member.ts"

/** A member that does not use its turn in this many milliseconds loses it. */
const turnTime = 1000
const maxKeys = 1024

export class Turns {
  private readonly queues = new Map<string, { readonly members: Set<BootId>; since: number }>()

  /** Returns whether a conditional write may go ahead. If not, its member joins the key's queue. */
  take(key: string, member: BootId, isMatch: boolean, now: number): boolean {
    const queue = this.queues.get(key) ?? { members: new Set(), since: now }
    const { members } = queue
    const advance = () => {
      for (const first of members) if (members.delete(first)) break
      queue.since = now
    }
    if (now - queue.since > turnTime) advance()
    const [first = member] = members
    const proceeds = isMatch && first === member
    if (proceeds) advance()
    else members.add(member)
    if (members.size === 0) this.queues.delete(key)
    else this.queues.set(key, queue)
    Bounded.trim(this.queues, maxKeys)
    return proceeds
  }

  /** Takes a member that has nothing more to write out of the key's queue. */
  leave(key: string, member: BootId, now: number): void {
    const queue = this.queues.get(key)
    if (queue === undefined) return
    const [first] = queue.members
    if (first === member) queue.since = now
    queue.members.delete(member)
    if (queue.members.size === 0) this.queues.delete(key)
  }
}
