/** Runs and supervises a member's actor, receive, send and accept loops. If one loop crashes, they all stop and the
 * defect is reported. Invariants: M5 (queues and tables are bounded). */
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FiberSet from "effect/FiberSet"
import * as Metric from "effect/Metric"
import * as Scope from "effect/Scope"
import type { Inbox } from "../actor/Inbox.ts"
import { monotonicMillis } from "../actor/MonotonicClock.ts"
import * as PriorityLane from "../actor/PriorityLane.ts"
import * as Join from "../swim/Join.ts"
import type * as Member from "../swim/Member.ts"
import * as WallClock from "../swim/WallClock.ts"
import type { Actor, Mail } from "./Actor.ts"
import * as Alarm from "./Alarm.ts"
import type { Changes } from "./Changes.ts"
import { ClockJumps } from "./ClockJumps.ts"
import * as Discovery from "./Discovery.ts"
import type { Messages } from "./Messages.ts"
import * as Metrics from "./Metrics.ts"
import type * as RebindingSocket from "./RebindingSocket.ts"
import * as Reports from "./Reports.ts"
import type { Streams } from "./Streams.ts"
import type * as Transport from "./Transport.ts"

/** Before acting on a timeout, the actor processes waiting datagrams for at most this many turns or milliseconds. */
const maxDrainTurns = 100
const maxDrainMs = 250
/** The maximum number of batches queued for a slow socket. Further batches are dropped. */
const maxUnsentBatches = 256
/** The timeout for flushing queued datagrams at shutdown. */
const flushMs = 500
/** The timeout for closing the sockets. */
const closeMs = 1000

export interface Sockets {
  readonly datagrams: RebindingSocket.RebindingSocket
  readonly listener: Transport.Listener | undefined
  readonly address: Member.Address
}

interface Parts {
  readonly actor: Actor
  readonly changes: Changes
  readonly clock: Clock.Clock
  readonly complain: (reason: string, from: Member.Address) => Effect.Effect<void>
  readonly counters: Metrics.Counters
  readonly mailbox: Inbox<Mail>
  readonly messages: Messages
  readonly post: (mail: Mail) => Effect.Effect<void>
  readonly pull: Transport.Datagrams["pull"]
  readonly running: Scope.Closeable
  readonly signals: Reports.Signals
  readonly sockets: Sockets
  readonly streams: Streams
}

/** Starts the supervised loops and returns an effect that stops them. */
export const launch = Effect.fnUntraced(
  function*(parts: Parts): Effect.fn.Return<Effect.Effect<void>, never, Scope.Scope> {
    const { changes, clock, mailbox, messages, post, running, signals, sockets, streams } = parts
    const { datagrams, listener } = sockets
    const alarm = Alarm.make({ clock, scope: running, ring: () => mailbox.tellUnsafe({ _tag: "Wake" }) })
    yield* post({ _tag: "Wake" }) // the first turn starts the core
    const loops = yield* FiberSet.make<void, Transport.TransportError>().pipe(Scope.provide(running))
    const sends = yield* FiberSet.make<void, never>().pipe(Scope.provide(running))
    const send = sendWith(datagrams, { counters: parts.counters, fork: yield* FiberSet.runtime(sends)() })
    yield* FiberSet.run(loops, FiberSet.join(sends))
    yield* FiberSet.run(loops, runActor({ ...parts, alarm, send }))
    yield* FiberSet.run(loops, read(parts.pull, post))
    if (listener !== undefined) {
      yield* FiberSet.run(
        loops,
        listener.run((socket, remote) => streams.accept(socket, remote))
      )
    }
    yield* supervise(loops, parts)
    const ended = Effect.sync(() => {
      changes.end(done)
      messages.end(done)
      Deferred.doneUnsafe(signals.ended, Effect.void)
    }).pipe(Effect.andThen(mailbox.close))
    yield* Effect.addFinalizer(() => ended)
    return yield* Effect.cached(
      mailbox.end.pipe(
        Effect.andThen(FiberSet.awaitEmpty(sends)),
        Effect.timeoutOption(flushMs),
        Effect.andThen(close(running)),
        Effect.andThen(ended)
      )
    )
  }
)

const done = Cause.fail(Cause.Done())

/** Closes the sockets and loops. Cleanup that takes longer than `closeMs` continues in the background. */
export const close = (running: Scope.Closeable): Effect.Effect<void> =>
  Effect.forkDetach(Scope.close(running, Exit.void), { startImmediately: true }).pipe(
    Effect.flatMap((closing) => Effect.interruptible(Effect.timeoutOption(Fiber.await(closing), closeMs))),
    Effect.asVoid
  )

/** Reads datagrams into the mailbox. While the mailbox is full, the socket buffers them and eventually drops them. */
const read = (
  pull: Transport.Datagrams["pull"],
  post: (mail: Mail) => Effect.Effect<void>
): Effect.Effect<never, Transport.TransportError> =>
  pull.pipe(
    Effect.flatMap((batch) => post({ _tag: "Datagrams", batch })),
    Effect.forever({ disableYield: true })
  )

