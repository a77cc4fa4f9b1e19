/** Membership metrics. Counters are plain numbers that are read at scrape time, which keeps packet handling cheap.
 *
 * Metrics are not labeled with the member's name. If a process runs several members, give each member its own
 * `Metric.CurrentMetricAttributes` or `Metric.MetricRegistry`. Otherwise, only the last member's metrics are
 * exported. */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type * as Scope from "effect/Scope"
import type { Status } from "../swim/Member.ts"
import type { Health } from "../swim/Swim.ts"

/** Totals since the layer was built, except for `streamsOpen` and `mailbox`, which are current values. */
export interface Statistics {
  /** Datagrams received. */
  readonly datagramsIn: number
  /** Datagrams sent. */
  readonly datagramsOut: number
  /** Datagram payload bytes received. */
  readonly bytesIn: number
  /** Datagram payload bytes sent. */
  readonly bytesOut: number
  /** Datagrams dropped because the local receive buffer was full. */
  readonly datagramsDropped: number
  /** Datagrams that the operating system refused to send, by reason (`Transport.NotSent`). */
  readonly datagramsUnsent: Readonly<Record<string, number>>
  /** How many times the datagram socket was reopened after a failure. */
  readonly socketsReopened: number
  /** State exchanges that peers opened. */
  readonly streamsAccepted: number
  /** State exchanges that this member opened. */
  readonly streamsDialed: number
  /** State exchanges in progress. */
  readonly streamsOpen: number
  /** State exchanges that failed to connect or were cut short. */
  readonly streamsFailed: number
  /** Suspicions observed by this member. */
  readonly suspicionsRaised: number
  /** Suspicions that turned out to be wrong. */
  readonly suspicionsRefuted: number
  /** Suspicions that led to a member being declared dead. */
  readonly suspicionsConfirmed: number
  /** Snapshots sent to `changes` readers that fell behind. */
  readonly resyncs: number
  /** User messages delivered to readers. */
  readonly messagesDelivered: number
  /** User messages skipped because they had no local reader. */
  readonly messagesSkipped: number
  /** Iterations of the input loop. */
  readonly turns: number
  /** Inputs currently queued. */
  readonly mailbox: number
  /** Rejected inputs and commands, by reason. */
  readonly rejected: Readonly<Record<string, number>>
}

const noop = () => {}

/** The mutable counters behind `Statistics`. */
export class Counters {
  datagramsIn = 0
  datagramsOut = 0
  bytesIn = 0
  bytesOut = 0
  streamsAccepted = 0
  streamsDialed = 0
  streamsFailed = 0
  suspicionsRaised = 0
  suspicionsRefuted = 0
  suspicionsConfirmed = 0
  messagesDelivered = 0
  messagesSkipped = 0
  turns = 0
  readonly rejected = new Map<string, number>()
  readonly unsent = new Map<string, number>()
  /** The round-trip times of the latest acknowledged pings, in milliseconds. */
  readonly roundTrips: Array<number> = []
  /** Called with the round-trip time of each acknowledged ping. */
  onRoundTrip: (millis: number) => void = noop
  /** Called the first time a rejection reason occurs. */
  onReason: (reason: string) => void = noop

  /** Counts a rejection. After 64 distinct reasons, new ones are counted as "other". */
  reject(reason: string): void {
    const known = this.rejected.get(reason)
    if (known !== undefined) {
      this.rejected.set(reason, known + 1)
      return
    }
    if (this.rejected.size >= maxReasons && reason !== otherReason) return this.reject(otherReason)
    this.rejected.set(reason, 1)
    this.onReason(reason)
  }
}

const unsentReasons = ["too-large", "unreachable", "refused", "forbidden", "no-address", "closed", "unknown"]
const maxReasons = 64
const otherReason = "other"

export const members = Metric.gauge("shoal_members", { description: "Known members, by status" })
export const suspicions = Metric.counter("shoal_suspicions_total", {
  description: "Suspected member failures observed by this node, by outcome",
  incremental: true
})
export const datagrams = Metric.counter("shoal_datagrams_total", {
  description: "Gossip datagrams, by direction",
  incremental: true
})
export const datagramBytes = Metric.counter("shoal_datagram_bytes_total", {
  description: "Total size of gossip datagrams in bytes, by direction",
  incremental: true
})
export const datagramsDropped = Metric.counter("shoal_datagrams_dropped_total", {
  description: "Datagrams lost because the receive buffer was full",
  incremental: true
})
export const datagramsUnsent = Metric.counter("shoal_datagrams_unsent_total", {
  description: "Datagrams that the operating system refused to send, by reason",
  incremental: true
})
export const socketsReopened = Metric.counter("shoal_sockets_reopened_total", {
  description: "Number of times the gossip socket was reopened after a failure",
  incremental: true
})
export const rejected = Metric.counter("shoal_membership_rejected_total", {
  description: "Rejected membership messages and commands, by reason",
  incremental: true
})
export const streams = Metric.counter("shoal_membership_streams_total", {
  description: "State exchange streams, by kind",
  incremental: true
})
export const messages = Metric.counter("shoal_messages_total", {
  description: "User messages received, by outcome",
  incremental: true
})
export const mailbox = Metric.gauge("shoal_membership_mailbox", {
  description: "Messages and commands queued for the membership protocol"
})
export const gossipQueue = Metric.gauge("shoal_gossip_queue", {
  description: "Messages waiting to be gossiped, by kind"
})
export const score = Metric.gauge("shoal_membership_health_score", {
  description: "Local health score (Lifeguard): 0 is healthy, and higher scores lengthen probe timeouts"
})
export const detours = Metric.gauge("shoal_membership_detours", {
  description: "Peers not directly reachable over UDP, by fallback route (relays, streams or nothing)"
})
export const quarantined = Metric.gauge("shoal_members_quarantined", {
  description: "Members quarantined for repeatedly failing and rejoining"
})
export const failures = Metric.counter("shoal_membership_loops_died_total", {
  description: "Background membership tasks that crashed with an internal error",
  incremental: true
})
export const probeRtt = Metric.histogram("shoal_probe_rtt_milliseconds", {
  description: "Round-trip time of acknowledged pings",
  boundaries: [0.25, 0.5, 1, 2, 5, 10, 20, 50, 100, 200, 500, 1000]
})

