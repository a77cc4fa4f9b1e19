/** SWIM membership as one Effect service: the members of a cluster and their state.
 *
 * Job: runs the pure core (`swim`) over a `Transport`. One actor fiber, one bounded mailbox; a loop that reads
 * datagrams, one that sends them, one that accepts streams, one sleeper for timers.
 * Boundary: every rule is the core's. The shell reads the clock, moves bytes, feeds subscribers, and makes defects
 * visible: a loop that dies fails `conflict`, `ready`, `leave` and `changes` with its cause and is logged as fatal.
 * Building the layer opens the sockets; closing it stops without notice to other members: call `leave` first.
 * Invariants: M5, M6, M7 (with a seeded `Random` and a virtual clock). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { maxItems } from "../swim/Items.ts"
import { copy, maxMeta, type Member, type MemberId, StatusSchema } from "../swim/Member.ts"
import { maxItemBytes, maxKeyBytes } from "../swim/Message.ts"
import type { Params } from "../swim/Params.ts"
import { maxSeeds } from "../swim/Recovery.ts"
import * as Swim from "../swim/Swim.ts"
import * as Saved from "../wire/Saved.ts"
import type * as Broadcast from "./Broadcast.ts"
import type * as Changes from "./Changes.ts"
import * as Config from "./Config.ts"
import * as Discovery from "./Discovery.ts"
import * as MessageSender from "./MessageSender.ts"
import type * as Metrics from "./Metrics.ts"
import * as Shell from "./Shell.ts"
import type * as Traffic from "./Traffic.ts"
import * as Transport from "./Transport.ts"

export type { Change, Delta, Item, Snapshot } from "./Changes.ts"
export { InvalidAddress, TooManySeeds } from "./Discovery.ts"
export type { Statistics } from "./Metrics.ts"
export type { Exchanged } from "./Traffic.ts"

/** An older living member at `address` has this member's name. Fault: configuration (two nodes with one name). State: other
 * members do not accept this one. Retry: only under another name; the process should exit with code 1. */
export class NameConflict extends Schema.TaggedError<NameConflict>()("NameConflict", {
  name: Schema.String,
  address: Schema.String
}) {
  override get message(): string {
    return `the name "${this.name}" is taken by a live member at ${this.address}; choose another name (${this._tag})`
  }
}

/** This member has left the cluster, or its layer was closed. Fault: the caller. State: unchanged. Retry: build the layer
 * again; that starts a new run of the same name. */
export class HasLeft extends Schema.TaggedError<HasLeft>()("HasLeft", { name: Schema.String }) {
  override get message(): string {
    return `"${this.name}" has left the cluster; rebuild its layer to rejoin (${this._tag})`
  }
}

/** A member cannot be forgotten: it is alive or suspect, or no member has this name (`status` is undefined). Fault: the caller. State:
 * unchanged. Retry: after the member has failed. */
export class NotFailed extends Schema.TaggedError<NotFailed>()("NotFailed", {
  name: Schema.String,
  status: Schema.UndefinedOr(StatusSchema)
}) {
  override get message(): string {
    return this.status === undefined
      ? `no member is named "${this.name}" (${this._tag})`
      : `"${this.name}" is ${this.status}, and only failed members can be forgotten (${this._tag})`
  }
}

/** Metadata, an item or its key is larger than gossip carries; `bytes` is its size, `limit` the largest allowed. Fault: the
 * caller. State: unchanged. Retry: useless. */
export class TooLarge extends Schema.TaggedError<TooLarge>()("TooLarge", {
  what: Schema.Literals(["metadata", "item", "key"]),
  bytes: Schema.Finite,
  limit: Schema.Finite,
  /** Set when the cluster already has this many item keys. There is no room for a new key of any size, so `limit` is 0. */
  maxKeys: Schema.optionalKey(Schema.Finite)
}) {
  override get message(): string {
    if (this.maxKeys !== undefined) {
      return `the cluster already has ${this.maxKeys} item keys, and keeps them until all members stop; reuse a key`
    }
    return `the ${this.what} is ${this.bytes} bytes, but the limit is ${this.limit}`
  }
}

/** One member of a cluster: sees the other members, finds out which of them fail, and exchanges small messages with them.
 *
 * What this service returns belongs to the caller, who may change it. A call that fails changes nothing. */
