/** Sends one event loop turn's writes to several sockets back to back.
 *
 * A write that wakes its reader costs far more than one to a reader that is already running. When writes alternate with
 * the work that produces them, the reader goes back to sleep after each one.
 *
 * Invariants: M5 (at most `maxSockets` are held, until the end of the turn). */
import type { Writable } from "node:stream"

/** A larger batch leaves the readers idle while it fills. */
export const maxSockets = 12

let held: Array<Writable> = []
let isOpen = false

const flush = (): void => {
  const sockets = held
  held = []
  for (const socket of sockets) socket.uncork()
}

const close = (): void => {
  isOpen = false
  flush()
}

/** Turns batching on for the rest of this event loop turn. */
export const open = (): void => {
  if (isOpen) return
  isOpen = true
  setImmediate(close)
}

/** Corks a socket until the batch is sent. Returns false, and does nothing, if batching is off. */
export const hold = (socket: Writable): boolean => {
  if (!isOpen) return false
  if (held.length === maxSockets) flush()
  socket.cork()
  held.push(socket)
  return true
}
