/** The state machine that decides how long a call may last. `Dispatcher` steps it on each sweep and carries out its
 * actions, so a call that ends between two sweeps never pays for it. PURE.
 *
 * - `waiting`: there is no response yet. The timeout applies.
 * - `responding`: the response has begun. When the timeout ends, it is either cut off or becomes `streaming`.
 * - `streaming`: the call counts as a connection. Only silence, or the end of its drain time, closes it.
 * - `flushing`: the function has finished, and the client is still reading the buffered response.
 *
 * Time spent waiting for the client never counts toward the timeout. `Pace` limits it instead.
 *
 * Invariants: M5 (every phase has a time limit). */
import * as OptionDefaults from "../../../contract/options/OptionDefaults.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Versions from "../../../platform/stored/Versions.ts"
import * as Pace from "./Pace.ts"

export type Phase = "waiting" | "responding" | "streaming" | "flushing"

/** Added to an app's default timeout, so that a 30-second long poll is answered in time. */
const longPollSlackMs = 2000
const defaultIdleMs = OptionDefaults.connections.idleMs
const defaultDrainMs = OptionDefaults.connections.drainMs
/** How long an upload, or a download of known length, may keep a replaced instance running. */
const transferDrainMs = 3_600_000
/** A client is slow once it has held up a transfer for this long. Fast clients never cause the extra work. */
const slowMs = 50
/** A client that has its response may be waiting for the function, so only a steady upload counts as the client's time. */
const steadyMs = 1000
/** The entry node watches the client and buffers for it first, and reports progress only in large steps. */
const peerFactor = 5
/** Smaller bodies cross any link without delay. */
const smallBytes = 64 * 1024

/** The limits that a version's settings put on its calls. */
export interface Rules {
  readonly timeoutMs: number
  /** The responses that continue after the timeout. `active` ones have sent data in its second half. `at-once` makes
   * every response a connection when it begins. */
  readonly streams: "none" | "events" | "active" | "all" | "at-once"
  readonly idleMs: number
  readonly drainMs: number
  readonly transferDrainMs: number
}

/** A single instance has no drain time by default, so that its clients are never split across versions. */
export const rulesOf = ({ limits, options }: Pick<Link.Version, "limits" | "options">, isSingle: boolean): Rules => {
  const { drainMs, idleMs = defaultIdleMs, streams } = options?.connections ?? {}
  const isDefault = Versions.limit(limits, "timeoutMs") === "auto"
  const isApp = options?.runtime === "process"
  const ofSetTimeout = Versions.allowsActiveResponse({ limits, options }) ? "active" : "none"
  return {
    timeoutMs: limits.timeoutMs + (isDefault && isApp ? longPollSlackMs : 0),
    streams: streams === true ? "at-once" : !isDefault ? ofSetTimeout : isApp ? "all" : "events",
    idleMs,
    drainMs: drainMs ?? (isSingle ? 0 : defaultDrainMs),
    transferDrainMs: drainMs ?? transferDrainMs
  }
}

/** `sized` has a `Content-Length`, so it is certain to end. `events` is a stream of server-sent events. */
export type Content = "sized" | "events" | "websocket" | "other"

/** `replaced`: a deploy or a restart has replaced the call's instance. `closing`: its node or function is stopping. */
export type Pressure = "none" | "replaced" | "closing"

/** The state machine's view of a call. */
export interface View {
  /** The transfer for which the call is waiting on its client, if any. */
  readonly awaited: "upload" | "download" | undefined
  readonly uploadProgress: number
  readonly downloadProgress: number
  /** The size of the response body that has been passed on to the client. */
  readonly sentBytes: number
  /** Read only when it matters, because it may have to parse the response head. */
  readonly content: Content
  /** Whether the response is a feed that lasts for as long as its client stays. */
  readonly isSubscription: boolean
  /** The peer that the call was forwarded to. */
  readonly node: string | undefined
  /** False if the call's client is the node that forwarded it. */
  readonly isEntry: boolean
}

export interface Lifetime {
  phase: Phase
  /** When the timeout ends if the client never holds up the call. */
  readonly timeoutAt: number
  /** The time spent waiting for the client. */
  clientMs: number
  upload: Pace.Pace | undefined
  download: Pace.Pace | undefined
  steppedAt: number
  /** The bytes moved in both directions, and when they last changed. */
  bytes: number
  activeAt: number
  /** When the pressure on the call began, if there is any. */
  pressedAt: number | undefined
}

export const make = (arrivedAt: number, timeoutAt: number): Lifetime => ({
  phase: "waiting",
  timeoutAt,
  clientMs: 0,
  upload: undefined,
  download: undefined,
  steppedAt: arrivedAt,
  bytes: 0,
  activeAt: arrivedAt,
  pressedAt: undefined
})

