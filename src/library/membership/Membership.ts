/** SWIM membership as an Effect service. It runs the pure `swim` core over a `Transport`.
 *
 * A defect in a background loop is logged as fatal and propagates to `conflict`, `ready`, `leave` and `changes`.
 * Invariants: M5 (queues and tables are bounded), M6 (no datagram exceeds its budget), M7 (given a seeded `Random` and
 * a virtual clock). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { maxTimeouts } from "../swim/Flush.ts"
import { maxItems } from "../swim/Items.ts"
import { isExploring, maxSeeds } from "../swim/Join.ts"
import { copy, isActive, maxMeta, type Member, type MemberId, type Run, StatusSchema } from "../swim/Member.ts"
import { maxItemBytes, maxKeyBytes, State } from "../swim/Message.ts"
import type { Params } from "../swim/Params.ts"
import * as RollCall from "../swim/RollCall.ts"
import * as SeedMajority from "../swim/SeedMajority.ts"
import { isAdmitting } from "../swim/state/SyncState.ts"
import * as Swim from "../swim/Swim.ts"
import { isValid } from "../wire/MessageLimits.ts"
import * as Saved from "../wire/Saved.ts"
import type * as Broadcast from "./Broadcast.ts"
import type * as Changes from "./Changes.ts"
import * as Config from "./Config.ts"
import * as Discovery from "./Discovery.ts"
import * as ExitChecks from "./ExitChecks.ts"
import * as Lease from "./lease/Lease.ts"
import { MessageSender } from "./MessageSender.ts"
import type * as Metrics from "./Metrics.ts"
import * as Shell from "./Shell.ts"
import type * as Traffic from "./Traffic.ts"
import * as Transport from "./Transport.ts"

export type { Change, Delta, Item, Snapshot } from "./Changes.ts"
export { InvalidAddress, TooManySeeds } from "./Discovery.ts"
export type { Statistics } from "./Metrics.ts"
export type { Exchanged } from "./Traffic.ts"

/** This member lost a name conflict to the live member at `address`, so the cluster does not accept it. The program
 * should exit with code 1 and be restarted under a different name. */
export class NameConflict extends Schema.TaggedError<NameConflict>()("NameConflict", {
  name: Schema.String,
  address: Schema.String
}) {
  override get message(): string {
    return `the name "${this.name}" is taken by a live member at ${this.address}; choose another name (${this._tag})`
  }
}

/** This member has left the cluster or its layer was closed. Nothing changed. Rebuild the layer to rejoin. */
export class HasLeft extends Schema.TaggedError<HasLeft>()("HasLeft", { name: Schema.String }) {
  override get message(): string {
    return `"${this.name}" has left the cluster; build a new Membership layer to rejoin (${this._tag})`
  }
}

/** `forget` was called on a member that is alive, suspect or unknown. For an unknown member, `status` is undefined.
 * Nothing changed. Retry once the member has failed. */
export class NotFailed extends Schema.TaggedError<NotFailed>()("NotFailed", {
  name: Schema.String,
  status: Schema.UndefinedOr(StatusSchema)
}) {
  override get message(): string {
    return this.status === undefined
      ? `no such member "${this.name}" (${this._tag})`
      : `"${this.name}" is ${this.status}; only failed members can be forgotten (${this._tag})`
  }
}

/** The entry at `index` in a list passed to `merge` is invalid. Nothing was merged. Fix or remove it and retry. */
export class InvalidMember extends Schema.TaggedError<InvalidMember>()("InvalidMember", { index: Schema.Finite }) {
  override get message(): string {
    return `cannot merge the member at index ${this.index}: a field is missing or out of range; use the same format as the entries of \`members\``
  }
}

/** Metadata, an item value or an item key exceeds its size limit. Nothing changed, and retrying will not help. */
export class TooLarge extends Schema.TaggedError<TooLarge>()("TooLarge", {
  what: Schema.Literals(["metadata", "item", "key"]),
  bytes: Schema.Finite,
  limit: Schema.Finite,
  /** The maximum number of item keys in a cluster. Present only if a new key was rejected because the cluster has
   * reached that number, in which case `limit` is 0. */
  maxKeys: Schema.optionalKey(Schema.Finite)
}) {
  override get message(): string {
    if (this.maxKeys !== undefined) {
      return `the cluster has reached its limit of ${this.maxKeys} item keys, and keys cannot be removed; reuse an existing key`
    }
    return `the ${this.what} is ${this.bytes} bytes, but the limit is ${this.limit}`
  }
}

