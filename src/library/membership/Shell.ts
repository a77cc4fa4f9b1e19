/** Connects the pure SWIM core to the network. Opens the sockets, assembles the core, wire formats and streams, and
 * hands them to `Loops`. */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as FiberSet from "effect/FiberSet"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import { Inbox } from "../actor/Inbox.ts"
import { LogThrottle } from "../actor/LogThrottle.ts"
import { monotonicMillis } from "../actor/MonotonicClock.ts"
import * as PriorityLane from "../actor/PriorityLane.ts"
import { maxSeeds } from "../swim/Join.ts"
import * as Member from "../swim/Member.ts"
import * as Swim from "../swim/Swim.ts"
import type { Compression } from "../wire/Compression.ts"
import * as Envelope from "../wire/Envelope.ts"
import * as Packet from "../wire/Packet.ts"
import * as Saved from "../wire/Saved.ts"
import * as StreamFrame from "../wire/StreamFrame.ts"
import { Actor, type Mail } from "./Actor.ts"
import { Changes } from "./Changes.ts"
import { type Config, InvalidConfig, WireCodec } from "./Config.ts"
import { DatagramStreams } from "./DatagramStreams.ts"
import { Keyring } from "./Keyring.ts"
import * as Loops from "./Loops.ts"
import { Messages } from "./Messages.ts"
import * as Metrics from "./Metrics.ts"
import * as RebindingSocket from "./RebindingSocket.ts"
import * as Reports from "./Reports.ts"
import * as Sealing from "./Sealing.ts"
import { type Options as StreamOptions, Streams } from "./Streams.ts"
import { Traffic } from "./Traffic.ts"
import * as Transport from "./Transport.ts"

/** The internals of a running member, which `Membership` wraps. */
export interface Shell {
  readonly swim: Swim.Swim
  readonly compression: Compression | undefined
  /** Parameters that the transport requires. They override the configured values. */
  readonly forced: Partial<Config["params"]>
  readonly changes: Changes
  readonly counters: Metrics.Counters
  readonly statistics: () => Metrics.Statistics
  readonly messages: Messages
  readonly traffic: Traffic
  readonly post: (mail: Mail) => Effect.Effect<void>
  /** Queues a command from a callback, and returns false if the mailbox is full. */
  readonly offer: (command: Swim.Command) => boolean
  /** Runs a command on the core. Returns undefined on success, the reason if the core rejects it, or "stopped" after
   * shutdown. `veto` runs just before the command, and can return a reason to reject it. */
  readonly ask: (command: Swim.Command, veto?: () => string | undefined) => Effect.Effect<string | undefined>
  readonly signals: Reports.Signals
  /** Flushes queued datagrams and stops all loops. Idempotent. */
  readonly stop: Effect.Effect<void>
}

/** The maximum number of attempts to find a port that is free for both UDP and TCP. */
const portTries = 16

export const make = Effect.fnUntraced(function*(config: Config) {
  const clock = yield* Clock.Clock
  const transport = yield* Transport.Transport
  const running = yield* Scope.make()
  yield* Effect.addFinalizer(() => Loops.close(running))
  const sockets = yield* open(transport, config).pipe(Scope.provide(running))
  const mailbox = yield* Inbox.make<Mail>({ capacity: config.mailbox })
  const signals = yield* Reports.makeSignals
  const post = postTo(mailbox, signals)
  const counters = new Metrics.Counters()
  const wire = yield* makeWire(config, transport, clock)
  const { complain, compression, forced, packet } = wire
  const swim = yield* makeCore(config, clock, wire, sockets.address)
  const fork = yield* FiberSet.makeRuntime().pipe(Scope.provide(running))
  const { pull, streams } = yield* makeStreams(
    config,
    { sockets, swim, wire },
    { clock, counters, fork, post, transport }
  )
  const changes = new Changes({
    capacity: config.changesBuffer,
    snapshot: () => ({
      _tag: "Snapshot",
      members: Swim.members(swim).map(Member.copy),
      items: Swim.items(swim).map(({ key, value }) => ({ key, value: value.slice() }))
    })
  })
  const messages = new Messages(counters, compression)
  const traffic = new Traffic()
  const actor = new Actor({
    swim,
    traffic,
    packet,
    streams,
    counters,
    publish: (event) => {
      messages.publish(event)
      Reports.publish(changes, counters, event)
    }
  })
  yield* contact(config, { clock, post, signals, self: Swim.self(swim).address })
  const stop = yield* Loops.launch({
    actor,
    changes,
    clock,
    complain,
    counters,
    mailbox,
    messages,
    post,
    pull,
    running,
    signals,
    sockets,
    streams
  })
  const shell: Shell = {
    swim,
    compression,
    forced,
    changes,
    counters,
    messages,
    traffic,
    post,
    offer: (command) => mailbox.tellUnsafe({ _tag: "Command", command }),
    ask: ask(mailbox),
    signals,
    stop,
    statistics: () => ({
      ...readCounters(counters),
      datagramsDropped: sockets.datagrams.dropped(),
      socketsReopened: sockets.datagrams.reopened(),
      streamsOpen: streams.open,
      resyncs: changes.resyncs,
      mailbox: mailbox.sizeUnsafe()
    })
  }
  yield* registerMetrics(shell, mailbox, sockets)
  return shell
}, PriorityLane.provide)

