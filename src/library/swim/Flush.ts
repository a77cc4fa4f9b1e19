/** Hands this member's broadcasts to its peers before it leaves. PURE.
 *
 * An empty `Want` makes a peer report its position in one of our lanes, and we respond with the broadcasts that follow
 * that position. A peer that has confirmed everything can repair the others after we are gone.
 *
 * Invariants: M5 (the peers and the duration are bounded), M8 (unconfirmed broadcasts are reported). */
import * as Log from "./BroadcastLog.ts"
import * as Broadcasts from "./Broadcasts.ts"
import * as Core from "./Core.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Probe from "./Probe.ts"
import type * as Signal from "./Signal.ts"
import type { Flush, FlushPeer } from "./state/Departure.ts"
import * as JoinState from "./state/JoinState.ts"

/** A flush ends after `leaveTimeout` without progress, and after this many times `leaveTimeout` at the latest. */
export const maxTimeouts = 4

/** Whether a lane was in use shortly before `time`, or since. Regular repair has dealt with older broadcasts. */
const isRecent = (core: Core.Core, lane: Log.Lane, time: number): boolean =>
  lane.newsAt > time - core.params.broadcastAge

/** Lists the peers that may have been declared dead only because this member is cut off from them. */
const cutOff = (core: Core.Core, lanes: ReadonlyArray<Log.Lane>): ReadonlyArray<Member.MemberId> => {
  const { now, table } = core
  const ids: Array<Member.MemberId> = []
  Members.forEach(table, (row) => {
    if (Members.status(table, row) !== "dead") return
    const failedAt = now - Members.age(table, row, now)
    if (lanes.some((lane) => isRecent(core, lane, failedAt))) ids.push(Members.identity(table, row).id)
  })
  return ids.slice(0, Outgoing.smallCluster)
}

export const start = (core: Core.Core): void => {
  const { bootId, id: origin } = core.self
  const own = [0, 1].flatMap((lane) => Log.find(core.log, { origin, bootId, lane }) ?? [])
  const lanes = own.filter((lane) => core.table.active === 0 || isRecent(core, lane, core.now))
  core.flush = { lanes, peers: new Map(), startedAt: core.now, progressAt: core.now }
  if (lanes.length > 0) onTimer(core)
}

export const end = (core: Core.Core): void => {
  core.flush = undefined
}

/** Asks every peer that is behind for its position. */
export const onTimer = (core: Core.Core): void => {
  const { flush } = core
  if (flush === undefined) return
  for (const peer of peersOf(core, flush)) {
    for (const lane of flush.lanes) if (behind(peer, lane) > 0) send(core, peer, lane, [])
  }
  Core.timer(core, Math.min(100, core.params.gossipInterval), Core.Kind.flush)
}

/** Drops the peers that are gone, and adds others up to the size of a small cluster. */
const peersOf = (core: Core.Core, { peers }: Flush): ReadonlyArray<FlushPeer> => {
  const { table } = core
  for (const [id, { bootId, row }] of peers) {
    if (!Members.isActive(table, row) || Members.identity(table, row).bootId !== bootId) peers.delete(id)
  }

  const count = Math.min(table.active, Outgoing.smallCluster) - peers.size
  const accept = (row: number): boolean => !peers.has(Members.identity(table, row).id)
  for (const row of Members.sample(table, core.random, count, accept)) {
    const { bootId, id } = Members.identity(table, row)
    peers.set(id, { row, bootId, positions: [], heardAt: core.now, sentAt: -Infinity })
  }
  return [...peers.values()]
}

const behind = (peer: FlushPeer, lane: Log.Lane): number => lane.next - (peer.positions[lane.lane] ?? 0)

const send = (
  core: Core.Core,
  peer: FlushPeer,
  lane: Log.Lane,
  broadcasts: ReadonlyArray<Message.Message>
): void => {
  const { bootId, id } = core.self
  const have = new Uint8Array(0)
  const want: Message.Want = { _tag: "Want", from: id, origin: id, bootId, lane: lane.lane, low: lane.next, have }
  const { address } = Members.identity(core.table, peer.row)
  const messages = [Broadcasts.haveOf(core, lane), ...broadcasts, want]
  Outgoing.sendOnly(core, address, messages)
  Probe.checkPath(core, peer.row, messages)
}

/** Records a peer's progress in one of our lanes, and sends it the next broadcasts. */
export const onReport = (core: Core.Core, message: Message.Have | Message.Want): void => {
  const { flush } = core
  if (flush === undefined) return

  const peer = flush.peers.get(message.from)
  const lane = Log.find(core.log, message)
  if (peer === undefined || lane === undefined || !flush.lanes.includes(lane)) return

  peer.heardAt = core.now
  // Only `next` rules out gaps. The highest broadcast that the peer has seen does not.
  if (message._tag === "Want" || message.next === undefined) return

  const { gossipInterval } = core.params
  const position = Math.min(lane.next, message.next)
  const hasAdvanced = position > (peer.positions[lane.lane] ?? -1)
  if (hasAdvanced) {
    peer.positions[lane.lane] = position
    flush.progressAt = core.now
  }

  if (behind(peer, lane) === 0 || (!hasAdvanced && core.now - peer.sentAt < gossipInterval / 2)) return
  peer.sentAt = core.now
  send(core, peer, lane, Broadcasts.retained(core, lane, position, Math.min(lane.next, position + Broadcasts.window)))
}

/** Returns `undefined` while the flush is in progress, and otherwise its result. */
export const outcome = (
  core: Core.Core,
  flush: Flush
): { readonly unconfirmed?: Signal.Unconfirmed } | undefined => {
  const { lanes, progressAt, startedAt } = flush
  if (lanes.length === 0) return {}

  const { now, params: { leaveTimeout, probeTimeout } } = core
  const missing = (peer?: FlushPeer): number =>
    lanes.reduce((sum, lane) => sum + (peer === undefined ? lane.next : behind(peer, lane)), 0)
  const isLate = now >= Math.min(progressAt + leaveTimeout, startedAt + maxTimeouts * leaveTimeout)

  const peers = peersOf(core, flush)
  if (peers.length === 0) {
    const isJoining = JoinState.isWaiting(core.joining)
    if (isJoining && !isLate) return undefined

    const members = cutOff(core, lanes)
    if (!isJoining && members.length === 0) return {}
    const cause = isJoining ? "not-joined" : "unreachable"
    return { unconfirmed: { broadcasts: missing(), members, holders: 0, cause } }
  }

  const pending = peers.filter((peer) => missing(peer) > 0)
  if (pending.length === 0) return {}

  const holders = peers.length - pending.length
  const areSilent = pending.every((peer) => now - peer.heardAt >= probeTimeout)
  // Do not wait long for a crashed peer if another peer can take over.
  if (!isLate && !(areSilent && holders > 0)) return undefined

  const members = pending.map(({ row }) => Members.identity(core.table, row).id)
  const broadcasts = Math.max(...pending.map(missing))
  return { unconfirmed: { broadcasts, members, holders, cause: areSilent ? "unreachable" : "timeout" } }
}
