/** The membership protocol as a deterministic state machine, with no clock or I/O of its own. PURE.
 *
 * Pass inputs to `step` and perform the actions that it outputs. Send `Drained` when no more datagrams are waiting, and
 * after each `TimerFired`. An ack may have arrived without being read yet, so the state machine waits up to 250 ms for
 * `Drained` before it suspects a member or declares it dead. Invariants: M1, M2, M3, M5, M6, M7. */
import * as Awareness from "./Awareness.ts"
import * as Broadcasts from "./Broadcasts.ts"
import * as Burst from "./Burst.ts"
import * as Core from "./Core.ts"
import * as DatagramSize from "./DatagramSize.ts"
import * as Direct from "./Direct.ts"
import * as ExitCheck from "./ExitCheck.ts"
import * as Flaps from "./Flaps.ts"
import * as Flush from "./Flush.ts"
import * as Gossip from "./Gossip.ts"
import type * as Identities from "./Identities.ts"
import * as Items from "./Items.ts"
import * as Leaving from "./Leaving.ts"
import * as Member from "./Member.ts"
import * as Members from "./Members.ts"
import type * as Message from "./Message.ts"
import * as Newcomers from "./Newcomers.ts"
import * as Outgoing from "./Outgoing.ts"
import type * as Params from "./Params.ts"
import * as Prng from "./Prng.ts"
import * as Probe from "./Probe.ts"
import * as Recovery from "./Recovery.ts"
import * as RollCall from "./RollCall.ts"
import * as Routes from "./Routes.ts"
import * as Rumor from "./Rumor.ts"
import * as SeedSearch from "./SeedSearch.ts"
import type * as Signal from "./Signal.ts"
import * as Spread from "./Spread.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Sync from "./Sync.ts"
import * as Timers from "./Timers.ts"
import * as Verdicts from "./Verdicts.ts"

export type { Quarantined } from "./Flaps.ts"
export type { Route } from "./Routes.ts"

/** One member's protocol state. Read it with this module's functions and modify it only through `step`. */
export type Swim = Core.Core
/** An input to `step`: a datagram, stream event, timer or command. */
export type Input = Signal.Input
/** An action for the caller to perform, such as sending a datagram or setting the timer. */
export type Output = Signal.Output
/** A notification about a member, item or message. */
export type Event = Signal.Event
/** The broadcasts that a leaving member could not hand over. */
export type Unconfirmed = Signal.Unconfirmed
/** A request from the application, such as joining or broadcasting. */
export type Command = Signal.Command

/** Diagnostics for the local member and its connectivity. */
export interface Health {
  /** Lifeguard's local health score, from 0 (healthy) to `awarenessMax`. Higher scores lengthen probe timeouts. */
  readonly score: number
  /** The fraction of this member's recent probes that were lost, from 0 to 1. */
  readonly probeLoss: number
  /** The number of unresolved suspicions. */
  readonly suspicions: number
  /** The number of membership updates waiting to be gossiped. */
  readonly updatesQueued: number
  /** The number of user broadcasts waiting to be gossiped. */
  readonly broadcastsQueued: number
  /** The number of broadcasts this member has permanently missed since it started. */
  readonly broadcastsMissed: number
  /** The number of alive peers. Like the counts below, it excludes this member. */
  readonly alive: number
  readonly suspect: number
  readonly dead: number
  readonly left: number
  /** Peers that are not responding to direct pings, and how they can still be reached. */
  readonly routes: ReadonlyArray<Routes.Route>
  /** Members that have failed repeatedly and are best avoided for now. */
  readonly quarantined: ReadonlyArray<Flaps.Quarantined>
}

