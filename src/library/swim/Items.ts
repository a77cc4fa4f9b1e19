/** Key-value pairs that spread by gossip. If a key has conflicting values, the lexicographically highest one wins.
 * Leader election uses an item to publish the current master and epoch. PURE.
 *
 * Invariants: M5 (key count and value size are bounded). */
import * as Core from "./Core.ts"
import * as Message from "./Message.ts"
import * as Spread from "./Spread.ts"

export const maxItems = 32

/** Compares bytes lexicographically. */
export const compare = (a: Uint8Array, b: Uint8Array): number => {
  const length = Math.min(a.length, b.length)
  for (let i = 0; i < length; i++) {
    const difference = (a[i] ?? 0) - (b[i] ?? 0)
    if (difference !== 0) return difference
  }
  return a.length - b.length
}

/** Stores the item if its value is higher than the current value. */
export const learn = (core: Core.Core, item: Message.Item, spread: boolean): void => {
  const isOversized = item.value.length > Message.maxItemBytes || item.key.length > Message.maxKeyBytes
  if (isOversized) return Core.reject(core, "oversized-item")

  const known = core.items.get(item.key)
  if (known === undefined && core.items.size >= maxItems) return Core.reject(core, "too-many-items")
  if (known !== undefined && compare(item.value, known.value) <= 0) return

  core.itemSum = (core.itemSum + Core.itemHash(item) - (known === undefined ? 0 : Core.itemHash(known))) >>> 0
  core.items.set(item.key, item)

  Core.notify(core, { _tag: "ItemChanged", key: item.key, value: item.value })
  // The prefix keeps the key apart from the member names in the same queue.
  if (spread) Spread.update(core, `\u0000${item.key}`, item)
}
