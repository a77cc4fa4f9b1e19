/** Protocol settings, presets and validation. Durations are in milliseconds and sizes in bytes. Use the same values
 * on every member unless a setting says otherwise. PURE. */
import * as Result from "effect/Result"

/** Protocol settings. Start from the `lan`, `wan` or `local` preset, and check changes with `validate`. */
export interface Params {
  /** Milliseconds between probes. Each member probes one peer per interval. */
  readonly probeInterval: number
  /** Milliseconds to wait for a direct ack before trying relays. Must be less than `probeInterval`. */
  readonly probeTimeout: number
  /** The number of relays to use when a direct ping times out. */
  readonly relays: number
  /** The number of relays to use instead of `relays` while more than 10% of this member's probes are being lost. */
  readonly relaysUnderLoss: number
  /** Milliseconds between gossip rounds. */
  readonly gossipInterval: number
  /** The number of members to gossip to in each round. */
  readonly gossipFanout: number
  /** New updates are forwarded eagerly, without waiting for the next gossip round. This is the delay before they are
   * forwarded, in milliseconds. 0 disables eager forwarding. */
  readonly eagerDelay: number
  /** The maximum number of eagerly forwarded packets per gossip interval. May differ between members. */
  readonly eagerBudget: number
  /** Scales the minimum suspicion timeout, which is `suspicionAlpha * max(1, log10 n) * probeInterval` in a cluster of
   * `n` members. Must be at least 2. */
  readonly suspicionAlpha: number
  /** The maximum suspicion timeout, as a multiple of the minimum. */
  readonly suspicionBeta: number
  /** Scales how many times a member sends each update. In a cluster of `n` members, the limit is
   * `retransmit * ceil(log10(n + 1))`. `tunedGossip` adjusts this limit. */
  readonly retransmit: number
  /** Milliseconds between periodic state exchanges. Scaled up in clusters of more than 32 members. */
  readonly pushPullInterval: number
  /** How long to remember members that failed or left, in milliseconds. */
  readonly tombstoneRetention: number
  /** How long to keep contacting failed members, in milliseconds. Capped by `tombstoneRetention`. */
  readonly rejoinFor: number
  /** The maximum number of failed or departed members to remember. The oldest are evicted first. */
  readonly maxTombstones: number
  /** The maximum number of members, including those that failed or left. */
  readonly maxMembers: number
  /** The maximum datagram size in bytes, excluding IP and UDP headers. */
  readonly datagramBudget: number
  /** Lengthen the probe interval and timeout while this member's own health is poor (a Lifeguard extension). */
  readonly awareness: boolean
  /** The upper limit of the local health score. A higher score means worse health. */
  readonly awarenessMax: number
  /** Have relays send a `Nack` when the target does not respond. */
  readonly nacks: boolean
  /** When pinging a suspect, tell it about the suspicion so that it can refute it sooner (a Lifeguard extension). */
  readonly buddy: boolean
  /** Ask peers for newer information about a suspect before declaring it dead, even if a peer already has. While this
   * member is missing its own probes, also send them its verdicts only as suspicions. */
  readonly askFirst: boolean
  /** When a peer gossips outdated state, reply with the current state. When a ping comes from an unknown member, ask
   * that member to identify itself. */
  readonly corrections: boolean
  /** Have a few members probe a new suspect immediately. */
  readonly confirmProbes: boolean
  /** Process all received packets before acting on a timeout. */
  readonly drainThenJudge: boolean
  /** When a direct ping times out, retry over a stream as well as through relays. */
  readonly streamPing: boolean
  /** In a cluster of up to 64 members, send joins, leaves and failures directly to every member. */
  readonly tellAll: boolean
  /** Enable gossip optimizations. Updates are retransmitted more often in clusters of fewer than ten members, and less
   * often in large clusters with packet loss. Older updates are sent first, and each round prefers members that were
   * not contacted recently. */
  readonly tunedGossip: boolean
  /** When joining, fetch a peer's member list before announcing this member. If false, the member announces itself
   * immediately and gossips every entry that it receives. */
  readonly readFirst: boolean
  /** If a timer fires more than this many milliseconds late, the member assumes that its process was paused and
   * postpones all deadlines. */
  readonly lateness: number
  /** The number of acks to wait for when leaving. */
  readonly leaveAcks: number
  /** How long to wait for acks when leaving, and for progress while flushing broadcasts, in milliseconds. */
  readonly leaveTimeout: number
  /** A join or a digest mismatch triggers an extra state exchange. This is the minimum time between such exchanges, in
   * milliseconds. 0 disables them. */
  readonly settleInterval: number
  /** The timeout for a state exchange, in milliseconds. */
  readonly streamTimeout: number
  /** The maximum number of concurrent state exchanges in each direction. */
  readonly maxStreams: number
  /** The maximum size of the broadcast queue, in bytes. The retransmission log has its own limit of the same size. */
  readonly broadcastBytes: number
  /** How long a broadcast is gossiped and retained, in milliseconds. */
  readonly broadcastAge: number
  /** The fraction of each packet reserved for queued user broadcasts, from 0 to 0.9. */
  readonly broadcastShare: number
}