/** Options for `make`. */
export interface Options {
  /** The local member. Use a new `bootId` on every start. */
  readonly self: Member.Identity
  readonly params: Params.Params
  /** The random seed. The same seed and inputs always produce the same outputs (M7). */
  readonly seed: number
  /** The current monotonic time, in milliseconds. */
  readonly now: number
  /** Returns a message's encoded size in bytes. See `Packet.sizeOf`. */
  readonly sizeOf: (message: Message.Message) => number
  /** Overhead per datagram in bytes: `Packet.overhead` plus any envelope. */
  readonly packetOverhead: number
  /** Resolves name conflicts. By default, the older member keeps the name. */
  readonly precedence?: Member.Precedence | undefined
  /** The name of the compression algorithm that the caller supports for user messages.
   * @internal */
  readonly compression?: string | undefined
  /** See `Membership.Options`. In milliseconds.
   * @internal */
  readonly minorityTimeout?: number | undefined
  /** Lets simulated members share one identity store.
   * @internal */
  readonly identities?: Identities.Identities | undefined
  /** The expected number of members, used to preallocate the table. */
  readonly capacity?: number | undefined
}

const judgeAfter = 250

/** Creates a state machine. Send it `TimerFired` to start it. */
export const make = (options: Options): Swim => {
  const core = Core.make(options)
  const { params, random } = core
  Core.timer(core, Prng.float(random) * params.probeInterval, Core.Kind.probe)
  Core.timer(core, Math.min(60_000, params.tombstoneRetention / 4), Core.Kind.reap)
  Recovery.beginPushPull(core)
  Recovery.scheduleDead(core, true)
  return core
}

/** Lists all known members, including those that failed or left. The local member comes first. */
export const members = (self: Swim): Array<Member.Member> => {
  const all = [Core.selfMember(self)]
  Members.forEach(self.table, (row) => all.push(Members.member(self.table, row)))
  return all
}

/** Returns the local member. */
export const self = (core: Swim): Member.Member => Core.selfMember(core)

/** The settings in use. */
export const params = (core: Swim): Params.Params => core.params

/** Looks up a member by name. */
export const member = (core: Swim, id: Member.MemberId): Member.Member | undefined => {
  if (id === core.self.id) return Core.selfMember(core)
  const row = Members.find(core.table, id)
  return row < 0 ? undefined : Members.member(core.table, row)
}

/** The highest value known for a key. */
export const item = (core: Swim, key: string): Uint8Array | undefined => core.items.get(key)?.value

/** All keys with their highest values. */
export const items = (core: Swim): ReadonlyArray<{ readonly key: string; readonly value: Uint8Array }> => [
  ...core.items.values()
]

/** Returns diagnostics for the local member and its connectivity. */
export const health = (core: Swim): Health => ({
  score: core.awareness.score,
  probeLoss: Awareness.loss(core.awareness),
  suspicions: core.suspicions.size,
  updatesQueued: Gossip.length(core.updates),
  broadcastsQueued: Outgoing.broadcastsQueued(core) + core.burst.queue.length,
  broadcastsMissed: core.log.missed,
  alive: core.table.counts[0],
  suspect: core.table.counts[1],
  dead: core.table.counts[2],
  left: core.table.counts[3],
  routes: Routes.all(core),
  quarantined: Flaps.quarantined(core)
})

/** Whether this member has yet to reach any of its seeds, and is not a seed itself. */
export const isStranded = (core: Swim): boolean => !core.joined && !core.alone && !core.isSeed && core.seeds.length > 0

/** Returns a snapshot of all peers, to pass to `Restore` after a restart. */
export const saved = (core: Swim): Array<Message.State> => {
  const states: Array<Message.State> = []
  Members.forEach(core.table, (row) => states.push(Rumor.state(core, row)))
  return states
}