/** A cluster member. It tracks its peers, detects failures and exchanges small messages.
 *
 * Returned values are safe to mutate. A failed call leaves the member's state unchanged. */
export class Membership extends Context.Service<Membership, Service>()("shoal/membership/Membership") {}

/** The operations of `Membership`. */
export interface Service {
  /** The name of the cluster. */
  readonly label: string
  /** The local member, as advertised to peers. */
  readonly self: Effect.Effect<Member>
  /** All known members, starting with this one. Members that failed or left are included until they are forgotten. */
  readonly members: Effect.Effect<ReadonlyArray<Member>>
  /** Emits a snapshot, then every change, including changes to the local metadata. A new snapshot follows if the
   * reader falls behind or this member may have missed broadcasts. Ends when the member stops. */
  readonly changes: Stream.Stream<Changes.Change>
  /** Contacts `seeds` ("host:port", host names allowed) and retries them indefinitely. A member keeps at most 64 seeds.
   * When the list is full, it evicts seeds that have been unreachable for 15 minutes. Fails after `leave`. */
  readonly join: (
    seeds: ReadonlyArray<string>
  ) => Effect.Effect<void, Discovery.InvalidAddress | Discovery.TooManySeeds | HasLeft>
  /** Leaves the cluster gracefully and stops the member. First hands this member's recent broadcasts to its peers, for
   * up to four times `leaveTimeout`, and then waits for three peers to acknowledge the leave. Logs a warning if either
   * step is not confirmed. Safe to call more than once. Rebuild the layer to rejoin. */
  readonly leave: Effect.Effect<void>
  /** Marks a failed member as left across the cluster, so that peers stop trying to reach it. The member can still
   * rejoin by contacting a peer. Does nothing if it has already left. It also works for a member that is no longer
   * listed, but that a leader or a state is still waiting for. */
  readonly forget: (name: MemberId) => Effect.Effect<void, NotFailed>
  /** Replaces this member's metadata (at most 512 bytes) and announces it. Has no effect after `leave`. */
  readonly setMetadata: (meta: Uint8Array) => Effect.Effect<void, TooLarge>
  /** Atomically updates this member's metadata. */
  readonly updateMetadata: (change: (meta: Uint8Array) => Uint8Array) => Effect.Effect<void, TooLarge>
  /** Proposes a value (up to 96 bytes) for a key (up to 64 bytes). Values are compared byte by byte, and all members
   * keep the highest value. Keys cannot be removed, and a cluster can have at most 32. Adding another key fails with
   * `TooLarge`. */
  readonly setItem: (key: string, value: Uint8Array) => Effect.Effect<void, TooLarge>
  /** The round-trip times of the latest probes, in milliseconds. The array is updated in place.
   * @internal */
  readonly roundTrips?: ReadonlyArray<number>
  /** Whether this member has yet to reach any of its seeds, and is not a seed itself.
   * @internal */
  readonly isStranded?: () => boolean
  /** Whether this member has met peers, but has yet to try all addresses of a seed's host name.
   * @internal */
  readonly isExploring?: () => boolean
  /** Whether a joining member has been sent the member list, and may not be in it yet.
   * @internal */
  readonly isAdmitting?: () => boolean
  /** Sets the leader that this member follows in the election `key`. If that leader or one of the `replicas` that
   * this member needs fails along with most members, it checks all its peers at once. Pass undefined when the election ends.
   * @internal */
  readonly follow?: (key: string, leader: Run | undefined, replicas?: ReadonlyArray<Run>) => void
  /** Probes a peer out of turn, because a call that this member depends on has failed.
   * @internal */
  readonly check?: (peer: Run) => void
  /** Whether a peer that has refused a connection still answers pings. It takes less than a probe's timeout.
   * @internal */
  readonly answers?: (peer: Run) => Effect.Effect<boolean>
  /** The leases that let only one side of a partition act.
   * @internal */
  readonly leases?: Lease.Service
  /** Whether `minorityTimeout` is set.
   * @internal */
  readonly waitsAsMinority?: boolean
  /** The highest value known for `key`. */
  readonly item: (key: string) => Effect.Effect<Option.Option<Uint8Array>>
  /** Completes on first contact with a peer, whichever side starts it. Also completes if there is no peer to contact, because there are no seeds,
   * all seeds point to this member, or `rejoinFor` has elapsed for all restored members. */
  readonly ready: Effect.Effect<void>
  /** Fails if this member loses a name conflict, and dies if the membership service crashes. This effect never
   * succeeds, so race it against your program. */
  readonly conflict: Effect.Effect<never, NameConflict>
  /** Sends a message to all current members, including this one. Each sender's messages arrive in order, and lost
   * messages are retransmitted for up to a minute. If a member has not received a message by then, it emits a new
   * snapshot in `changes`. The call waits while the gossip queue is full. Pass `where` to restrict the recipients. */
  readonly broadcast: <A>(
    definition: Broadcast.Broadcast<A>,
    value: A,
    audience?: Broadcast.Audience
  ) => Effect.Effect<void, Broadcast.MessageTooLarge | Broadcast.Undelivered | Schema.SchemaError>
  /** Sends a message to one member and waits for its acknowledgment. */
  readonly send: <A>(
    member: MemberId,
    definition: Broadcast.Broadcast<A>,
    value: A
  ) => Effect.Effect<void, Broadcast.MessageTooLarge | Broadcast.Undelivered | Schema.SchemaError>
  /** Subscribes to broadcasts and direct messages of one type. Each sender's messages arrive in order, and messages
   * from before the subscription are not replayed. The stream ends when the member stops. */
  readonly messages: <A>(
    definition: Broadcast.Broadcast<A>
  ) => Stream.Stream<Broadcast.Message<A>, Broadcast.SlowReader>
  /** Serializes the member list, to be passed as the `restore` option after a restart. */
  readonly saved: Effect.Effect<Uint8Array>
  /** Changes protocol settings such as `probeInterval` on this member, and completes once they apply. Omitted
   * settings keep their values. Most settings should match across the cluster, so make the same change on every
   * member. */
  readonly configure: (settings: Config.Changeable) => Effect.Effect<void, Config.InvalidConfig>
  /** The current protocol parameters. */
  readonly params: Effect.Effect<Params>
  /** Streams the protocol messages that this member sends and receives. If a reader falls 4,096 datagrams behind, the
   * oldest datagrams are dropped. Ends when the member stops. */
  readonly traffic: Stream.Stream<Traffic.Exchanged>
  /** The health of this member and its links to peers. */
  readonly health: Effect.Effect<Swim.Health>
  /** Counters that have accumulated since the layer was built. */
  readonly statistics: Effect.Effect<Metrics.Statistics>
  /** Merges member states from an outside source, such as a registry. Stale entries are ignored. If an entry says that
   * a live member is dead, that member is only marked as suspect, so it can still prove that it is alive. Changes are
   * gossiped unless `gossip` is false. */
  readonly merge: (
    members: ReadonlyArray<Member>,
    options?: { readonly gossip?: boolean | undefined }
  ) => Effect.Effect<void, InvalidMember | HasLeft>
}

