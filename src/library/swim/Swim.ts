/** The membership protocol as a deterministic state machine, with no clock or I/O of its own. PURE.
 *
 * Pass inputs to `step` and perform the actions that it outputs. Send `Drained` when no more datagrams are waiting, and
 * after each `TimerFired`. An ack may have arrived without being read yet, so the state machine waits up to 250 ms for
 * `Drained` before it suspects a member or declares it dead.
 *
 * Invariants: M7 (the same seed and inputs give the same outputs). */
import * as Awareness from "./Awareness.ts"
import * as Broadcasts from "./Broadcasts.ts"
import * as Burst from "./Burst.ts"
import * as Core from "./Core.ts"
import * as Datagrams from "./Datagrams.ts"
import * as Direct from "./Direct.ts"
import * as ExitCheck from "./ExitCheck.ts"
import * as Flaps from "./Flaps.ts"
import * as Flush from "./Flush.ts"
import * as FollowUps from "./FollowUps.ts"
import * as Gossip from "./Gossip.ts"
import type * as Identities from "./Identities.ts"
import * as Items from "./Items.ts"
import * as Join from "./Join.ts"
import * as Judge from "./Judge.ts"
import * as Leaving from "./Leaving.ts"
import * as LocalMember from "./LocalMember.ts"
import type * as Member from "./Member.ts"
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
import * as JoinState from "./state/JoinState.ts"
import * as StreamEvents from "./StreamEvents.ts"
import * as Suspicion from "./Suspicion.ts"
import * as Timers from "./Timers.ts"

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

/** The longest wait for `Drained`, in milliseconds. */
const judgeAfter = 250