/** Processes one input and appends the resulting actions to `out`. */
export const step = (core: Swim, input: Input, out: Array<Output>): void => {
  core.out = out
  const previous = core.now
  if (input.now > core.now) core.now = input.now
  shiftWhenLate(core, previous)
  switch (input._tag) {
    case "Received": {
      for (const message of input.messages) receive(core, message, input.from)
      Outgoing.flushReply(core, input.from)
      break
    }
    case "Drained": {
      core.pause = undefined
      runTimers(core)
      judge(core)
      break
    }
    case "TimerFired": {
      core.wake = Infinity
      runTimers(core)
      break
    }
    case "StreamOpened": {
      Sync.onOpened(core, input.stream, input.remote, input.initiator)
      break
    }
    case "StreamReceived": {
      const stream = core.streams.get(input.stream)
      if (stream === undefined) break
      for (const message of input.messages) onStream(core, stream, message)
      // Discard datagram responses, since a stream's remote address may not accept datagrams.
      core.reply.length = 0
      break
    }
    case "StreamClosed": {
      onStreamClosed(core, input)
      break
    }
    case "Command": {
      command(core, input.command)
      break
    }
  }
  if (core.unchecked.size > 0) RollCall.probeUnchecked(core)
  if (core.exitChecks.size > 0) ExitCheck.sendDue(core)
  if (core.healed !== undefined) Recovery.heal(core)
  if (core.settle) Recovery.settle(core)
  if (core.checkSeeds) SeedSearch.schedule(core)
  if (core.flush !== undefined) Leaving.checkFlush(core, core.flush)
  if (core.leaving !== undefined) Leaving.check(core, core.leaving)
  dropStaleTimers(core)
  const first = Timers.first(core.timers)
  if (first !== core.wake) {
    core.wake = first
    out.push({ _tag: "SetTimer", at: first })
  }
}

/** Drops the timers of acked pings and rescheduled suspicions, to avoid needless wake-ups. */
const dropStaleTimers = (core: Core.Core): void => {
  const { timers } = core
  while (timers.size > 0) {
    const kind = Timers.firstKind(timers)
    if (kind === Core.Kind.probeTimeout) {
      if (core.probes.get(Timers.firstA(timers))?.acked === false) return
    } else if (
      kind !== Core.Kind.suspicion || core.suspicions.get(Timers.firstA(timers))?.timer === Timers.firstB(timers)
    ) return
    Timers.drop(timers)
  }
}

/** Postpones deadlines if this process was paused, so that it does not blame healthy peers for the delay. Must run
 * before the step sets any timer. */
const shiftWhenLate = (core: Core.Core, previous: number): void => {
  // `wake` is still the earliest deadline, because no timer has been set since the last step.
  const late = core.now - core.wake
  if (late <= core.params.lateness) return
  if (late > core.params.probeTimeout) core.pause = { from: previous, readBy: core.now + judgeAfter }
  Timers.shift(core.timers, late)
  Suspicion.shift(core, late)
  Probe.shift(core, late)
}

const runTimers = (core: Core.Core): void => {
  for (let timer = Timers.due(core.timers, core.now); timer !== undefined; timer = Timers.due(core.timers, core.now)) {
    fire(core, timer)
  }
  if (core.verdicts.length === 0 && core.judging.length === 0 && core.rollCall?.due !== true) return
  if (!core.params.drainThenJudge) return judge(core)
  if (core.judgeSet) return
  core.judgeSet = true
  Core.timer(core, judgeAfter, Core.Kind.judge)
}