export class Membership extends Context.Service<Membership, {
  /** The name of the cluster. */
  readonly label: string
  /** This member as it announces itself. */
  readonly self: Effect.Effect<Member>
  /** All known members, this one first. Suspect, dead and left ones are listed until they are forgotten. */
  readonly members: Effect.Effect<ReadonlyArray<Member>>
  /** A snapshot, then every change, also of this member's own metadata. A reader that falls behind receives a new snapshot instead
   * of the changes it missed. Every reader also receives one when this member may have missed broadcasts. Ends with the membership. */
  readonly changes: Stream.Stream<Changes.Change>
  /** Contacts `seeds` ("host:port", host names allowed) now and retries them indefinitely. A member keeps at most 64 seeds;
   * earlier ones that have not answered for a quarter of an hour make room. Fails after `leave`. */
  readonly join: (
    seeds: ReadonlyArray<string>
  ) => Effect.Effect<void, Discovery.InvalidAddress | Discovery.TooManySeeds | HasLeft>
  /** Leaves the cluster: completes when three members have acknowledged it, or after `leaveTimeout`, and stops the
   * membership. May be called again. To return, build the layer again. */
  readonly leave: Effect.Effect<void>
  /** Declares a failed member as one that left, on all members: it is not contacted any more. A member that is alive after all, or
   * starts again, is listed as alive as soon as it contacts another one. Members that left already stay as they are. */
  readonly forget: (name: MemberId) => Effect.Effect<void, NotFailed>
  /** Replaces this member's metadata (at most 512 bytes) and announces it. Has no effect after `leave`. */
  readonly setMetadata: (meta: Uint8Array) => Effect.Effect<void, TooLarge>
  /** Replaces this member's metadata by what `change` makes of it; no other change comes between. */
  readonly updateMetadata: (change: (meta: Uint8Array) => Uint8Array) => Effect.Effect<void, TooLarge>
  /** Proposes a value (at most 96 bytes) for a key (at most 64 bytes). On all members the higher value wins, compared byte by
   * byte. A cluster has at most 32 keys over its lifetime: a further key fails with `TooLarge`. */
  readonly setItem: (key: string, value: Uint8Array) => Effect.Effect<void, TooLarge>
  /** The highest value known for `key`. */
  readonly item: (key: string) => Effect.Effect<Option.Option<Uint8Array>>
  /** Completes after the first contact with another member. Without one to contact it completes at once: no seeds, only seeds
   * that lead to this member, or only saved members whose time (`rejoinFor`) is over. */
  readonly ready: Effect.Effect<void>
  /** Fails when an older living member has this member's name, and dies when the membership fails with a defect. Otherwise it
   * never completes: race the program against it. */
  readonly conflict: Effect.Effect<never, NameConflict>
  /** Sends a message to all members, this one included: in order per sender, repeated for up to a minute where it was lost.
   * A member that still misses it gets a new snapshot in `changes`. Members that join later do not receive it.
   * Waits while too much is queued. */
  readonly broadcast: <A>(
    definition: Broadcast.Broadcast<A>,
    value: A
  ) => Effect.Effect<void, Broadcast.MessageTooLarge | Broadcast.Undelivered | Schema.SchemaError>
  /** Sends a message to one member; completes when that member has acknowledged it. */
  readonly send: <A>(
    member: MemberId,
    definition: Broadcast.Broadcast<A>,
    value: A
  ) => Effect.Effect<void, Broadcast.MessageTooLarge | Broadcast.Undelivered | Schema.SchemaError>
  /** Messages of one kind, sent to all members or to this one, from the moment the stream is read; in order per sender. Ends
   * with the membership. */
  readonly messages: <A>(
    definition: Broadcast.Broadcast<A>
  ) => Stream.Stream<Broadcast.Message<A>, Broadcast.SlowReader>
  /** The known members with their ages, as bytes for the option `restore` of a later run. */
  readonly saved: Effect.Effect<Uint8Array>
  /** Changes settings of the protocol, such as `probeInterval`; what is not given stays. Most of them should be equal on all members, so
   * change them on all. Completes when the new settings are in use. */
  readonly configure: (settings: Config.Changeable) => Effect.Effect<void, Config.InvalidConfig>
  /** The settings of the protocol as they are in use. */
  readonly params: Effect.Effect<Params>
  /** The messages that this member sends and receives from the moment the stream is read, as the protocol exchanges them. A reader that
   * falls 4,096 datagrams behind loses the oldest. Ends with the membership. */
  readonly traffic: Stream.Stream<Traffic.Exchanged>
  /** How well this member and its connections to its peers work. */
  readonly health: Effect.Effect<Swim.Health>
  /** Counters since the layer was built. */
  readonly statistics: Effect.Effect<Metrics.Statistics>
}>()("shoal/membership/Membership") {}

