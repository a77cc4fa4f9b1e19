/** A non-cryptographic 32-bit string hash: FNV-1a, followed by a mixing step that distributes short strings evenly.
 * Nodes compare these hashes with each other, so the algorithm must never change. PURE. */

const offset = 0x811c9dc5
const prime = 0x01000193
const squared = Math.imul(prime, prime)

export const hash = (text: string, seed = offset): number => finish(absorb(text, seed))

/** Feeds a string into FNV-1a, two bytes per code unit. If the high byte is zero, one multiplication handles both
 * bytes. */
export const absorb = (text: string, state = offset): number => {
  let h = state
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i)
    h = code < 256 ? Math.imul(h ^ code, squared) : Math.imul(Math.imul(h ^ (code & 0xff), prime) ^ (code >>> 8), prime)
  }
  return h
}

/** Turns the state returned by `absorb` into a hash. */
export const finish = (state: number): number => {
  let h = state
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35)
  return (h ^ (h >>> 16)) >>> 0
}
