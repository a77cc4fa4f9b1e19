/** Validates and limits what a function's process sends to the node. The function can write to that channel itself, so
 * it may bypass every check that Shoal's own code makes inside the process.
 *
 * Invariants: F2 (a function cannot stall its node with messages), M5 (only samples, reports and log lines may repeat,
 * and log lines are rate-limited). */
import type { Duplex } from "node:stream"
import * as Control from "./Control.ts"
import * as GroupControl from "./GroupControl.ts"

/** The node's limits are looser than a process's own, so that lines that arrive in a clump are not lost. */
const usualSlack = 2
/** Each member of a group has its own limit, and the group may write as much as this many of them. */
const groupSlack = 20
/** A line's time may be this far in the past, but not in the future, where it would hide other functions' lines. */
const maxAgeMs = 60_000

type Message = Control.FromSandbox

const repeatable: ReadonlySet<Message["_tag"]> = new Set(["Child", "Spawned", "Heap", "Report"])

/** Returns a filter for the valid messages of one process. */
export const limit = (slack = usualSlack): <M extends Message>(message: M | undefined) => M | undefined => {
  const seen = new Set<string>()
  let tokens = slack * Control.LineBurst
  let filledAt = performance.now()
  let dropped = 0
  return (message) => {
    if (message === undefined || repeatable.has(message._tag)) return message
    if (message._tag !== "Line") {
      if (seen.has(message._tag)) return undefined
      seen.add(message._tag)
      return message
    }
    const now = performance.now()
    const time = Date.now()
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

const isSize = (value: unknown): value is number => Number.isSafeInteger(value) && Number(value) >= 0

const parse = (value: unknown, isGroup: boolean): Control.FromSandbox | undefined => {
  if (typeof value !== "object" || value === null) return undefined
  const { _tag, buffers, code, heap, report: given }: Readonly<Record<string, unknown>> = { ...value }
  const report = isGroup && _tag === "Report" ? GroupControl.parse(given, Control.MaxMessage) : undefined
  if (report !== undefined) return { _tag: "Report", report }
  if (_tag === "Heap" && isSize(heap) && isSize(buffers)) return { _tag, heap, buffers }
  if (_tag === "Exiting" && typeof code === "number") return { _tag, code }
  // Process and thread IDs mean nothing outside their sandbox.
  if (_tag === "Ready" || _tag === "Spawned") return { _tag }
  return _tag === "Child" ? undefined : Control.parse(value)
}

/** Returns the decoder for one sandboxed handler. It yields undefined for a message that must be ignored. */
export const make = (isGroup = false): (value: unknown) => Control.FromSandbox | undefined => {
  const admit = limit(isGroup ? groupSlack : usualSlack)
  return (value) => admit(parse(value, isGroup))
}

const MiB = 1024 * 1024

/** Stops reading from an instance that has left more unread than its calls can account for. Otherwise, it could keep
 * granting credit for request bodies that pile up in the node. Call this after each read. */
export const throttle = (socket: Duplex, inflight: number): void => {
  if (socket.writableLength <= (8 + inflight / 2) * MiB || socket.isPaused()) return
  socket.pause().once("drain", () => socket.resume())
}