const make = Effect.fnUntraced(function*(
  options: Config.Options
): Effect.fn.Return<
  Membership["Service"],
  Config.InvalidConfig | Transport.TransportError,
  Transport.Transport | Scope.Scope
> {
  const config = yield* Effect.fromResult(Config.resolve(options))
  const shell = yield* Shell.make(config)
  const { changes, post, signals, stop, swim } = shell
  const scope = yield* Effect.scope
  const command = (command: Swim.Command) => post({ _tag: "Command", command })
  // The core gives up waiting for acknowledgements by itself; the margin only covers a core that does not.
  const goodbye = command({ _tag: "Leave" }).pipe(
    Effect.andThen(Deferred.await(signals.left)),
    (leaving) => Effect.suspend(() => Effect.timeoutOption(leaving, Swim.params(swim).leaveTimeout + leaveMarginMs)),
    Effect.andThen(stop)
  )
  let left = false
  let leaving: Effect.Effect<Fiber.Fiber<void>> = Effect.suspend(() => {
    left = true
    return Effect.tap(Effect.forkIn(goodbye, scope), (fiber) =>
      Effect.sync(() => {
        leaving = Effect.succeed(fiber)
      }))
  })
  let announced = config.metadata
  const announce = (meta: Uint8Array) =>
    Effect.suspend(() => {
      if (meta.length > maxMeta) return new TooLarge({ what: "metadata", bytes: meta.length, limit: maxMeta })
      announced = meta.slice()
      return command({ _tag: "SetMeta", meta: announced })
    })
  const self = () => copy({ ...Swim.self(swim), meta: announced }) // the core may still have the command before it
  return Membership.of({
    label: config.label,
    self: Effect.sync(self),
    members: Effect.sync(() => [self(), ...Swim.members(swim).slice(1).map(copy)]),
    changes: changes.stream,
    join: Effect.fnUntraced(function*(seeds: ReadonlyArray<string>) {
      const addresses = yield* Effect.fromResult(Discovery.parseSeeds(seeds))
      if (left) return yield* new HasLeft({ name: config.name })
      const refused = yield* shell.ask({ _tag: "Join", seeds: addresses })
      if (refused === "too-many-seeds") return yield* new Discovery.TooManySeeds({ limit: maxSeeds })
      if (refused === "stopped") return yield* new HasLeft({ name: config.name })
    }),
    leave: Effect.flatMap(Effect.suspend(() => leaving), Fiber.join),
    forget: Effect.fnUntraced(function*(name: MemberId) {
      const status = Swim.member(swim, name)?.status
      const refused = yield* shell.ask({ _tag: "Forget", id: name })
      if (refused !== undefined) return yield* new NotFailed({ name, status })
    }),
    setMetadata: announce,
    updateMetadata: (change) => Effect.suspend(() => announce(change(announced.slice()))),
    setItem: setItem(shell),
    item: (key) => Effect.sync(() => Option.fromUndefinedOr(Swim.item(swim, key)?.slice())),
    ready: Deferred.await(signals.ready),
    conflict: Effect.mapError(
      Deferred.await(signals.conflict),
      (other) => new NameConflict({ name: other.id, address: Transport.formatAddress(other.address) })
    ),
    broadcast: MessageSender.broadcast(shell),
    send: MessageSender.send(shell),
    messages: (definition) => shell.messages.read(definition),
    saved: Effect.map(
      Clock.currentTimeMillis,
      (savedAt) => Saved.encode({ savedAt, states: Swim.saved(swim) })
    ),
    configure: configure(shell),
    params: Effect.sync(() => Swim.params(swim)),
    traffic: Stream.interruptWhen(shell.traffic.stream, Deferred.await(signals.ended)),
    health: Effect.sync(() => Swim.health(swim)),
    statistics: Effect.sync(shell.statistics)
  })
})

const leaveMarginMs = 1000

const setItem = ({ ask, post, swim }: Shell.Shell): Membership["Service"]["setItem"] =>
  Effect.fnUntraced(function*(key, value) {
    const bytes = new TextEncoder().encode(key).length
    if (bytes > maxKeyBytes) return yield* new TooLarge({ what: "key", bytes, limit: maxKeyBytes })
    if (value.length > maxItemBytes) {
      return yield* new TooLarge({ what: "item", bytes: value.length, limit: maxItemBytes })
    }
    const command = { _tag: "SetItem", key, value: value.slice() } as const
    if (Swim.item(swim, key) !== undefined) return yield* post({ _tag: "Command", command })
    const refused = yield* ask(command)
    if (refused === "too-many-items") return yield* new TooLarge({ what: "key", bytes, limit: 0, maxKeys: maxItems })
  })

/** Applies one call at a time, because each builds on the settings of the previous one. */
const configure = ({ ask, swim }: Shell.Shell): Membership["Service"]["configure"] => {
  const lock = Semaphore.makeUnsafe(1)
  return (settings) =>
    Effect.suspend(() => Effect.fromResult(Config.change(Swim.params(swim), settings))).pipe(
      Effect.flatMap((params) => ask({ _tag: "Configure", params })),
      Effect.asVoid,
      lock.withPermits(1)
    )
}

/** One member. Building the layer opens its sockets and joins; closing it stops the member without notice, which others see as
 * a failure: run `leave` first. Several members in one process need `Layer.fresh` or one scope each. Fails with
 * `InvalidConfig` for an impossible setting and with `TransportError` when the address cannot be bound. */
export const layer = (
  options: Config.Options
): Layer.Layer<Membership, Config.InvalidConfig | Transport.TransportError, Transport.Transport> =>
  Layer.effect(Membership, make(options))
