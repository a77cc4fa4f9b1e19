/** Stores recent broadcasts for in-order delivery and retransmission. Each combination of origin, boot ID and
 * priority is a lane, with its own sequence numbers starting at 0. PURE.
 *
 * Invariants: M5 (size, age and lane count are bounded; the oldest entry is evicted first). */
import * as Age from "./Age.ts"
import * as Member from "./Member.ts"
import type * as Message from "./Message.ts"

export interface Lane {
  readonly origin: Member.MemberId
  readonly bootId: number
  readonly lane: number
  /** The origin's start time, which orders the processes that share its name. */
  startedAt: number
  /** Broadcasts that were published before this local time are not delivered. */
  horizon: number
  /** Whether this lane has delivered a broadcast, and no later process with the same name has. */
  isSpeaking: boolean
  /** The next sequence number to deliver. */
  next: number
  /** The value that `next` had before a gap was skipped. If a skipped broadcast turns up before any later broadcast has
   * been delivered, delivery resumes from this position. */
  done: number
  /** One past the highest sequence number any peer has reported. */
  head: number
  /** One past the highest sequence number received. We advertise this value instead of `head`, so that we never repeat
   * a peer's false report. */
  seen: number
  /** The last sequence number that was too far ahead of `next` to accept without confirmation, or -1. */
  far: number
  /** Broadcasts with a sequence number below this value may have been evicted. */
  low: number
  /** Broadcasts by sequence number; `undefined` marks a superseded one. */
  readonly entries: Map<number, Message.Broadcast | undefined>
  /** The local time at which each stored broadcast was published. */
  readonly publishedAt: Map<number, number>
  /** The latest sequence number for each kind and key. */
  readonly keys: Map<string, number>
  /** When delivery stalled on a gap, or -1. */
  stuckAt: number
  /** When the pending repair request was sent, or -1. */
  askedAt: number
  asks: number
  /** When `head` last advanced. */
  newsAt: number
  /** When the latest broadcast that we have stored was published. */
  storedAt: number
}

interface LogEntry {
  readonly lane: Lane
  readonly seq: number
  readonly size: number
  readonly at: number
}

export interface Log {
  readonly lanes: Map<string, Lane>
  /** The lane that delivered most recently, for each origin name and priority. */
  readonly speakers: Map<string, Lane>
  /** Recently active lanes, oldest first. */
  readonly recent: Array<Lane>
  readonly maxBytes: number
  readonly maxAge: number
  readonly maxLanes: number
  fifo: Array<LogEntry>
  first: number
  bytes: number
  /** The number of broadcasts that could not be recovered. */
  missed: number
}

const maxRecent = 64
/** Estimated overhead per entry. */
const entryBytes = 64

export const make = (options: {
  readonly maxBytes: number
  readonly maxAge: number
  readonly maxLanes: number
}): Log => ({ ...options, lanes: new Map(), speakers: new Map(), recent: [], fifo: [], first: 0, bytes: 0, missed: 0 })

const laneKey = (origin: string, bootId: number, lane: number): string => `${lane}\u0000${bootId}\u0000${origin}`

export interface LaneId {
  readonly origin: Member.MemberId
  readonly bootId: number
  readonly lane: number
}

export const find = (self: Log, at: LaneId): Lane | undefined => self.lanes.get(laneKey(at.origin, at.bootId, at.lane))

/** Finds a lane, or creates one that starts at sequence number `start`. Returns `undefined` if the log has no room for
 * another lane. */
export const open = (self: Log, at: LaneId, start = 0): Lane | undefined => {
  const key = laneKey(at.origin, at.bootId, at.lane)
  const known = self.lanes.get(key)
  if (known !== undefined) return known
  if (self.lanes.size >= self.maxLanes) return undefined
  const lane: Lane = {
    origin: at.origin,
    bootId: at.bootId,
    lane: at.lane,
    startedAt: 0,
    horizon: -Infinity,
    isSpeaking: false,
    next: start,
    done: start,
    head: start,
    seen: start,
    far: -1,
    low: start,
    entries: new Map(),
    publishedAt: new Map(),
    keys: new Map(),
    stuckAt: -1,
    askedAt: -1,
    asks: 0,
    newsAt: -Infinity,
    storedAt: -Infinity
  }
  self.lanes.set(key, lane)
  return lane
}

/** Lets a lane deliver from now on, unless a later process with the same name has already delivered a broadcast. */
export const trySpeak = (self: Log, lane: Lane): boolean => {
  const key = laneKey(lane.origin, 0, lane.lane)
  const speaker = self.speakers.get(key)
  if (speaker !== undefined && Member.compareRun(speaker, lane) > 0) return false
  if (speaker !== undefined) speaker.isSpeaking = false
  self.speakers.set(key, lane)
  lane.isSpeaking = true
  return true
}

