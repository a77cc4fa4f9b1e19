/** A hash table that maps boot IDs to member rows. Looking up a boot ID is faster than looking up a name. Boot IDs can
 * collide, so callers must check the row's name. PURE. */
import type * as Member from "./Member.ts"

export interface Runs {
  /** The keys. The table uses open addressing and is never more than half full. */
  boots: Float64Array
  /** Row numbers plus one, so that 0 marks an empty slot. */
  rows: Uint32Array
  size: number
}

const initialCapacity = 16

export const make = (): Runs => ({
  boots: new Float64Array(initialCapacity),
  rows: new Uint32Array(initialCapacity),
  size: 0
})

const home = (bootId: Member.BootId, mask: number): number => {
  const h = Math.imul(bootId | 0, 0x9e3779b1) ^ Math.floor(bootId / 4294967296)
  return (h ^ (h >>> 15)) & mask
}

/** Finds the boot ID's slot, or the empty slot where it belongs. */
const findSlot = (self: Runs, bootId: Member.BootId): number => {
  const mask = self.rows.length - 1
  let at = home(bootId, mask)
  while (self.rows[at] !== 0 && self.boots[at] !== bootId) at = (at + 1) & mask
  return at
}

/** Returns the row for a boot ID, or -1. */
export const find = (self: Runs, bootId: Member.BootId): number => (self.rows[findSlot(self, bootId)] ?? 0) - 1

export const set = (self: Runs, bootId: Member.BootId, row: number): void => {
  const at = findSlot(self, bootId)
  if (self.rows[at] === 0) self.size++
  self.boots[at] = bootId
  self.rows[at] = row + 1
  if (self.size * 2 <= self.rows.length) return
  const { boots, rows } = self
  self.boots = new Float64Array(boots.length * 2)
  self.rows = new Uint32Array(rows.length * 2)
  self.size = 0
  for (const [i, known] of rows.entries()) if (known !== 0) set(self, boots[i] ?? 0, known - 1)
}

export const remove = (self: Runs, bootId: Member.BootId): void => {
  const mask = self.rows.length - 1
  let gap = findSlot(self, bootId)
  if (self.rows[gap] === 0) return
  self.size--
  // Shift displaced entries back to fill the gap.
  for (let at = (gap + 1) & mask; self.rows[at] !== 0; at = (at + 1) & mask) {
    const own = home(self.boots[at] ?? 0, mask)
    if (((at - own) & mask) < ((at - gap) & mask)) continue
    self.boots[gap] = self.boots[at] ?? 0
    self.rows[gap] = self.rows[at] ?? 0
    gap = at
  }
  self.rows[gap] = 0
}
