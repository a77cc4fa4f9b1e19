/** Failure detection. Pings one member per interval, falls back to relays on timeout, and suspects the member if no
 * ack arrives by the end of the interval. PURE.
 *
 * Invariants: M3 (one regular probe per interval, in shuffled round-robin order). */
import * as Awareness from "./Awareness.ts"
import * as Core from "./Core.ts"
import * as DatagramSize from "./DatagramSize.ts"
import type * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Outgoing from "./Outgoing.ts"
import * as Prng from "./Prng.ts"
import * as Routes from "./Routes.ts"
import * as Rumor from "./Rumor.ts"
import * as Spread from "./Spread.ts"
import type { Probe } from "./state/ProbeState.ts"
import type * as SuspicionState from "./state/SuspicionState.ts"
import * as Suspicion from "./Suspicion.ts"

const maxRelays = 1024
const maxExtra = 16
/** A relay sends a nack if the target has not responded after this fraction of the probe's remaining time. */
const nackAt = 0.8

const interval = (core: Core.Core): number => core.params.probeInterval * Awareness.factor(core.awareness)
const timeout = (core: Core.Core): number => core.params.probeTimeout * Awareness.factor(core.awareness)

const relayCount = (core: Core.Core): number =>
  Awareness.isLossy(core.awareness) ? core.params.relaysUnderLoss : core.params.relays

// Pings

export const ping = (core: Core.Core, seq: number, target: Member.MemberId): Message.Ping => ({
  _tag: "Ping",
  seq,
  target,
  from: core.self.id,
  bootId: core.self.bootId,
  digest: Core.digest(core)
})

/** Adds a `Suspect` message to a ping if the target is a suspect, so that the target can refute the suspicion
 * quickly. */
export const withAccusation = (core: Core.Core, row: number, ping: Message.Ping): ReadonlyArray<Message.Message> => {
  const suspicion = core.params.buddy ? core.suspicions.byRow.get(row) : undefined
  return suspicion === undefined ? [ping] : [ping, Suspicion.message(core, suspicion)]
}

/** Call with each retransmission. If it needs a large datagram, that may be why the original was lost. */
export const checkPath = (core: Core.Core, row: number, resent: ReadonlyArray<Message.Message>): void => {
  const bytes = resent.reduce((sum, message) => sum + core.sizeOf(message), core.overhead)
  if (bytes <= DatagramSize.safe) return

  const peer = Members.identity(core.table, row)
  DatagramSize.verify(core, peer, () => ping(core, Core.nextSeq(core), peer.id))
}

// The steps of a probe

/** Finishes the current probe and starts the next. */
export const onTick = (core: Core.Core): void => {
  const { probing } = core
  if (probing.current !== undefined) finish(core, probing.current)

  const row = core.status === "alive" ? Members.nextProbe(core.table, core.random) : -1
  probing.current = row >= 0 ? begin(core, row, true) : undefined
  Core.timer(core, probing.current?.interval ?? interval(core), Core.Kind.probe)
}

const begin = (core: Core.Core, row: number, regular: boolean): Probe => {
  const target = Members.identity(core.table, row)
  const probe: Probe = {
    seq: Core.nextSeq(core),
    row,
    bootId: target.bootId,
    incarnation: Members.incarnation(core.table, row),
    regular,
    requested: false,
    refused: false,
    sentAt: core.now,
    interval: interval(core),
    timeout: timeout(core),
    acked: false,
    direct: false,
    late: false,
    relayed: false,
    streamed: false,
    relays: [],
    relaySeq: 0,
    nacks: 0
  }
  core.probing.running.set(probe.seq, probe)

  Outgoing.send(core, target.address, withAccusation(core, row, ping(core, probe.seq, target.id)))
  Core.timer(core, probe.timeout, Core.Kind.probeTimeout, probe.seq)
  return probe
}