const fire = (core: Core.Core, timer: Timers.Timer): void => {
  const { Kind } = Core
  switch (timer.kind) {
    case Kind.probe:
      return Probe.onTick(core)
    case Kind.probeTimeout:
      return Probe.onTimeout(core, timer.a, (probe) => streamPing(core, probe))
    case Kind.extraEnd:
      return Probe.onExtraEnd(core, timer.a)
    case Kind.nack:
      return Probe.onNackTimer(core, timer.a)
    case Kind.relayEnd: {
      core.relays.delete(timer.a)
      return
    }
    case Kind.suspicion:
      return Suspicion.onTimer(core, timer.a, timer.b, { ask: (suspicion) => Probe.ask(core, suspicion) })
    case Kind.judge: {
      core.judgeSet = false
      return judge(core)
    }
    case Kind.gossip:
      return Spread.onTick(core)
    case Kind.eager:
      return Spread.onEager(core)
    case Kind.pushPull:
      return Recovery.onPushPull(core, timer.a)
    case Kind.recovery:
      return Recovery.onDead(core, timer.a)
    case Kind.stream:
      return onStreamTimeout(core, timer.a)
    case Kind.leave:
      return Leaving.onTimer(core)
    case Kind.burst:
      return Burst.onTimer(core)
    case Kind.flush:
      return Flush.onTimer(core)
    case Kind.reap:
      Broadcasts.reap(core)
      Direct.reap(core)
      Routes.reap(core)
      Flaps.reap(core)
      return Recovery.reap(core)
    case Kind.repair:
      return Broadcasts.onRepair(core)
    case Kind.direct:
      return Direct.onTimer(core)
    case Kind.newcomers:
      return Newcomers.introduce(core)
    case Kind.search:
      return SeedSearch.onTimer(core)
    case Kind.rollCall:
      return RollCall.onTimer(core)
    case Kind.join:
      return Recovery.onJoinTimer(core, timer.a)
  }
}

/** Acts on failed probes and expired suspicions once all received packets have been processed. */
const judge = (core: Core.Core): void => {
  const postponed = RollCall.advance(core)
  const dead = core.table.counts[2]
  Probe.judge(core, RollCall.start)
  if (core.table.counts[2] > dead) Recovery.scheduleDead(core, true)
  if (core.verdicts.length + postponed.length === 0) return
  for (const suspicion of [...postponed, ...core.verdicts.splice(0)]) {
    // Skip suspicions that have since ended or restarted. If we have left the cluster, suspicions wait until we rejoin.
    if (core.suspicions.get(suspicion.row) !== suspicion || !suspicion.due || core.status === "left") continue
    if (!postponed.includes(suspicion) && RollCall.postpone(core, suspicion)) continue
    expire(core, suspicion)
  }
}

/** Declares a suspect dead, and sends peers either that verdict or the suspicion. */
const expire = (core: Core.Core, suspicion: Core.Suspicion): void => {
  const { row } = suspicion
  const accusation = Suspicion.message(core, suspicion)
  if (!core.params.askFirst || Verdicts.isReliable(core.awareness, suspicion.accusers.length)) {
    Rumor.claim(core, accusation, "dead", { spread: true })
  } else {
    Rumor.presumeDead(core, row, accusation)
    Spread.update(core, accusation.id, accusation)
  }

  Outgoing.sendToAll(core, Rumor.stateOf(core, row))
  Recovery.scheduleDead(core, true)
}

const streamPing = (core: Core.Core, probe: Core.Probe): void => {
  const { address } = Members.identity(core.table, probe.row)
  probe.stream = Sync.open(core, { purpose: "ping", address, argument: probe.seq })?.id ?? 0
}

