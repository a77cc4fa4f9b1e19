/** Limits the size of a `Map` or a `Set`, by dropping the entries that were inserted first. PURE. */

export const trim = <K>(entries: Map<K, unknown> | Set<K>, maxSize: number): void => {
  if (entries.size <= maxSize) return
  for (const oldest of entries.keys()) if (entries.delete(oldest) && entries.size <= maxSize) return
}

/** Sets an entry and makes it the newest, so that the least recently written entry is dropped first. */
export const set = <K, V>(map: Map<K, V>, key: K, value: V, maxSize: number): void => {
  map.delete(key)
  trim(map.set(key, value), maxSize)
}