type Link = Pick<Service, "broadcast" | "changes" | "members" | "messages" | "ready" | "self" | "send">

const listMembers = ({ swim }: Shell.Shell, self: () => Member): ReadonlyArray<Member> => [
  self(),
  ...Swim.members(swim).slice(1).map(copy)
]

const linkOf = (shell: Shell.Shell, self: () => Member): Link => {
  const { broadcast, send } = new MessageSender(shell)
  return {
    self: Effect.sync(self),
    members: Effect.sync(() => listMembers(shell, self)),
    changes: shell.changes.stream,
    ready: Deferred.await(shell.signals.ready),
    messages: (definition) => shell.messages.read(definition),
    broadcast,
    send
  }
}

/** Builds the internal hooks that connect leases to gossip. */
const hostOf = (
  shell: Shell.Shell,
  config: Config.Config,
  self: () => Member
): Omit<Lease.Host, Exclude<keyof Link, "send">> => {
  const { signals, swim } = shell
  const isReady = (): boolean => Deferred.isDoneUnsafe(signals.ready)
  return {
    isReady,
    listMembers: () => listMembers(shell, self),
    former: config.restore?.states.filter(({ status }) => isActive(status)) ?? [],
    // A saved member list replaces the seeds, which may be long gone.
    awaitedSeeds: () => {
      if (config.restore !== undefined) return []
      return (isReady() ? SeedMajority.awaited(swim) : SeedMajority.others(swim)).map(Transport.formatAddress)
    },
    send: (to, kind, payload, onOutcome) =>
      shell.messages.track((token) => shell.offer({ _tag: "Send", to, token, kind, payload }), onOutcome),
    sendOnce: (to, kind, payload) => shell.offer({ _tag: "SendOnce", to, kind, payload }),
    listen: (kind, listener) => void shell.messages.listeners.set(kind, listener)
  }
}