const receive = (core: Core.Core, message: Message.Message, from: Member.Address): void => {
  switch (message._tag) {
    case "Ping":
      return onPing(core, message, from)
    case "PingReq":
      return Probe.onPingReq(core, message, from)
    case "Ack": {
      const row = core.probes.get(message.seq)?.row
      Probe.onAck(core, message.seq, "datagram")
      RollCall.onAck(core, message.seq)
      ExitCheck.onAck(core, message.seq)
      DatagramSize.onAck(core, message.seq)
      if (row !== undefined) Recovery.compare(core, message.digest, row)
      return
    }
    case "Nack":
      return Probe.onNack(core, message.seq)
    case "Alive": {
      if (Members.knows(core.table, message)) return
      const row = Members.findRun(core.table, message.id, message.bootId)
      return Rumor.introduce(core, { ...message, status: "alive" }, { from, spread: true, message }, row)
    }
    case "State":
      return Rumor.introduce(core, message, {
        from,
        spread: true,
        since: core.now - message.age,
        accuser: message.from
      })
    case "Suspect":
      return onSuspect(core, message, from)
    case "Dead": {
      const dead = core.table.counts[2]
      Rumor.claim(core, message, "dead", { from, spread: true }, message.from)
      if (core.table.counts[2] > dead) Recovery.scheduleDead(core, true)
      return
    }
    case "Left":
      return onLeft(core, message, from)
    case "LeftAck":
      return Leaving.onAck(core, message.bootId, message.from)
    case "Ask":
      return onAsk(core, message, from)
    case "Who": {
      if (core.status === "alive") Recovery.onWho(core)
      return
    }
    case "Item": {
      Items.learn(core, message, true)
      return
    }
    case "Broadcast":
      return Broadcasts.receive(core, message)
    case "Skip":
      return Broadcasts.onSkip(core, message)
    case "Want":
    case "Have":
      if (core.flush !== undefined) Flush.onReport(core, core.flush, message)
      return message._tag === "Want" ? Broadcasts.onWant(core, message) : Broadcasts.onHave(core, message)
    case "Direct":
      return Direct.receive(core, message, from)
    case "DirectAck":
      return Direct.onAck(core, message)
    default:
      return Core.reject(core, "unexpected-in-datagram", from)
  }
}

/** Acks a ping. If our table lists the sender as suspect, dead or left, also tells the sender so. If the sender is
 * unknown, asks it to identify itself. */
const onPing = (core: Core.Core, message: Message.Ping, from: Member.Address): void => {
  if (message.target !== core.self.id) return Core.reject(core, "ping-for-another", from)
  Outgoing.reply(core, { _tag: "Ack", seq: message.seq, digest: Core.digest(core) })
  for (const have of Broadcasts.heads(core)) Outgoing.reply(core, have)
  if (message.from === core.self.id) return
  if (core.status === "left") return Outgoing.reply(core, Core.selfLeft(core))
  const row = Members.findRun(core.table, message.from, message.bootId)
  const known = row >= 0 && Members.identity(core.table, row).bootId === message.bootId
  if (known && Members.status(core.table, row) === "alive") return Recovery.compare(core, message.digest, row)
  if ((!known && !core.params.corrections) || !Outgoing.mayRespond(core, from)) return
  Outgoing.reply(core, known ? Rumor.noticeTo(core, row) : { _tag: "Who" })
}

const onSuspect = (core: Core.Core, message: Message.Suspect, from: Member.Address): void => {
  const before = core.generation
  Rumor.claim(core, message, "suspect", { from, spread: true }, message.from)
  if (core.generation === before) return
  const row = Members.find(core.table, message.id)
  if (row >= 0 && core.suspicions.get(row)?.accusers.length === 1) Probe.maybeConfirm(core, row)
}

const onLeft = (core: Core.Core, message: Message.Left, from: Member.Address): void => {
  Rumor.claim(core, message, "left", { from, spread: true })
  const row = Members.find(core.table, message.id)
  if (!message.own || row < 0 || Members.status(core.table, row) !== "left") return
  const { bootId } = Members.identity(core.table, row)
  // Reply to the packet's source address, which may differ from the advertised one.
  if (bootId === message.bootId) Outgoing.reply(core, { _tag: "LeftAck", bootId, from: core.self.id })
}

/** Responds with newer state for the suspect, if we have any. Otherwise, gossips the suspicion so that the suspect can
 * refute it. */
const onAsk = (core: Core.Core, message: Message.Ask, from: Member.Address): void => {
  if (message.id === core.self.id) return Rumor.claim(core, message, "suspect", { from, spread: true })
  const row = Members.find(core.table, message.id)
  if (row < 0) return
  const known = Members.member(core.table, row)
  if (known.bootId !== message.bootId) return Outgoing.reply(core, Rumor.stateOf(core, row))
  const asked = { incarnation: message.incarnation, status: "suspect" } as const
  if (Member.compareState(known, asked) > 0) return Outgoing.reply(core, Rumor.stateOf(core, row))
  onSuspect(core, { ...message, _tag: "Suspect" }, from)
}