/** Advances the lane's head past `seq` and marks the lane as recently active. */
export const advanceHead = (self: Log, lane: Lane, seq: number, now: number): void => {
  if (seq < lane.head) return
  lane.head = seq + 1
  lane.newsAt = now
  const { recent } = self
  if (recent.at(-1) === lane) return
  const at = recent.indexOf(lane)
  if (at >= 0) recent.splice(at, 1)
  recent.push(lane)
  // Missing broadcasts are requested only for lanes in `recent`, so lanes with a gap must stay in the list.
  while (recent.length > maxRecent) {
    const complete = recent.findIndex(({ head, next }) => next >= head)
    if (complete < 0) return
    recent.splice(complete, 1)
  }
}

const keyOf = (message: Message.Broadcast): string => `${message.kind}\u0000${message.key}`

/** Stores a broadcast. If a stored broadcast has the same key, the older of the two is superseded. Returns the
 * superseded sequence number, or -1. */
export const store = (self: Log, lane: Lane, message: Message.Broadcast, now: number): number => {
  lane.seen = Math.max(lane.seen, message.seq + 1)
  lane.publishedAt.set(message.seq, now - Age.of(message))
  lane.storedAt = Math.max(lane.storedAt, now - Age.of(message))
  let superseded = -1
  if (message.key !== "") {
    const key = keyOf(message)
    const other = lane.keys.get(key)
    if (other !== undefined) superseded = Math.min(other, message.seq)
    if (other === undefined || other < message.seq) lane.keys.set(key, message.seq)
  }
  put(self, lane, message.seq, superseded === message.seq ? undefined : message, now)
  if (superseded >= 0 && superseded !== message.seq) supersede(lane, superseded)
  return superseded
}

/** Records that the broadcast at `seq` was superseded. */
export const skip = (self: Log, lane: Lane, seq: number, now: number): void => put(self, lane, seq, undefined, now)

/** Marks a stored broadcast as superseded. Also removes its key, because `evict` cannot look up the key once the
 * message is gone. */
export const supersede = (lane: Lane, seq: number): void => {
  const message = lane.entries.get(seq)
  if (message === undefined) return
  forgetKey(lane, message)
  lane.entries.set(seq, undefined)
}

const forgetKey = (lane: Lane, message: Message.Broadcast): void => {
  if (message.key !== "" && lane.keys.get(keyOf(message)) === message.seq) lane.keys.delete(keyOf(message))
}

const put = (self: Log, lane: Lane, seq: number, message: Message.Broadcast | undefined, now: number): void => {
  const size = entryBytes + (message === undefined ? 0 : message.payload.length + message.kind.length)
  lane.entries.set(seq, message)
  self.fifo.push({ lane, seq, size, at: now })
  self.bytes += size
  while (self.bytes > self.maxBytes && self.first < self.fifo.length - 1) evict(self)
}

/** The age of the oldest entry, in milliseconds. */
export const oldestAge = (self: Log, now: number): number => {
  const kept = self.fifo[self.first]
  return kept === undefined ? 0 : now - kept.at
}

const evict = (self: Log): void => {
  const kept = self.fifo[self.first]
  if (kept === undefined) return
  self.first++
  self.bytes -= kept.size
  const { lane, seq } = kept
  const message = lane.entries.get(seq)
  if (message !== undefined) forgetKey(lane, message)
  lane.entries.delete(seq)
  lane.publishedAt.delete(seq)
  if (seq >= lane.low) lane.low = seq + 1
  if (self.first < 1024 || self.first * 2 < self.fifo.length) return
  self.fifo = self.fifo.slice(self.first)
  self.first = 0
}

/** Evicts expired entries, and removes idle lanes whose sender is no longer running. */
export const reap = (self: Log, now: number, isOver: (lane: Lane) => boolean): void => {
  while (self.first < self.fifo.length && oldestAge(self, now) > self.maxAge) evict(self)
  for (const [key, lane] of self.lanes) {
    if (lane.entries.size > 0 || now - lane.newsAt < 2 * self.maxAge || !isOver(lane)) continue
    self.lanes.delete(key)
    if (lane.isSpeaking) self.speakers.delete(laneKey(lane.origin, 0, lane.lane))
    const at = self.recent.indexOf(lane)
    if (at >= 0) self.recent.splice(at, 1)
  }
}
