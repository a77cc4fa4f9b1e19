/** Tracks active members incrementally, so that elections need not copy the member table. */
import type { Change } from "../../membership/Changes.ts"
import { type BootId, isActive, type Member, type MemberId } from "../../swim/Member.ts"

export class Roster {
  private readonly active = new Map<MemberId, Member>()

  apply(change: Change): void {
    if (change._tag === "ItemChanged") return
    if (change._tag !== "Snapshot") return this.set(change.member)
    this.active.clear()
    for (const member of change.members) this.set(member)
  }

  private set(member: Member): void {
    if (isActive(member.status)) this.active.set(member.id, member)
    else this.active.delete(member.id)
  }

  get size(): number {
    return this.active.size
  }

  has(id: MemberId): boolean {
    return this.active.has(id)
  }

  bootId(id: MemberId): BootId | undefined {
    return this.active.get(id)?.bootId
  }

  /** Finds the member with this boot ID. */
  holder(bootId: BootId): MemberId | undefined {
    for (const member of this.active.values()) if (member.bootId === bootId) return member.id
    return undefined
  }

  /** Counts the members older than `self`. */
  older(self: Member): number {
    let count = 0
    for (const { id, startedAt } of this.active.values()) {
      if (startedAt < self.startedAt || startedAt === self.startedAt && id < self.id) count++
    }
    return count
  }
}