const onStream = (core: Core.Core, stream: Core.Stream, message: Message.Message): void => {
  if (!core.streams.has(stream.id)) return
  if (message._tag === "Ping" && !stream.initiator) {
    if (message.target !== core.self.id) return Sync.close(core, stream)
    const ack: Message.Message = { _tag: "Ack", seq: message.seq, digest: Core.digest(core) }
    core.out.push({ _tag: "StreamSend", stream: stream.id, messages: [ack], end: true })
    return
  }
  if (message._tag === "Ack" && stream.purpose === "ping") {
    Probe.onAck(core, message.seq, "stream")
    RollCall.onAck(core, message.seq)
    return Sync.close(core, stream)
  }
  const heard = Sync.receive(core, stream, message)
  if (heard) Recovery.onHeard(core, stream)
  if (!stream.initiator || stream.reported || !(heard || stream.ourselves || stream.refused !== undefined)) return
  if (heard && stream.purpose === "join" && !stream.sent) Recovery.onJoinPulled(core, stream)
  if (heard && stream.equal) Sync.close(core, stream)
  stream.reported = true
  Recovery.onOutcome(core, stream, stream.refused)
}

const onStreamClosed = (core: Core.Core, input: Extract<Input, { readonly _tag: "StreamClosed" }>): void => {
  const { error, refused, resolved = [], stream: id } = input
  const stream = core.streams.get(id)
  if (stream === undefined) return
  core.streams.delete(id)
  if (resolved.length > 0) return Recovery.onResolved(core, stream, resolved)
  if (refused === true && stream.purpose === "ping") {
    Probe.onRefused(core, stream.argument)
    RollCall.onRefused(core, stream.argument)
  }
  if (stream.initiator && !stream.reported) Recovery.onOutcome(core, stream, error ?? "closed")
}

const onStreamTimeout = (core: Core.Core, id: number): void => {
  const stream = core.streams.get(id)
  if (stream === undefined) return
  Sync.close(core, stream)
  if (stream.initiator && !stream.reported) Recovery.onOutcome(core, stream, "timeout")
}

const command = (core: Core.Core, input: Command): void => {
  switch (input._tag) {
    case "Join":
      return Recovery.join(core, input.seeds, input.limit)
    case "Leave":
      return Leaving.start(core)
    case "SetMeta": {
      if (input.meta.length > Member.maxMeta) return Core.reject(core, "oversized-metadata")
      core.self = { ...core.self, meta: input.meta.slice() }
      // Announcing now would undo the leave.
      if (core.status === "left") return
      core.incarnation++
      return Rumor.announce(core)
    }
    case "SetItem": {
      Items.learn(core, { _tag: "Item", key: input.key, value: input.value.slice() }, true)
      return
    }
    case "Broadcast":
      return Broadcasts.publish(core, input)
    case "Send":
      return Direct.send(core, input)
    case "Forget":
      return Rumor.forget(core, input.id)
    case "Configure": {
      core.params = input.params
      return Recovery.schedulePushPull(core, input.params.pushPullInterval) // the interval may have been shortened
    }
    case "Merge": {
      for (const member of input.members) Rumor.merge(core, member, { spread: input.gossip }, core.self.id)
      return
    }
    case "Restore": {
      for (const state of input.states) {
        // Saved state may be stale, so it never overrides an existing entry.
        const row = Members.find(core.table, state.id)
        if (row >= 0 || state.id === core.self.id) continue
        Rumor.introduce(core, state, { spread: false, since: core.now - state.age })
      }
      return
    }
  }
}