/** Retries a timed-out ping through relays and over a stream. */
export const onTimeout = (core: Core.Core, seq: number, openStream: (core: Core.Core, probe: Probe) => void): void => {
  const probe = core.probing.running.get(seq)
  if (probe === undefined || probe.acked || !isCurrent(core, probe)) return

  const accept = (row: number): boolean => row !== probe.row && !core.suspicions.byRow.has(row)
  probe.relays = Members.sample(core.table, core.random, relayCount(core), accept)
  // Relays get their own sequence number, so we can tell relayed acks from late direct acks whatever their source.
  if (probe.relays.length > 0) probe.relaySeq = Core.nextSeq(core)

  const { address, id: target } = Members.identity(core.table, probe.row)
  const left = Math.max(1, Math.round(probe.sentAt + probe.interval - core.now))
  for (const row of probe.relays) {
    const request: Message.PingReq = { _tag: "PingReq", seq: probe.relaySeq, target, address, from: core.self.id, left }
    Outgoing.send(core, Members.identity(core.table, row).address, [request])
  }

  if (core.params.streamPing) openStream(core, probe)
}

/** Handles an ack for one of our probes, or for a ping we are relaying. */
export const onAck = (core: Core.Core, seq: number, by: "datagram" | "stream"): void => {
  if (core.probing.relays.has(seq)) return relayAck(core, seq)

  const probe = core.probing.running.get(seq) ?? findRelayed(core, seq)
  if (probe === undefined) return

  const isInTime = core.now - probe.sentAt <= probe.timeout
  if (probe.relaySeq === seq) probe.relayed = true
  else if (by === "stream") probe.streamed = true
  else if (!isInTime) probe.late = true

  // Relays are used only after the timeout, so an earlier ack must be direct.
  if (!probe.acked) probe.direct = isInTime
  probe.acked = true
}

export const onNack = (core: Core.Core, seq: number): void => {
  const probe = findRelayed(core, seq)
  if (probe !== undefined && probe.nacks < probe.relays.length) probe.nacks++
}

export const onRefused = (core: Core.Core, seq: number): void => {
  const probe = core.probing.running.get(seq)
  if (probe !== undefined) probe.refused = true
}

const findRelayed = (core: Core.Core, relaySeq: number): Probe | undefined =>
  relaySeq === 0 ? undefined : core.probing.running.values().find((probe) => probe.relaySeq === relaySeq)

/** Ends a probe's interval. One without an ack is judged only after the waiting packets have been read. */
const finish = (core: Core.Core, probe: Probe): void => {
  if (probe.acked) succeed(core, probe)
  else core.probing.overdue.push(probe)
}

/** Suspects the targets of failed probes. Call after processing all received packets. `onFailure` gets the target if a
 * call depends on it. */
export const judge = (core: Core.Core, onFailure: (core: Core.Core, needed?: Member.Run) => void): void => {
  for (const probe of core.probing.overdue.splice(0)) {
    if (probe.acked) succeed(core, probe)
    else fail(core, probe, onFailure)
  }
}

const succeed = (core: Core.Core, probe: Probe): void => {
  core.probing.running.delete(probe.seq)
  // Extra probes go to peers that are in doubt, so they say little about our own health.
  if (!probe.regular) return

  Routes.record(core, probe)
  Awareness.apply(core.awareness, -1)
  Awareness.record(core.awareness, !probe.direct)
}

const fail = (core: Core.Core, probe: Probe, onFailure: (core: Core.Core, needed?: Member.Run) => void): void => {
  core.probing.running.delete(probe.seq)
  if (core.status !== "alive" || !isCurrent(core, probe)) return

  if (probe.regular) {
    Routes.record(core, probe)
    Awareness.record(core.awareness, true)
    Awareness.apply(core.awareness, penalty(core, probe))
  }

  // The target raised its incarnation during the probe, so it is alive and this result is outdated.
  if (Members.incarnation(core.table, probe.row) > probe.incarnation) return

  // A failed call, a refused connection and silence together leave no need to wait for a refutation.
  const hasExited = probe.requested && probe.refused
  const peer = { id: Members.identity(core.table, probe.row).id, bootId: probe.bootId, incarnation: probe.incarnation }
  // The gossip queue holds one claim per member, so another accuser's may have replaced ours before it was sent.
  if (Suspicion.awaitsConfirmations(core, probe.row)) {
    Spread.update(core, peer.id, { _tag: "Suspect", ...peer, from: core.self.id })
  }
  Rumor.claim(core, peer, hasExited ? "dead" : "suspect", { spread: true })

  if (probe.requested) onFailure(core, peer)
  else if (probe.regular) onFailure(core)
}

/** Whether the probe's target is still active and has not restarted. */
const isCurrent = (core: Core.Core, probe: Probe): boolean =>
  Members.isActive(core.table, probe.row) && Members.identity(core.table, probe.row).bootId === probe.bootId

