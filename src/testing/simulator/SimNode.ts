/** A simulated member's protocol state, clock, network conditions and input queue. PURE. */
import type * as Member from "../../library/swim/Member.ts"
import type * as Swim from "../../library/swim/Swim.ts"

/** A simulated member. Observers read it; only the simulation changes it. */
export interface SimNode {
  /** The member's number in the plan. */
  readonly index: number
  readonly id: Member.MemberId
  readonly address: Member.Address
  meta: Uint8Array
  /** The protocol state of the latest process, or `undefined` if the member has never started. */
  swim: Swim.Swim | undefined
  /** Whether the process is running. */
  up: boolean
  paused: boolean
  /** Processing time per datagram, in milliseconds. */
  perPacket: number
  /** Inputs buffered while paused or busy, starting at `queueHead`. */
  queue: Array<Swim.Input>
  queueHead: number
  busy: boolean
  dropped: number
  /** When the member's timer is due, in simulation time. `pushed` is the time of the member's earliest timer event in
   * the event queue. */
  wake: number
  /** When the member's timer is due, on its own clock. */
  due: number
  pushed: number
  /** The next inbound stream ID. */
  streams: number
  /** @internal */
  readonly pipes: Map<number, End>
  group: number
  isolated: boolean
  egress: number
  ingress: number
  /** When the uplink finishes sending its queued data. */
  freeAt: number
  /** The local clock reads `base + (t - since) * rate`. */
  since: number
  base: number
  rate: number
  /** The wall clock's offset, in milliseconds. */
  skew: number
  /** Whether the member has left the cluster. */
  left: boolean
  bootedAt: number
  // traffic counters
  packets: number
  bytes: number
  streamBytes: number
}

/** One end of a stream. */
export interface End {
  readonly node: SimNode
  readonly swim: Swim.Swim
  readonly stream: number
  /** The latest scheduled delivery time, used to preserve ordering. */
  last: number
  ended: boolean
  broken: boolean
  other: End | undefined
}

export const make = (index: number, id: Member.MemberId, address: Member.Address, meta: Uint8Array): SimNode => ({
  index,
  id,
  address,
  meta,
  swim: undefined,
  up: false,
  paused: false,
  perPacket: 0,
  queue: [],
  queueHead: 0,
  busy: false,
  dropped: 0,
  wake: Infinity,
  due: Infinity,
  pushed: Infinity,
  streams: 1,
  pipes: new Map(),
  group: 0,
  isolated: false,
  egress: 0,
  ingress: 0,
  freeAt: 0,
  since: 0,
  base: 0,
  rate: 1,
  skew: 0,
  left: false,
  bootedAt: 0,
  packets: 0,
  bytes: 0,
  streamBytes: 0
})

/** Converts simulation time to the member's local time. */
export const local = (self: SimNode, now: number): number => self.base + (now - self.since) * self.rate

/** Converts the member's local time to simulation time. */
export const world = (self: SimNode, at: number): number => self.since + (at - self.base) / self.rate

/** Makes the member's clock jump by `by` milliseconds, or changes its rate. */
export const adjust = (self: SimNode, now: number, change: { readonly rate?: number; readonly by?: number }): void => {
  self.base = local(self, now) + (change.by ?? 0)
  self.since = now
  self.rate = change.rate ?? self.rate
}

export const waiting = (self: SimNode): number => self.queue.length - self.queueHead

export const enqueue = (self: SimNode, input: Swim.Input, buffer: number): void => {
  if (input._tag === "Received" && waiting(self) >= buffer) {
    self.dropped++
    return
  }
  self.queue.push(input)
}

export const dequeue = (self: SimNode): Swim.Input | undefined => {
  const input = self.queue[self.queueHead]
  if (input === undefined) return undefined
  self.queueHead++
  if (self.queueHead > 1024 && self.queueHead * 2 > self.queue.length) {
    self.queue = self.queue.slice(self.queueHead)
    self.queueHead = 0
  } else if (self.queueHead === self.queue.length) {
    self.queue.length = 0
    self.queueHead = 0
  }
  return input
}