/** Creates a state machine. Send it `TimerFired` to start it. */
export const make = (options: Options): Swim => {
  const core = Core.make(options)
  Core.timer(core, Prng.float(core.random) * core.params.probeInterval, Core.Kind.probe)
  scheduleReap(core)
  Recovery.beginPushPull(core)
  Recovery.retryFailedSoon(core)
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
  suspicions: core.suspicions.byRow.size,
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
export const isStranded = (core: Swim): boolean => JoinState.isWaiting(core.joining) && !core.joining.isSeed

/** Returns a snapshot of all peers, to pass to `Restore` after a restart. */
export const saved = (core: Swim): Array<Message.State> => {
  const states: Array<Message.State> = []
  Members.forEach(core.table, (row) => states.push(Rumor.state(core, row)))
  return states
}

/** Processes one input and appends the resulting actions to `out`. */
export const step = (core: Swim, input: Input, out: Array<Output>): void => {
  core.out = out
  advanceClock(core, input.now)
  handle(core, input)
  followUp(core)
  requestTimer(core)
}

/** Postpones deadlines if this process was paused, so that it does not blame healthy peers for the delay. Must run
 * before the step sets any timer. */
const advanceClock = (core: Core.Core, now: number): void => {
  const previous = core.now
  if (now > previous) core.now = now

  // `wake` is still the earliest deadline, because no timer has been set since the last step.
  const late = core.now - core.wake
  if (late <= core.params.lateness) return

  if (late > core.params.probeTimeout) core.pause = { from: previous, readBy: core.now + judgeAfter }
  Timers.shift(core.timers, late)
  Suspicion.shift(core, late)
  Probe.shift(core, late)
}

const handle = (core: Core.Core, input: Input): void => {
  switch (input._tag) {
    case "Received":
      return Datagrams.receive(core, input.messages, input.from)
    case "Drained":
      core.pause = undefined
      runTimers(core)
      return Judge.run(core)
    case "TimerFired":
      core.wake = Infinity
      return runTimers(core)
    case "StreamOpened":
    case "StreamReceived":
    case "StreamClosed":
      return StreamEvents.handle(core, input)
    case "Command":
      return runCommand(core, input.command)
  }
}

/** Does the work that the input, or a call between steps, has made due. */
const followUp = (core: Core.Core): void => {
  if (core.rollCalls.unchecked.size > 0) RollCall.probeUnchecked(core)
  if (core.suspicions.undialed.length > 0) StreamEvents.dialSuspects(core)
  if (core.exitChecks.size > 0) ExitCheck.sendDue(core)

  const { earlyExchange, heal, seedCheck } = core.followUps
  FollowUps.clear(core.followUps)
  if (heal !== undefined) Recovery.heal(core, heal)
  if (earlyExchange) Recovery.exchangeSoon(core)
  if (seedCheck) SeedSearch.schedule(core)

  if (core.flush !== undefined) Leaving.checkFlush(core, core.flush)
  if (core.leaving !== undefined) Leaving.check(core, core.leaving)
}

/** Asks to be woken for the earliest timer that still matters. */
const requestTimer = (core: Core.Core): void => {
  const { timers } = core
  while (timers.size > 0 && isFirstTimerStale(core)) Timers.drop(timers)

  const first = Timers.first(timers)
  if (first === core.wake) return

  core.wake = first
  core.out.push({ _tag: "SetTimer", at: first })
}

/** Recognizes the timers of acked pings and of rescheduled suspicions. Other stale timers are too rare to matter. */
const isFirstTimerStale = ({ probing, suspicions, timers }: Core.Core): boolean => {
  switch (Timers.firstKind(timers)) {
    case Core.Kind.probeTimeout:
      return probing.running.get(Timers.firstA(timers))?.acked !== false
    case Core.Kind.suspicion:
      return suspicions.byRow.get(Timers.firstA(timers))?.timer !== Timers.firstB(timers)
    default:
      return false
  }
}

const runTimers = (core: Core.Core): void => {
  for (let timer = Timers.due(core.timers, core.now); timer !== undefined; timer = Timers.due(core.timers, core.now)) {
    fire(core, timer)
  }

  if (!Judge.hasWork(core)) return
  if (!core.params.drainThenJudge) return Judge.run(core)

  // `Drained` usually comes first. Under a flood of datagrams, it might never come.
  if (core.isJudgeScheduled) return
  core.isJudgeScheduled = true
  Core.timer(core, judgeAfter, Core.Kind.judge)
}

const fire = (core: Core.Core, timer: Timers.Timer): void => {
  switch (timer.kind) {
    case Core.Kind.probe:
      return Probe.onTick(core)
    case Core.Kind.probeTimeout:
      return Probe.onTimeout(core, timer.a, StreamEvents.ping)
    case Core.Kind.extraEnd:
      return Probe.onExtraEnd(core, timer.a)
    case Core.Kind.nack:
      return Probe.onNackTimer(core, timer.a)
    case Core.Kind.relayEnd:
      return Probe.onRelayEnd(core, timer.a)
    case Core.Kind.suspicion:
      return Suspicion.onTimer(core, timer.a, timer.b, Probe.ask)
    case Core.Kind.judge:
      core.isJudgeScheduled = false
      return Judge.run(core)
    case Core.Kind.gossip:
      return Spread.onTick(core)
    case Core.Kind.eager:
      return Spread.onEager(core)
    case Core.Kind.pushPull:
      return Recovery.onPushPull(core, timer.a)
    case Core.Kind.recovery:
      return Recovery.onRetryTimer(core, timer.a)
    case Core.Kind.stream:
      return StreamEvents.onTimeout(core, timer.a)
    case Core.Kind.leave:
      return Leaving.onTimer(core)
    case Core.Kind.burst:
      return Burst.onTimer(core)
    case Core.Kind.flush:
      return Flush.onTimer(core)
    case Core.Kind.reap:
      return reap(core)
    case Core.Kind.repair:
      return Broadcasts.onRepair(core)
    case Core.Kind.direct:
      return Direct.onTimer(core)
    case Core.Kind.newcomers:
      return Newcomers.introduce(core)
    case Core.Kind.search:
      return SeedSearch.onTimer(core)
    case Core.Kind.rollCall:
      return RollCall.onTimer(core)
    case Core.Kind.join:
      return Join.onTimer(core, timer.a)
  }
}

const scheduleReap = (core: Core.Core): void =>
  Core.timer(core, Math.min(60_000, core.params.tombstoneRetention / 4), Core.Kind.reap)

/** Forgets expired broadcasts, and members that are long gone. */
const reap = (core: Core.Core): void => {
  Broadcasts.reap(core)
  Direct.reap(core)
  Routes.reap(core)
  Flaps.reap(core)
  Recovery.reap(core)
  scheduleReap(core)
}

const runCommand = (core: Core.Core, command: Command): void => {
  switch (command._tag) {
    case "Join":
      return Join.start(core, command.seeds, command.limit)
    case "Leave":
      return Leaving.start(core)
    case "SetMeta":
      return LocalMember.setMeta(core, command.meta)
    case "SetItem":
      return Items.learn(core, { _tag: "Item", key: command.key, value: command.value.slice() }, true)
    case "Broadcast":
      return Broadcasts.publish(core, command)
    case "Send":
      return Direct.send(core, command)
    case "SendOnce":
      return Direct.sendOnce(core, command.to, command.kind, command.payload)
    case "Forget":
      return Rumor.forget(core, command.id)
    case "Configure":
      core.params = command.params
      // The interval may have been shortened.
      return Recovery.schedulePushPull(core, command.params.pushPullInterval)
    case "Merge":
      for (const member of command.members) Rumor.merge(core, member, { spread: command.gossip }, core.self.id)
      return
    case "Restore":
      for (const state of command.states) Rumor.restore(core, state)
      return
  }
}