/** How much a failed probe worsens our health score. */
const penalty = (core: Core.Core, probe: Probe): number => {
  if (!core.params.nacks || probe.relays.length === 0) return 1
  // A single nack proves that our network works.
  if (probe.nacks > 0) return 0

  // No relay responded, so the problem is probably local. A relay that has become suspect is no evidence of that.
  return probe.relays.filter((row) => Members.isActive(core.table, row) && !core.suspicions.byRow.has(row)).length
}

/** Adjusts the probes' send times so that a process pause does not count toward their timeouts. */
export const shift = (core: Core.Core, by: number): void => {
  for (const probe of core.probing.running.values()) probe.sentAt += by
}

// Extra probes

/** Probes a member outside the regular order, unless too many probes are running. Returns that member's probe. */
const startExtra = (core: Core.Core, row: number): Probe | undefined => {
  let extras = 0
  for (const probe of core.probing.running.values()) {
    if (probe.row === row) return probe
    if (!probe.regular) extras++
  }
  if (extras >= maxExtra) return undefined

  const probe = begin(core, row, false)
  Core.timer(core, probe.interval, Core.Kind.extraEnd, probe.seq)
  return probe
}

export const onExtraEnd = (core: Core.Core, seq: number): void => {
  const probe = core.probing.running.get(seq)
  if (probe !== undefined) finish(core, probe)
}

/** Probes a peer that has failed a call. */
export const request = (core: Core.Core, row: number): void => {
  const probe = startExtra(core, row)
  if (probe !== undefined) probe.requested = true
}

/** Decides at random whether to probe a new suspect. The odds are set so that about `needed + 1` members across the
 * cluster do so. */
export const maybeConfirm = (core: Core.Core, row: number): void => {
  if (!core.params.confirmProbes || core.status !== "alive") return

  const suspicion = core.suspicions.byRow.get(row)
  // Neither the suspect nor its accuser can confirm the suspicion.
  const candidates = Core.clusterSize(core) - 2
  if (suspicion === undefined || suspicion.needed === 0 || candidates < 1) return

  if (Prng.float(core.random) * candidates < suspicion.needed + 1) startExtra(core, row)
}

/** Shortly before a suspicion expires, pings the suspect again and asks a few peers for newer state. */
export const ask = (core: Core.Core, { bootId, incarnation, row }: SuspicionState.Suspicion): void => {
  const { address, id } = Members.identity(core.table, row)
  Outgoing.send(core, address, withAccusation(core, row, ping(core, Core.nextSeq(core), id)))

  const count = Math.max(1, relayCount(core))
  for (const peer of Members.sample(core.table, core.random, count, (other) => other !== row)) {
    const question: Message.Ask = { _tag: "Ask", id, bootId, incarnation, from: core.self.id }
    Outgoing.send(core, Members.identity(core.table, peer).address, [question])
  }
}

// Relaying for other members

export const onPingReq = (core: Core.Core, message: Message.PingReq, from: Member.Address): void => {
  const { relays } = core.probing
  if (relays.size >= maxRelays) return Core.reject(core, "too-many-relays", from)

  const seq = Core.nextSeq(core)
  relays.set(seq, { origin: from, originSeq: message.seq, acked: false })
  const row = Members.find(core.table, message.target)
  Outgoing.send(core, message.address, withAccusation(core, row, ping(core, seq, message.target)))

  // Cap the lifetime so that a forged request cannot tie up a relay slot.
  const left = Math.min(message.left, core.params.probeInterval * (core.params.awarenessMax + 1))
  if (core.params.nacks) Core.timer(core, left * nackAt, Core.Kind.nack, seq)
  Core.timer(core, left * 2, Core.Kind.relayEnd, seq)
}

const relayAck = (core: Core.Core, seq: number): void => {
  const relay = core.probing.relays.get(seq)
  if (relay === undefined || relay.acked) return

  relay.acked = true
  Outgoing.send(core, relay.origin, [{ _tag: "Ack", seq: relay.originSeq, digest: Core.digest(core) }])
}

export const onNackTimer = (core: Core.Core, seq: number): void => {
  const relay = core.probing.relays.get(seq)
  if (relay !== undefined && !relay.acked) Outgoing.send(core, relay.origin, [{ _tag: "Nack", seq: relay.originSeq }])
}

export const onRelayEnd = (core: Core.Core, seq: number): void => {
  core.probing.relays.delete(seq)
}
