/** Detects replayed packets with a sliding window over each sender's counter. PURE.
 *
 * Only authenticated packets are recorded, so an attacker cannot fill the table without a key. A packet whose counter
 * is 992 or more below the sender's highest counter falls outside the window, and is treated as a replay.
 * Invariants: M5 (an LRU table holds at most `maxSenders` windows of 128 bytes). */
import * as Bounded from "../../os/Bounded.ts"

/** The length of the nonce prefix that identifies the sending process. */
export const senderBytes = 8
export const maxSenders = 4096
const words = 32
/** The window size in packets. One word is reserved, because the window advances a word at a time. */
const span = (words - 1) * 32

interface Window {
  /** The highest counter seen so far. */
  top: number
  readonly seen: Uint32Array
}

export interface ReplayWindow {
  readonly senders: Map<bigint, Window>
}

export const make = (): ReplayWindow => ({ senders: new Map() })

/** Records a nonce and returns whether it is new. */
export const isFresh = (self: ReplayWindow, nonce: Uint8Array): boolean => {
  const view = new DataView(nonce.buffer, nonce.byteOffset, nonce.byteLength)
  const sender = view.getBigUint64(0)
  const counter = view.getUint32(senderBytes)
  const known = self.senders.get(sender)
  if (known === undefined) {
    Bounded.trim(self.senders, maxSenders - 1)
    const window: Window = { top: counter, seen: new Uint32Array(words) }
    mark(window, counter)
    self.senders.set(sender, window)
    return true
  }
  self.senders.delete(sender) // reinsert to keep the map in LRU order
  self.senders.set(sender, known)
  if (counter > known.top) advance(known, counter)
  else if (known.top - counter >= span || isMarked(known, counter)) return false
  mark(known, counter)
  return true
}

const wordOf = (counter: number): number => (counter >>> 5) % words
const bitOf = (counter: number): number => 1 << (counter & 31)

const isMarked = (window: Window, counter: number): boolean =>
  ((window.seen[wordOf(counter)] ?? 0) & bitOf(counter)) !== 0

const mark = (window: Window, counter: number): void => {
  const word = wordOf(counter)
  window.seen[word] = (window.seen[word] ?? 0) | bitOf(counter)
}

/** Slides the window forward, clearing the words that it reuses. */
const advance = (window: Window, counter: number): void => {
  const fresh = Math.min((counter >>> 5) - (window.top >>> 5), words)
  for (let i = 1; i <= fresh; i++) window.seen[((window.top >>> 5) + i) % words] = 0
  window.top = counter
}
