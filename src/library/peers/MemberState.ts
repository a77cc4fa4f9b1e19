/** Lets each member publish a typed value that all members can read, such as its connected users or its load.
 *
 * Each member subscribes to the other members' values over `PeerRpc`. A subscription starts with the current value,
 * so a member catches up when it reconnects after a partition or a pause. A value is dropped when its owner fails,
 * leaves, restarts or stops publishing it. */
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as Background from "../actor/Background.ts"
import * as LibraryLog from "../membership/LibraryLog.ts"
import { Membership } from "../membership/Membership.ts"
import type { BootId, MemberId } from "../swim/Member.ts"
import { Latest } from "./Latest.ts"
import * as PeerRpc from "./PeerRpc.ts"

/** The encoded value is larger than 1 MiB. The state is unchanged, and retrying will not help. */
export class StateTooLarge extends Schema.TaggedError<StateTooLarge>()("StateTooLarge", {
  state: Schema.String,
  bytes: Schema.Finite
}) {
  override get message(): string {
    return `the state "${this.state}" would be ${this.bytes} bytes, but the limit is 1 MiB; serve larger data with PeerRpc`
  }
}

/** Options for `make`. */
export interface Options<A, I> {
  /** The state's name, which must be the same on all members and at most 58 bytes long. The state is advertised as
   * the service `state/NAME`. */
  readonly name: string
  /** The schema used to encode values as JSON. If a member's value does not match the schema, the value is omitted
   * and a warning is logged. */
  readonly schema: Schema.Codec<A, I>
  readonly initial: NoInfer<A>
}

/** Updates this member's value and reads the values of all members. */
export interface MemberState<A> {
  /** Replaces this member's value. The new value is visible locally at once, and reaches peers shortly afterward. */
  readonly set: (value: A) => Effect.Effect<void, StateTooLarge | Schema.SchemaError>
  /** Atomically updates this member's value by applying `change` to it. */
  readonly update: (change: (value: A) => A) => Effect.Effect<void, StateTooLarge | Schema.SchemaError>
  /** The latest known value of each live member, including this one. */
  readonly all: Effect.Effect<ReadonlyMap<MemberId, A>>
  /** Emits the current values, and emits again whenever a value changes. A slow reader skips to the latest values. */
  readonly changes: Stream.Stream<ReadonlyMap<MemberId, A>>
}

const maxBytes = 1024 * 1024
const encoder = new TextEncoder()
const Subscription = RpcGroup.make(Rpc.make("Watch", { success: Schema.String, stream: true }))
const reconnect = Schedule.jittered(Schedule.spaced("1 second"))

/** Publishes this member's value and subscribes to its peers' values until the scope closes.
 *
 * @example
 * const jobsByMember = Effect.gen(function*() {
 *   const load = yield* MemberState.make({ name: "load", schema: Schema.Finite, initial: 0 })
 *   yield* load.update((jobs) => jobs + 1)
 *   return yield* load.all
 * }) */
export const make = Effect.fnUntraced(function*<A, I>({ initial, name, schema }: Options<A, I>): Effect.fn.Return<
  MemberState<A>,
  PeerRpc.NotAnnounced | StateTooLarge | Schema.SchemaError,
  Membership | PeerRpc.PeerNetwork | Scope.Scope
> {
  const { id } = yield* (yield* Membership).self
  const service = `state/${name}`
  const json = Schema.fromJsonString(Schema.toCodecJson(schema))
  const encode = Schema.encodeEffect(json)
  const values = new Map<MemberId, A>()
  const readers = new Latest()
  const subscribers = new Latest()
  let own = { value: initial, text: "" }
  const update = Effect.fnUntraced(function*(change: (value: A) => A) {
    const value = change(own.value)
    const text = yield* encode(value)
    const bytes = encoder.encode(text).length
    if (bytes > maxBytes) return yield* new StateTooLarge({ state: name, bytes })
    own = { value, text }
    values.set(id, value)
    readers.notify()
    subscribers.notify()
  }, Semaphore.makeUnsafe(1).withPermits(1))
  yield* update(() => initial)
  const handlers = Subscription.toLayer({ Watch: () => subscribers.stream(Effect.sync(() => own.text)) })
  yield* Layer.build(Layer.provide(PeerRpc.layerServer(service, Subscription, { drainTimeout: 0 }), handlers))

  const replica = { service, values, readers, decode: Schema.decodeResult(json) }
  const subscriptions = yield* FiberMap.make<BootId>()
  const reconcile = Effect.fnUntraced(function*(owners: ReadonlyArray<PeerRpc.Peer>) {
    const living = new Set(owners.map(({ bootId }) => bootId))
    for (const [bootId] of subscriptions) if (!living.has(bootId)) yield* FiberMap.remove(subscriptions, bootId)
    for (const owner of owners) {
      yield* FiberMap.run(subscriptions, owner.bootId, follow(owner, replica), { onlyIfMissing: true })
    }
  })
  const owners = PeerRpc.watchPeers((peer) => peer.id !== id && peer.serves.includes(service))
  yield* Background.fork(
    `subscriptions to ${name}`,
    LibraryLog.at(yield* LibraryLog.Level, Stream.runForEach(owners, reconcile))
  )
  const all = Effect.sync(() => new Map(values))
  return { set: (value) => update(() => value), update, all, changes: readers.stream(all) }
})

/** Keeps a local copy of one member's value until interrupted, then deletes the copy. */
const follow = Effect.fnUntraced(function*<A>(owner: PeerRpc.Peer, { decode, readers, service, values }: {
  readonly service: string
  readonly values: Map<MemberId, A>
  readonly readers: Latest
  readonly decode: (text: string) => Result.Result<A, Schema.SchemaError>
}) {
  const client = yield* PeerRpc.client(service, Subscription, { where: ({ bootId }) => bootId === owner.bootId })
  const drop = Effect.sync(() => {
    if (values.delete(owner.id)) readers.notify()
  })
  const warnOnce = yield* Effect.cached(Effect.annotateLogs(
    Effect.logWarning("ignoring member state that does not match the schema; make new fields optional"),
    { service, member: owner.id }
  ))
  const receive = (text: string) => {
    const decoded = decode(text)
    if (Result.isFailure(decoded)) return Effect.andThen(drop, warnOnce)
    values.set(owner.id, decoded.success)
    return Effect.sync(() => readers.notify())
  }
  yield* Stream.runForEach(client.Watch(), receive).pipe(Effect.exit, Effect.repeat(reconnect), Effect.ensuring(drop))
}, Effect.scoped)
