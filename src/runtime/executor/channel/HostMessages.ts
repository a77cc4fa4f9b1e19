/** Validates and limits what a function's process sends to the node. The function can write to that channel itself, so
 * it may bypass every check that Shoal's own code makes inside the process.
 *
 * Invariants: F2, M5 (only memory samples and log lines may repeat, and log lines are rate-limited). */
import type { Duplex } from "node:stream"
import * as Control from "./Control.ts"

/** The node's limits are looser than a process's own, so that lines that arrive in a clump are not lost. */
const slack = 2
const maxEvents = 64
/** A line's time may be this far in the past, but not in the future, where it would hide other functions' lines. */
const maxAgeMs = 60_000

type Message = Control.FromWorker | Control.ToAgent

/** Returns a filter for the valid messages of one process. */
export const limit = (): <M extends Message>(message: M | undefined) => M | undefined => {
  const seen = new Set<string>()
  let tokens = slack * Control.LineBurst
  let filledAt = performance.now()
  let dropped = 0
  return (message) => {
    if (message === undefined || message._tag === "Child" || message._tag === "Memory") return message
    if (message._tag !== "Line") {
      const event = `${message._tag} ${"id" in message ? message.id : ""}`
      if (seen.has(event) || seen.size >= maxEvents) return undefined
      seen.add(event)
      return message
    }
    const [now, time] = [performance.now(), Date.now()]
    tokens = Math.min(slack * Control.LineBurst, tokens + (now - filledAt) * slack * Control.LinesPerSecond / 1000)
    filledAt = now
    if (tokens < 1) return void dropped++
    tokens--
    const at = Math.min(time, Math.max(time - maxAgeMs, message.line.at))
    const line = { ...message.line, at, dropped: message.line.dropped + dropped }
    dropped = 0
    return { ...message, line }
  }
}

/** A handler's host never has a process group or a port to report, so those messages are invalid too. */
const parse = (value: unknown): Control.ToAgent | undefined => {
  if (typeof value !== "object" || value === null) return undefined
  const { _tag, id, kind, mb, message }: Readonly<Record<string, unknown>> = { ...value }
  if (typeof id !== "number" || !Number.isSafeInteger(id)) return undefined
  if (_tag === "Memory" && typeof mb === "number" && mb === mb >>> 0) return { _tag, id, mb }
  if (typeof message === "string" && (_tag === "Full" || _tag === "Exit")) {
    const text = message.slice(0, Control.MaxMessage)
    return _tag === "Full"
      ? { _tag, id, message: text }
      : { _tag, id, kind: kind === "out-of-memory" ? kind : "crashed", message: text }
  }
  if (_tag === "Ready") return { _tag, id } // A thread's ID means nothing outside its sandbox.
  const parsed = Control.parse(value)
  return parsed === undefined || parsed._tag === "Child" || parsed._tag === "Graceful" ? undefined : { ...parsed, id }
}

/** Returns the decoder for one sandboxed host. It yields undefined for a message that must be ignored. */
export const make = (): (value: unknown) => Control.ToAgent | undefined => {
  const admit = limit()
  return (value) => admit(parse(value))
}

const MiB = 1024 * 1024

/** Stops reading from an instance that has left more unread than its calls can account for. Otherwise, it could keep
 * granting credit for request bodies that pile up in the node. Call this after each read. */
export const throttle = (socket: Duplex, inflight: number): void => {
  if (socket.writableLength <= (8 + inflight / 2) * MiB || socket.isPaused()) return
  socket.pause().once("drain", () => socket.resume())
}