/** Preset for a single data center. */
export const lan: Params = {
  probeInterval: 1000,
  probeTimeout: 500,
  relays: 3,
  relaysUnderLoss: 6,
  gossipInterval: 200,
  gossipFanout: 3,
  eagerDelay: 2,
  eagerBudget: 30,
  suspicionAlpha: 4,
  suspicionBeta: 6,
  retransmit: 4,
  pushPullInterval: 30_000,
  tombstoneRetention: 24 * 3_600_000,
  rejoinFor: 24 * 3_600_000,
  maxTombstones: 4096,
  maxMembers: 65_536,
  datagramBudget: 1400,
  awareness: true,
  awarenessMax: 8,
  nacks: true,
  buddy: true,
  askFirst: true,
  corrections: true,
  confirmProbes: true,
  drainThenJudge: true,
  streamPing: true,
  tellAll: true,
  tunedGossip: true,
  readFirst: true,
  lateness: 100,
  leaveAcks: 3,
  leaveTimeout: 2000,
  settleInterval: 1500,
  streamTimeout: 10_000,
  maxStreams: 64,
  broadcastBytes: 4 * 1024 * 1024,
  broadcastAge: 60_000,
  broadcastShare: 0.25
}

/** Preset for members that are connected over the internet. */
export const wan: Params = {
  ...lan,
  probeInterval: 5000,
  probeTimeout: 3000,
  gossipInterval: 500,
  gossipFanout: 4,
  suspicionAlpha: 6,
  pushPullInterval: 60_000,
  leaveTimeout: 5000,
  streamTimeout: 30_000
}

/** Preset for several members on one machine. */
export const local: Params = {
  ...lan,
  probeTimeout: 200,
  relays: 1,
  gossipInterval: 100,
  suspicionAlpha: 3,
  retransmit: 2,
  pushPullInterval: 15_000
}

/** Settings that cannot change at runtime because they determine table and buffer sizes. */
export const fixed: ReadonlyArray<keyof Params> = [
  "tombstoneRetention",
  "maxMembers",
  "awareness",
  "awarenessMax",
  "tunedGossip",
  "streamTimeout",
  "maxStreams",
  "broadcastBytes",
  "broadcastAge"
]

/** An invalid setting and the rule it violates. */
export interface Invalid {
  readonly field: keyof Params
  readonly rule: string
}

/** The member table stores times as 32-bit counts of 100 ms. They overflow after 13 years, which must cover both the
 * retention period and the process's uptime. */
const maxRetention = 366 * 24 * 3_600_000