/** Sends each batch on its own fiber, so that a slow socket never blocks the actor. */
const sendWith = (datagrams: Transport.Datagrams, { counters, fork }: {
  readonly counters: Metrics.Counters
  readonly fork: (effect: Effect.Effect<void>) => unknown
}): Send => {
  let waiting = 0
  return (batch) => {
    if (waiting >= maxUnsentBatches) return
    waiting++
    fork(Effect.match(datagrams.sendAll(batch), {
      onSuccess: () => {
        waiting--
      },
      onFailure: ({ count, reason }) => {
        waiting--
        counters.unsent.set(reason, (counters.unsent.get(reason) ?? 0) + count)
      }
    }))
  }
}

type Send = (batch: Arr.NonEmptyReadonlyArray<Transport.Outgoing>) => void

interface Loop extends Parts {
  readonly alarm: Alarm.Alarm
  readonly send: Send
}

/** The actor loop. Each turn empties the mailbox and then executes the core's outputs. */
const runActor = Effect.fnUntraced(function*(loop: Loop): Effect.fn.Return<void> {
  const { actor, clock, counters, mailbox } = loop
  const reports = new Discovery.SeedReports()
  const jumps = new ClockJumps()
  while (yield* mailbox.wait) {
    const mails = yield* mailbox.clear
    counters.turns++
    const now = monotonicMillis(clock)
    const jumped = jumps.check(now, clock.currentTimeMillisUnsafe())
    if (jumped !== undefined) {
      WallClock.onJump(actor.swim.wall, clock.currentTimeMillisUnsafe() - now)
      yield* Reports.logClockJump(jumped)
    }
    const { gaps } = actor.swim
    const known = actor.swim.datagramSize.finding
    actor.take(mails, now)
    if (actor.fire(now) && actor.awaitsDrain()) {
      yield* perform(loop, reports)
      yield* drain(loop, now)
    }
    if (actor.swim.gaps > gaps) loop.changes.reportGap()
    yield* perform(loop, reports)
    const { finding } = actor.swim.datagramSize
    if (finding !== undefined && finding !== known) yield* Reports.logSizeLimit(finding)
  }
})

/** Processes pending datagrams before the core acts on its timeouts, so that an unread ack does not cause a false
 * suspicion. */
const drain = Effect.fnUntraced(function*(loop: Loop, start: number): Effect.fn.Return<void> {
  const { actor, clock, mailbox } = loop
  let now = start
  for (let turn = 0; turn < maxDrainTurns && now - start < maxDrainMs; turn++) {
    yield* PriorityLane.yieldToEventLoop // lets datagrams buffered in the kernel reach the mailbox
    const mails = yield* mailbox.clear
    now = monotonicMillis(clock)
    if (actor.take(mails, now) === 0) break
  }
  actor.drained(now)
})

/** Sends the turn's datagrams and opens its streams immediately. Returns an effect that logs the turn's events and sets
 * the alarm. */
const perform = (loop: Loop, reports: Discovery.SeedReports): Effect.Effect<void> => {
  const { actor, alarm, send, streams } = loop
  const { datagrams, dials, events, refused } = actor
  if (Arr.isReadonlyArrayNonEmpty(datagrams)) {
    actor.datagrams = []
    send(datagrams)
  }
  if (dials.length > 0) {
    actor.dials = []
    for (const { stream, to } of dials) {
      const isSeedName = Join.isUnresolved(actor.swim, stream) && !Discovery.isIp(to.host)
      streams.dial(stream, to, isSeedName)
    }
  }
  if (events.length + refused.length === 0) return alarm.arm(actor.timerAt)
  actor.events = []
  actor.refused = []
  return Effect.gen(function*() {
    const { self, table } = actor.swim
    const state = { now: monotonicMillis(loop.clock), peers: table.active, address: self.address }
    for (const event of events) {
      yield* Reports.report(event, loop.signals, reports, state)
      yield* Reports.checkAddress(event, reports, state)
    }
    for (const { from, reason } of refused) yield* loop.complain(reason, from)
    yield* alarm.arm(actor.timerAt)
  })
}

/** If a loop crashes, logs the defect, propagates it to all waiting fibers and shuts down. */
const supervise = Effect.fnUntraced(function*(
  loops: FiberSet.FiberSet<void, Transport.TransportError>,
  { changes, mailbox, messages, running, signals }: Parts
) {
  const died = Effect.fnUntraced(function*(cause: Cause.Cause<Transport.TransportError>) {
    if (Cause.hasInterruptsOnly(cause)) return // a normal shutdown
    yield* Effect.logFatal("membership failed with an internal error", cause)
    yield* Metric.update(Metrics.failures, 1)
    const defect = Cause.die(Cause.squash(cause))
    yield* Deferred.failCause(signals.ready, defect)
    yield* Deferred.failCause(signals.left, defect)
    changes.end(defect)
    messages.end(defect)
    yield* Deferred.succeed(signals.ended, undefined)
    yield* mailbox.close
    yield* Deferred.failCause(signals.conflict, defect)
    yield* close(running)
  })
  yield* Effect.forkScoped(Effect.catchCause(FiberSet.join(loops), died))
})
