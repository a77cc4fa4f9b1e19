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
import * as Suspicion from "./Suspicion.ts"

const maxRelays = 1024
const maxExtra = 16
/** A relay sends a nack if the target has not responded after this fraction of the probe's remaining time. */
const nackAt = 0.8

const interval = (core: Core.Core): number => core.params.probeInterval * Awareness.factor(core.awareness)
const timeout = (core: Core.Core): number => core.params.probeTimeout * Awareness.factor(core.awareness)

/** Adds a `Suspect` message to a ping if the target is a suspect, so that the target can refute the suspicion
 * quickly. */
export const withAccusation = (core: Core.Core, row: number, ping: Message.Ping): ReadonlyArray<Message.Message> => {
  const suspicion = core.params.buddy ? core.suspicions.get(row) : undefined
  return suspicion === undefined ? [ping] : [ping, Suspicion.message(core, suspicion)]
}

export const ping = (core: Core.Core, seq: number, target: Member.MemberId): Message.Ping => ({
  _tag: "Ping",
  seq,
  target,
  from: core.self.id,
  bootId: core.self.bootId,
  digest: Core.digest(core)
})

/** Call with each retransmission. If it needs a large datagram, that may be why the original was lost. */
export const checkPath = (core: Core.Core, row: number, resent: ReadonlyArray<Message.Message>): void => {
  const bytes = resent.reduce((sum, message) => sum + core.sizeOf(message), core.overhead)
  if (bytes <= DatagramSize.safe) return

  const peer = Members.identity(core.table, row)
  DatagramSize.verify(core, peer, () => ping(core, Core.nextSeq(core), peer.id))
}

const begin = (core: Core.Core, row: number, regular: boolean): Core.Probe => {
  const target = Members.identity(core.table, row)
  const probe: Core.Probe = {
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
    nacks: 0,
    stream: 0
  }
  core.probes.set(probe.seq, probe)
  Outgoing.send(core, target.address, withAccusation(core, row, ping(core, probe.seq, target.id)))
  Core.timer(core, probe.timeout, Core.Kind.probeTimeout, probe.seq)
  return probe
}

/** Finishes the current probe and starts the next. */
export const onTick = (core: Core.Core): void => {
  finish(core)
  if (core.status === "alive") {
    const row = Members.nextProbe(core.table, core.random)
    if (row >= 0) core.current = begin(core, row, true)
  }
  Core.timer(core, core.current?.interval ?? interval(core), Core.Kind.probe)
}

const finish = (core: Core.Core): void => {
  const probe = core.current
  core.current = undefined
  if (probe === undefined) return
  if (probe.acked) succeed(core, probe)
  else core.judging.push(probe)
}

const succeed = (core: Core.Core, probe: Core.Probe): void => {
  core.probes.delete(probe.seq)
  if (!probe.regular) return
  Routes.record(core, probe)
  Awareness.apply(core.awareness, -1)
  Awareness.record(core.awareness, !probe.direct)
}

/** Probes a member outside the regular order, unless too many probes are running. Returns that member's probe. */
export const startExtra = (core: Core.Core, row: number): Core.Probe | undefined => {
  let running = 0
  for (const probe of core.probes.values()) {
    if (probe.row === row) return probe
    if (!probe.regular) running++
  }
  if (running >= maxExtra) return undefined
  const probe = begin(core, row, false)
  Core.timer(core, probe.interval, Core.Kind.extraEnd, probe.seq)
  return probe
}

export const onExtraEnd = (core: Core.Core, seq: number): void => {
  const probe = core.probes.get(seq)
  if (probe === undefined) return
  if (probe.acked) succeed(core, probe)
  else core.judging.push(probe)
}

const relays = (core: Core.Core): number =>
  Awareness.isLossy(core.awareness) ? core.params.relaysUnderLoss : core.params.relays

const relayed: Array<number> = []

/** Retries a timed-out ping through relays and over a stream. */
export const onTimeout = (core: Core.Core, seq: number, openStream: (probe: Core.Probe) => void): void => {
  const probe = core.probes.get(seq)
  if (probe === undefined || probe.acked || !isCurrent(core, probe)) return
  const target = Members.identity(core.table, probe.row)
  relayed.length = 0
  Members.sample(core.table, core.random, {
    count: relays(core),
    accept: (row) => row !== probe.row && !core.suspicions.has(row),
    into: relayed
  })
  const left = Math.max(1, Math.round(probe.sentAt + probe.interval - core.now))
  // Relays get their own sequence number, so we can tell relayed acks from late direct acks whatever their source.
  if (relayed.length > 0) probe.relaySeq = Core.nextSeq(core)
  for (const row of relayed) {
    probe.relays.push(row)
    Outgoing.send(core, Members.identity(core.table, row).address, [{
      _tag: "PingReq",
      seq: probe.relaySeq,
      target: target.id,
      address: target.address,
      from: core.self.id,
      left
    }])
  }
  if (core.params.streamPing) openStream(probe)
}

/** Whether the probe's target is still active and has not restarted. */
const isCurrent = (core: Core.Core, probe: Core.Probe): boolean =>
  Members.isActive(core.table, probe.row) && Members.identity(core.table, probe.row).bootId === probe.bootId