const rules: ReadonlyArray<readonly [keyof Params, string, (p: Params) => boolean]> = [
  ["probeInterval", "at least 10 ms", (p) => p.probeInterval >= 10],
  ["probeTimeout", "above 0 and below probeInterval", (p) => p.probeTimeout > 0 && p.probeTimeout < p.probeInterval],
  ["relays", "0 to 32", (p) => p.relays >= 0 && p.relays <= 32],
  ["relaysUnderLoss", "at least relays, at most 32", (p) => p.relaysUnderLoss >= p.relays && p.relaysUnderLoss <= 32],
  ["gossipInterval", "at least 1 ms", (p) => p.gossipInterval >= 1],
  ["gossipFanout", "1 to 32", (p) => p.gossipFanout >= 1 && p.gossipFanout <= 32],
  ["eagerDelay", "0 (off) to gossipInterval", (p) => p.eagerDelay >= 0 && p.eagerDelay <= p.gossipInterval],
  ["eagerBudget", "at least gossipFanout", (p) => p.eagerBudget >= p.gossipFanout],
  ["suspicionAlpha", "at least 2", (p) => p.suspicionAlpha >= 2],
  ["suspicionBeta", "at least 1", (p) => p.suspicionBeta >= 1],
  ["retransmit", "1 to 64", (p) => p.retransmit >= 1 && p.retransmit <= 64],
  ["pushPullInterval", "at least probeInterval", (p) => p.pushPullInterval >= p.probeInterval],
  [
    "tombstoneRetention",
    "between twice pushPullInterval and one year",
    (p) => p.tombstoneRetention >= 2 * p.pushPullInterval && p.tombstoneRetention <= maxRetention
  ],
  ["rejoinFor", "0 (off) or more", (p) => p.rejoinFor >= 0],
  ["maxTombstones", "at least 16", (p) => p.maxTombstones >= 16],
  ["maxMembers", "16 to 1,000,000", (p) => p.maxMembers >= 16 && p.maxMembers <= 1_000_000],
  // The largest Alive (512 bytes of metadata, 128-byte name) must fit in a packet with a ping.
  ["datagramBudget", "1200 to 65507 bytes", (p) => p.datagramBudget >= 1200 && p.datagramBudget <= 65_507],
  ["awarenessMax", "0 to 64", (p) => p.awarenessMax >= 0 && p.awarenessMax <= 64],
  ["lateness", "above 0", (p) => p.lateness > 0],
  ["leaveAcks", "at least 1", (p) => p.leaveAcks >= 1],
  ["leaveTimeout", "above 0", (p) => p.leaveTimeout > 0],
  ["streamTimeout", "at least probeTimeout", (p) => p.streamTimeout >= p.probeTimeout],
  [
    "settleInterval",
    "0 (off) to pushPullInterval",
    (p) => p.settleInterval >= 0 && p.settleInterval <= p.pushPullInterval
  ],
  ["maxStreams", "at least 2", (p) => p.maxStreams >= 2],
  ["broadcastBytes", "at least datagramBudget", (p) => p.broadcastBytes >= p.datagramBudget],
  ["broadcastAge", "at least gossipInterval", (p) => p.broadcastAge >= p.gossipInterval],
  ["broadcastShare", "0 to 0.9", (p) => p.broadcastShare >= 0 && p.broadcastShare <= 0.9]
]

/** Returns the settings if they are valid, or fails with the first rule they violate. */
export const validate = (params: Params): Result.Result<Params, Invalid> => {
  for (const key of Object.keys(params) as Array<keyof Params>) {
    const value = params[key]
    if (typeof value === "number" && !Number.isFinite(value)) {
      return Result.fail({ field: key, rule: "a finite number" })
    }
  }
  for (const [field, rule, holds] of rules) if (!holds(params)) return Result.fail({ field, rule })
  return Result.succeed(params)
}

/** How many times a member sends each update in a cluster of `n` members. With `tunedGossip`, `n` is treated as at
 * least 10. Smaller clusters would otherwise send each update only four times, and one update in seven would fail
 * to reach every member. */
export const transmitLimit = (params: Params, n: number): number =>
  params.retransmit * Math.max(params.tunedGossip ? 2 : 1, Math.ceil(Math.log10(n + 1)))

/** The minimum suspicion timeout in a cluster of `n` members, in milliseconds. */
export const suspicionMin = (params: Params, n: number): number =>
  params.suspicionAlpha * Math.max(1, Math.log10(Math.max(1, n))) * params.probeInterval

/** How many independent confirmations reduce the suspicion timeout to its minimum in a cluster of `n` members. */
export const confirmations = (params: Params, n: number): number => {
  const k = Math.max(1, Math.floor(params.suspicionAlpha) - 2)
  return Math.max(0, Math.min(k, n - 2))
}

/** Milliseconds between periodic state exchanges in a cluster of `n` members. */
export const pushPullEvery = (params: Params, n: number): number =>
  n <= 32 ? params.pushPullInterval : params.pushPullInterval * (Math.ceil(Math.log2(n) - 5) + 1)