export const deadlineOf = (self: Lifetime): number => self.timeoutAt + self.clientMs

/** Why a call is ended. */
export type Cause = "no-response" | "too-long" | "idle" | "slow-client" | "drained"

export type Action =
  | "continue"
  /** The client sends its body slowly, or only listens, so the call should not keep other calls from its instance. */
  | "yield"
  /** The client reads slowly, so the rest of the response should be buffered. */
  | "buffer"
  /** Count the call as a connection and report that with `stream`, or end it if there are too many. */
  | "stream"
  | Cause

/** Records that the response head has arrived. */
export const respond = (self: Lifetime, now: number): void => {
  self.phase = "responding"
  // A call is rarely stepped while it waits for its function, and that time is not the client's.
  self.steppedAt = now
}

/** Records that the call has become a connection. Its drain time starts no earlier than this. */
export const stream = (self: Lifetime): void => {
  self.phase = "streaming"
  self.pressedAt = undefined
}

/** Records that the function has finished a response that is still buffered. */
export const flush = (self: Lifetime): void => {
  self.phase = "flushing"
}

export interface Tick {
  readonly now: number
  readonly pressure: Pressure
  readonly rules: Rules
}

export const step = (self: Lifetime, call: View, tick: Tick): Action => {
  const { now, pressure, rules } = tick
  const elapsedMs = now - self.steppedAt
  const bytes = call.sentBytes + call.uploadProgress
  if (bytes !== self.bytes) self.activeAt = now
  self.bytes = bytes
  self.steppedAt = now
  self.pressedAt = pressure === "none" ? undefined : self.pressedAt ?? now
  // The apps behind these connections expect to handle slow clients themselves.
  const isPaced = self.phase !== "streaming" || (rules.streams !== "at-once" && call.content !== "websocket")
  const client = isPaced ? awaitClient(self, call, tick, elapsedMs) : "continue"
  if (client === "slow-client" || client === "drained") return client
  switch (self.phase) {
    case "waiting":
      return isOverdue(self, call, tick) ? "no-response" : client
    case "responding":
      if (rules.streams === "at-once" || (now >= self.timeoutAt && outlastsTimeout(self, call, rules))) return "stream"
      if (isOverdue(self, call, tick)) return "too-long"
      return client === "continue" && call.isSubscription ? "yield" : client
    case "streaming":
      if (self.pressedAt !== undefined && now - self.pressedAt >= drainMsOf(call, tick)) return "drained"
      return now - self.activeAt >= rules.idleMs ? "idle" : client
    case "flushing":
      return client
  }
}

const outlastsTimeout = (self: Lifetime, call: View, { streams, timeoutMs }: Rules): boolean =>
  streams === "all" || (streams === "active" && self.timeoutAt - self.activeAt < timeoutMs / 2) ||
  (streams === "events" && call.content === "events")

const drainMsOf = (call: View, { pressure, rules }: Tick): number =>
  pressure === "replaced" && call.content === "sized" ? rules.transferDrainMs : rules.drainMs

/** Only the peer that runs a call can tell a slow link from a slow function. So while a large body is crossing that
 * link, the peer enforces the timeout, and this node only guards against a peer that never does. */
export const isOverdue = (self: Lifetime, call: View, { now, rules }: Pick<Tick, "now" | "rules">): boolean =>
  now >= deadlineOf(self) &&
  (call.node === undefined || self.bytes <= smallBytes || now - self.activeAt >= 2 * rules.timeoutMs)

const awaitClient = (self: Lifetime, call: View, { now, pressure, rules }: Tick, elapsedMs: number): Action => {
  const { awaited } = call
  if (awaited === undefined) return "continue"
  const pace = self[awaited] ??= new Pace.Pace()
  const isEnding = pressure === "closing" || now - (self.pressedAt ?? now) >= rules.transferDrainMs
  pace.wait(elapsedMs, awaited === "upload" ? call.uploadProgress : call.downloadProgress, isEnding)
  if (awaited === "upload" && self.phase !== "waiting" && pace.lagMs > steadyMs) return "continue"
  self.clientMs += elapsedMs
  const factor = call.isEntry ? 1 : peerFactor
  if (pace.lagMs > Pace.patienceMs(rules.timeoutMs) * factor) return isEnding ? "drained" : "slow-client"
  if (awaited === "upload") return pace.waitedMs >= slowMs ? "yield" : "continue"
  return pace.waitedMs >= slowMs * factor ? "buffer" : "continue"
}