/** Sets up the streams for state exchange. If the transport has no streams, they are emulated over the gossip socket.
 * The returned `pull` reads only gossip datagrams. */
const makeStreams = Effect.fnUntraced(function*(
  config: Config,
  { sockets, swim, wire }: { readonly sockets: Loops.Sockets; readonly swim: Swim.Swim; readonly wire: Wire },
  shared: Pick<StreamOptions, "clock" | "counters" | "fork" | "post" | "transport">
) {
  const random = yield* Random.Random
  const emulated: DatagramStreams | undefined = sockets.listener !== undefined ? undefined : new DatagramStreams({
    ...shared,
    socket: sockets.datagrams,
    sealing: wire.sealing,
    random: () => random.nextDoubleUnsafe(),
    params: () => Swim.params(swim),
    accept: (socket, remote) => streams.accept(socket, remote)
  })
  const streams: Streams = new Streams({
    ...shared,
    ...wire,
    transport: emulated ?? shared.transport,
    compression: wire.compression?.name,
    maxStreams: config.params.maxStreams,
    maxBytes: config.maxStreamBytes,
    timeoutMs: config.params.streamTimeout,
    openTimeoutMs: config.dialTimeoutMs
  })
  return { streams, pull: (emulated ?? sockets.datagrams).pull }
})

const registerMetrics = (
  { counters, swim }: Shell,
  mailbox: Inbox<Mail>,
  { datagrams }: Loops.Sockets
): Effect.Effect<void, never, Scope.Scope> =>
  Metrics.register({
    counters,
    membersByStatus: () => countByStatus(swim),
    mailbox: () => mailbox.sizeUnsafe(),
    health: () => Swim.health(swim),
    dropped: datagrams.dropped,
    reopened: datagrams.reopened
  })

/** Posts to the mailbox. After a crash, this dies with the original cause. After a clean stop, it does nothing. */
const postTo = (mailbox: Inbox<Mail>, { left }: Reports.Signals): Shell["post"] => (mail) =>
  Effect.catch(
    mailbox.tell(mail),
    () => Deferred.isDoneUnsafe(left) ? Effect.asVoid(Deferred.await(left)) : Effect.void
  )

/** Starts joining the cluster by contacting seeds and restored members. If there are none, the member is ready
 * immediately. */
const contact = Effect.fnUntraced(function*(
  config: Config,
  { clock, post, self, signals }: {
    readonly clock: Clock.Clock
    readonly post: Shell["post"]
    readonly self: Member.Address
    readonly signals: Reports.Signals
  }
) {
  const seeds = config.seeds.slice(0, maxSeeds)
  if (seeds.length < config.seeds.length) {
    yield* Effect.annotateLogs(Effect.logWarning("too many seeds in the join setting; ignoring those over the limit"), {
      seeds: config.seeds.length,
      limit: maxSeeds
    })
  }
  const restored = yield* restore(config, { clock, post, maxContacts: Math.min(maxContacts, maxSeeds - seeds.length) })
  const alone = [...seeds, ...restored].every((seed) => Member.sameAddress(seed, self))
  if (alone) yield* Deferred.succeed(signals.ready, undefined)
  else if (seeds.length > 0) yield* post({ _tag: "Command", command: { _tag: "Join", seeds } })
})

type Wire = Effect.Success<ReturnType<typeof makeWire>>

/** Builds the packet and stream formats, and a throttled logger for rejected input. */
const makeWire = Effect.fnUntraced(function*(
  config: Config,
  transport: Transport.Transport["Service"],
  clock: Clock.Clock
) {
  const codec = yield* WireCodec
  const label = Envelope.label(config.label)
  const throttle = new LogThrottle()
  const sealing = yield* sealingOf(label, transport)
  const compression = config.compression === false ? undefined : transport.compression
  return {
    sealing,
    compression,
    codec: codec.name,
    forced: transport.datagramOnly === true ? { streamPing: false } : {},
    packet: Sealing.around(Packet.make(codec), sealing),
    framing: Sealing.greeted(StreamFrame.make(codec, compression, config.maxStreamBytes), label),
    greeting: Envelope.greeting(label),
    complain: (reason: string, from: Member.Address): Effect.Effect<void> =>
      throttle.due(from.host, monotonicMillis(clock)) ? Reports.logRejection(reason, from) : Effect.void
  }
})

/** The maximum number of restored members to contact. Configured seeds take priority. */
const maxContacts = 32