const make = Effect.fnUntraced(function*(
  options: Config.Options
): Effect.fn.Return<
  Membership["Service"],
  Config.InvalidConfig | Transport.TransportError,
  Transport.Transport | Scope.Scope
> {
  const config = yield* Effect.fromResult(Config.resolve(options))
  const shell = yield* Shell.make(config)
  const { post, signals, stop, swim } = shell
  const scope = yield* Effect.scope
  const command = (command: Swim.Command) => post({ _tag: "Command", command })
  // The core enforces `leaveTimeout` itself. This timeout is only a safety net.
  const goodbye: Effect.Effect<void> = Effect.suspend(() => leases.retire).pipe(
    Effect.andThen(command({ _tag: "Leave" })),
    Effect.andThen(Deferred.await(signals.left)),
    (leaving) => Effect.suspend(() => Effect.timeoutOption(leaving, maxLeaveMs(Swim.params(swim)))),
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
  const attach = config.identity && Result.getOrUndefined(config.identity.attach)
  const announce = (given: Uint8Array) =>
    Effect.suspend(() => {
      const meta = attach?.(given) ?? given
      if (meta.length > maxMeta) return new TooLarge({ what: "metadata", bytes: meta.length, limit: maxMeta })
      announced = meta.slice()
      return command({ _tag: "SetMeta", meta: announced })
    })
  const self = () => copy({ ...Swim.self(swim), meta: announced }) // `SetMeta` may still be queued
  const link = linkOf(shell, self)
  const leases = yield* Lease.make({ ...link, ...hostOf(shell, config, self) })
  return Membership.of({
    ...link,
    leases,
    label: config.label,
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
      // A lease waits for a failed voter for longer than gossip remembers it.
      const isForgotten = refused === undefined || (status === undefined && (yield* leases.forget(name)))
      if (!isForgotten) return yield* new NotFailed({ name, status })
    }),
    setMetadata: announce,
    updateMetadata: (change) => Effect.suspend(() => announce(change(announced.slice()))),
    setItem: setItem(shell),
    roundTrips: shell.counters.roundTrips,
    isStranded: () => Swim.isStranded(swim),
    isExploring: () => isExploring(swim, (host) => !Discovery.isIp(host)),
    isAdmitting: () => isAdmitting(swim.streams),
    follow: (key, leader, replicas) => RollCall.follow(swim, key, leader, replicas),
    check: (peer) => RollCall.check(swim, peer),
    answers: yield* ExitChecks.make(shell),
    waitsAsMinority: swim.minorityTimeout > 0,
    item: (key) => Effect.sync(() => Option.fromUndefinedOr(Swim.item(swim, key)?.slice())),
    conflict: Effect.mapError(
      Deferred.await(signals.conflict),
      (other) => new NameConflict({ name: other.id, address: Transport.formatAddress(other.address) })
    ),
    merge: merge(shell),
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

const maxLeaveMs = ({ leaveTimeout }: Params): number => (maxTimeouts + 1) * leaveTimeout + 1000

const merge = ({ ask, swim }: Shell.Shell): Service["merge"] =>
  Effect.fnUntraced(function*(members, options) {
    const isState = Schema.is(State)
    const index = members.findIndex((member) => {
      const state = { ...member, _tag: "State", age: 0 }
      return !isState(state) || !isValid(state)
    })
    if (index >= 0) return yield* new InvalidMember({ index })
    const refused = yield* ask({ _tag: "Merge", members: members.map(copy), gossip: options?.gossip ?? true })
    if (refused === "stopped") return yield* new HasLeft({ name: Swim.self(swim).id })
  })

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

/** Runs `configure` calls one at a time, because each call modifies the settings that the previous call produced. */
const configure = ({ ask, forced, swim }: Shell.Shell): Membership["Service"]["configure"] => {
  const lock = Semaphore.makeUnsafe(1)
  return (settings) =>
    Effect.suspend(() => Effect.fromResult(Config.change(Swim.params(swim), settings))).pipe(
      Effect.flatMap((params) => ask({ _tag: "Configure", params: { ...params, ...forced } })),
      Effect.asVoid,
      lock.withPermits(1)
    )
}

/** Starts a member and joins the cluster. Call `leave` before closing the layer, or peers will report this member as
 * failed. To run several members in one process, use `Layer.fresh` or separate scopes. Fails with `InvalidConfig` if an
 * option is invalid, or `TransportError` if the address cannot be bound.
 *
 * @example
 * Membership.layer({ name: "a", bind: "127.0.0.1:7946" }).pipe(Layer.provide(NodeTransport.layer)) */
export const layer = (
  options: Config.Options
): Layer.Layer<Membership, Config.InvalidConfig | Transport.TransportError, Transport.Transport> =>
  Layer.effect(Membership, make(options))