/** Suspects the targets of failed probes. Call after processing all received packets. */
export const judge = (core: Core.Core, onFailure: (core: Core.Core, needed?: Member.Run) => void): void => {
  if (core.judging.length === 0) return
  const judging = core.judging.splice(0)
  for (const probe of judging) {
    if (probe.acked) {
      succeed(core, probe)
      continue
    }
    core.probes.delete(probe.seq)
    if (core.status !== "alive" || !isCurrent(core, probe)) continue
    if (probe.regular) {
      Routes.record(core, probe)
      Awareness.record(core.awareness, true)
      Awareness.apply(core.awareness, penalty(core, probe))
    }
    const target = Members.identity(core.table, probe.row)
    const incarnation = Math.max(probe.incarnation, Members.incarnation(core.table, probe.row))
    // The target raised its incarnation during the probe, so it is alive and this result is outdated.
    if (incarnation > probe.incarnation) continue
    const peer = { id: target.id, bootId: probe.bootId, incarnation }
    const hasExited = probe.requested && probe.refused
    Rumor.claim(core, peer, hasExited ? "dead" : "suspect", { spread: true })
    if (probe.requested) onFailure(core, peer)
    else if (probe.regular) onFailure(core)
  }
}

/** How much a failed probe worsens our health score. If no relay responded, the problem is probably local. A single
 * nack proves that our network works, so in that case there is no penalty. */
const penalty = (core: Core.Core, probe: Core.Probe): number => {
  if (!core.params.nacks || probe.relays.length === 0) return 1
  let expected = 0
  for (const row of probe.relays) if (Members.isActive(core.table, row) && !core.suspicions.has(row)) expected++
  return probe.nacks > 0 ? 0 : expected
}

const relayedProbe = (core: Core.Core, seq: number): Core.Probe | undefined => {
  for (const probe of core.probes.values()) if (probe.relaySeq === seq && seq !== 0) return probe
  return undefined
}

/** Handles an ack for one of our probes, or for a ping we are relaying. */
export const onAck = (core: Core.Core, seq: number, by: "datagram" | "stream"): void => {
  const relay = core.relays.get(seq)
  if (relay !== undefined) {
    if (relay.acked) return
    relay.acked = true
    return Outgoing.send(core, relay.origin, [{ _tag: "Ack", seq: relay.originSeq, digest: Core.digest(core) }])
  }
  const probe = core.probes.get(seq) ?? relayedProbe(core, seq)
  if (probe === undefined) return
  if (probe.relaySeq === seq) probe.relayed = true
  else if (by === "stream") probe.streamed = true
  else if (core.now - probe.sentAt > probe.timeout) probe.late = true
  if (probe.acked) return
  probe.acked = true
  // Relays are used only after the timeout, so an earlier ack must be direct.
  probe.direct = core.now - probe.sentAt <= probe.timeout
}

/** Adjusts the probes' send times so that a process pause does not count toward their timeouts. */
export const shift = (core: Core.Core, by: number): void => {
  for (const probe of core.probes.values()) probe.sentAt += by
}

export const onRefused = (core: Core.Core, seq: number): void => {
  const probe = core.probes.get(seq)
  if (probe !== undefined) probe.refused = true
}

export const onNack = (core: Core.Core, seq: number): void => {
  const probe = relayedProbe(core, seq)
  if (probe !== undefined && probe.nacks < probe.relays.length) probe.nacks++
}

export const onPingReq = (core: Core.Core, message: Message.PingReq, from: Member.Address): void => {
  if (core.relays.size >= maxRelays) return Core.reject(core, "too-many-relays", from)
  const seq = Core.nextSeq(core)
  core.relays.set(seq, { origin: from, originSeq: message.seq, acked: false })
  const row = Members.find(core.table, message.target)
  Outgoing.send(core, message.address, withAccusation(core, row, ping(core, seq, message.target)))
  // Cap the lifetime so that a forged request cannot tie up a relay slot.
  const left = Math.min(message.left, core.params.probeInterval * (core.params.awarenessMax + 1))
  if (core.params.nacks) Core.timer(core, left * nackAt, Core.Kind.nack, seq)
  Core.timer(core, left * 2, Core.Kind.relayEnd, seq)
}

export const onNackTimer = (core: Core.Core, seq: number): void => {
  const relay = core.relays.get(seq)
  if (relay !== undefined && !relay.acked) Outgoing.send(core, relay.origin, [{ _tag: "Nack", seq: relay.originSeq }])
}

const askTargets: Array<number> = []

/** Shortly before a suspicion expires, pings the suspect again and asks a few peers for newer state. */
export const ask = (core: Core.Core, suspicion: Core.Suspicion): void => {
  const { row } = suspicion
  const suspect = Members.identity(core.table, row)
  Outgoing.send(core, suspect.address, withAccusation(core, row, ping(core, Core.nextSeq(core), suspect.id)))
  askTargets.length = 0
  const count = Math.max(1, relays(core))
  Members.sample(core.table, core.random, { count, accept: (other) => other !== row, into: askTargets })
  for (const other of askTargets) {
    Outgoing.send(core, Members.identity(core.table, other).address, [{
      _tag: "Ask",
      id: suspect.id,
      bootId: suspicion.bootId,
      incarnation: suspicion.incarnation,
      from: core.self.id
    }])
  }
}

/** Decides at random whether to probe a new suspect. The odds are set so that about `needed + 1` members across the
 * cluster do so. */
export const maybeConfirm = (core: Core.Core, row: number): void => {
  if (!core.params.confirmProbes || core.status !== "alive") return
  const suspicion = core.suspicions.get(row)
  const others = Core.clusterSize(core) - 2
  if (suspicion === undefined || suspicion.needed === 0 || others < 1) return
  if (Prng.float(core.random) * others < suspicion.needed + 1) startExtra(core, row)
}