/** Loads the saved member list into the core and returns the addresses that the core will contact. */
const restore = Effect.fnUntraced(function*(
  config: Config,
  { clock, maxContacts, post }: {
    readonly clock: Clock.Clock
    readonly maxContacts: number
    readonly post: Shell["post"]
  }
) {
  if (config.restore === undefined) return []
  const { rejoinFor, tombstoneRetention } = config.params
  const { contacts, tombstones } = Saved.restore(config.restore, {
    now: clock.currentTimeMillisUnsafe(),
    retention: tombstoneRetention,
    maxContacts
  })
  yield* post({ _tag: "Command", command: { _tag: "Restore", states: tombstones } })
  if (contacts.length === 0) return contacts
  yield* post({ _tag: "Command", command: { _tag: "Join", seeds: contacts, limit: rejoinFor } })
  return contacts
})

const ask = (mailbox: Inbox<Mail>): Shell["ask"] => (command, veto) =>
  Effect.orElseSucceed(
    mailbox.ask<string | undefined>((reply) => ({
      _tag: "Command",
      command,
      veto,
      answer: (refused) => reply(Effect.succeed(refused))
    })),
    () => "stopped"
  )

/** Encrypts packets if the context has a `Keyring`. */
const sealingOf = Effect.fnUntraced(function*(label: Envelope.Label, transport: Transport.Transport["Service"]) {
  const keyring = yield* Effect.serviceOption(Keyring)
  if (keyring._tag === "None") return Sealing.clear(label)
  if (transport.secured !== true && transport.datagramOnly !== true) {
    return yield* new InvalidConfig({
      field: "transport",
      problem: "must support encrypted streams when a cluster key is set"
    })
  }
  return Sealing.sealed({ label, ...keyring.value })
})

/** Creates the SWIM core, taking its seed and default boot ID from Effect's `Random`. */
const makeCore = Effect.fnUntraced(function*(
  config: Config,
  clock: Clock.Clock,
  { compression, forced, packet }: Wire,
  bound: Member.Address
) {
  const { advertise } = config
  return Swim.make({
    self: {
      id: config.name,
      bootId: config.bootId ?? (yield* Random.nextIntBetween(1, Member.maxBootId)),
      startedAt: clock.currentTimeMillisUnsafe(),
      address: advertise === undefined ? bound : { host: advertise.host, port: advertise.port || bound.port },
      meta: config.metadata.slice()
    },
    params: { ...config.params, ...forced },
    minorityTimeout: config.minorityTimeoutMs,
    precedence: config.identity?.precedence,
    compression: compression?.name,
    seed: yield* Random.nextIntBetween(0, 0xffffffff),
    now: monotonicMillis(clock),
    sizeOf: packet.sizeOf,
    packetOverhead: packet.overhead
  })
})

/** Binds UDP and TCP to the same port. For port 0, finds a port that is free for both. */
const open = Effect.fnUntraced(function*(
  transport: Transport.Transport["Service"],
  config: Config
): Effect.fn.Return<Loops.Sockets, Transport.TransportError, Scope.Scope> {
  const scope = yield* Effect.scope
  for (let attempt = 1;; attempt++) {
    const both = yield* Scope.fork(scope)
    const exit = yield* Effect.exit(
      Effect.gen(function*() {
        const datagrams = yield* RebindingSocket.open(transport, config.bind)
        // Reuse the bound address, so that a host name cannot resolve to two different IPs.
        const listener = transport.datagramOnly === true ? undefined : yield* transport.listen(datagrams.address)
        return { datagrams, listener, address: datagrams.address }
      }).pipe(Scope.provide(both))
    )
    if (Exit.isSuccess(exit)) return exit.value
    yield* Scope.close(both, exit)
    const error = Exit.findErrorOption(exit)
    const taken = error._tag === "Some" && error.value.reason === "AddressInUse"
    if (!(taken && config.bind.port === 0 && attempt < portTries)) return yield* exit
  }
})

const readCounters = (counters: Metrics.Counters) => ({
  datagramsIn: counters.datagramsIn,
  datagramsOut: counters.datagramsOut,
  bytesIn: counters.bytesIn,
  bytesOut: counters.bytesOut,
  streamsAccepted: counters.streamsAccepted,
  streamsDialed: counters.streamsDialed,
  streamsFailed: counters.streamsFailed,
  suspicionsRaised: counters.suspicionsRaised,
  suspicionsRefuted: counters.suspicionsRefuted,
  suspicionsConfirmed: counters.suspicionsConfirmed,
  messagesDelivered: counters.messagesDelivered,
  messagesSkipped: counters.messagesSkipped,
  turns: counters.turns,
  rejected: Object.fromEntries(counters.rejected),
  datagramsUnsent: Object.fromEntries(counters.unsent)
})

const countByStatus = (swim: Swim.Swim): Record<Member.Status, number> => {
  const counts = { alive: 0, suspect: 0, dead: 0, left: 0 }
  for (const member of Swim.members(swim)) counts[member.status]++
  return counts
}