/** The values to read at scrape time. */
export interface Sources {
  readonly counters: Counters
  readonly membersByStatus: () => Readonly<Record<Status, number>>
  readonly mailbox: () => number
  readonly health: () => Health
  readonly dropped: () => number
  readonly reopened: () => number
}

type Read = (sources: Sources) => number
type Series = (sources: Sources, context: Context.Context<never>) => Metric.Registration

/** Defines a counter series. The metric is created once and shared, so that its key is not recomputed for every member
 * in the process. */
const count = (base: Metric.Counter<number>, attributes: Record<string, string>, read: Read): Series => {
  const metric = Metric.counter(base.id, { description: base.description, attributes, incremental: true })
  return (sources, context) =>
    Metric.registerUnsafe(metric, context, {
      get: () => ({ count: read(sources), incremental: true }),
      update: noop,
      modify: noop
    })
}

const gauge = (base: Metric.Gauge<number>, attributes: Record<string, string>, read: Read): Series => {
  const metric = Metric.gauge(base.id, { description: base.description, attributes })
  return (sources, context) =>
    Metric.registerUnsafe(metric, context, {
      get: () => ({ value: read(sources) }),
      update: noop,
      modify: noop
    })
}

const routes = (by: "relays" | "streams" | "nothing"): Read => ({ health }) =>
  health().routes.filter(({ relayed, stream }) => by === (relayed ? "relays" : stream ? "streams" : "nothing")).length

const all: ReadonlyArray<Series> = [
  ...(["alive", "suspect", "dead", "left"] as const).map((status) =>
    gauge(members, { status }, ({ membersByStatus }) => membersByStatus()[status])
  ),
  count(datagrams, { direction: "in" }, ({ counters }) => counters.datagramsIn),
  count(datagrams, { direction: "out" }, ({ counters }) => counters.datagramsOut),
  count(datagramBytes, { direction: "in" }, ({ counters }) => counters.bytesIn),
  count(datagramBytes, { direction: "out" }, ({ counters }) => counters.bytesOut),
  count(datagramsDropped, {}, ({ dropped }) => dropped()),
  count(socketsReopened, {}, ({ reopened }) => reopened()),
  ...unsentReasons.map((reason) =>
    count(datagramsUnsent, { reason }, ({ counters }) => counters.unsent.get(reason) ?? 0)
  ),
  count(suspicions, { outcome: "raised" }, ({ counters }) => counters.suspicionsRaised),
  count(suspicions, { outcome: "refuted" }, ({ counters }) => counters.suspicionsRefuted),
  count(suspicions, { outcome: "confirmed" }, ({ counters }) => counters.suspicionsConfirmed),
  count(streams, { kind: "accepted" }, ({ counters }) => counters.streamsAccepted),
  count(streams, { kind: "dialed" }, ({ counters }) => counters.streamsDialed),
  count(streams, { kind: "failed" }, ({ counters }) => counters.streamsFailed),
  count(messages, { outcome: "delivered" }, ({ counters }) => counters.messagesDelivered),
  count(messages, { outcome: "skipped" }, ({ counters }) => counters.messagesSkipped),
  count(messages, { outcome: "missed" }, ({ health }) => health().broadcastsMissed),
  gauge(mailbox, {}, (sources) => sources.mailbox()),
  gauge(score, {}, ({ health }) => health().score),
  gauge(quarantined, {}, ({ health }) => health().quarantined.length),
  ...(["relays", "streams", "nothing"] as const).map((by) => gauge(detours, { by }, routes(by))),
  gauge(gossipQueue, { kind: "updates" }, ({ health }) => health().updatesQueued),
  gauge(gossipQueue, { kind: "broadcasts" }, ({ health }) => health().broadcastsQueued)
]

/** Exports the counters as metrics until the scope closes. */
export const register = Effect.fnUntraced(function*(sources: Sources): Effect.fn.Return<void, never, Scope.Scope> {
  const context = yield* Effect.context<never>()
  const { counters } = sources
  const registrations = all.map((series) => series(sources, context))
  const registerReason = (reason: string) => {
    const series = count(rejected, { reason }, () => counters.rejected.get(reason) ?? 0)
    registrations.push(series(sources, context))
  }
  for (const reason of counters.rejected.keys()) registerReason(reason)
  counters.onReason = registerReason
  counters.onRoundTrip = (millis) => probeRtt.updateUnsafe(millis, context)
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      counters.onReason = noop
      counters.onRoundTrip = noop
      for (const registration of registrations) registration.remove()
    })
  )
})
