/** The actor that owns `ClusterState`. One fiber takes messages from a bounded mailbox, applies each to the state
 * and executes the resulting outputs.
 *
 * After a defect, the actor rebuilds the state from the current reign, the member list and this node's routes, and
 * continues with the next message. Invariants: R1 (messages from a lower reign are rejected), R2 (the reign never
 * decreases), R5 (replicas match the master's routing table). */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as FiberHandle from "effect/FiberHandle"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as PubSub from "effect/PubSub"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../actor/Background.ts"
import { monotonicMillis } from "../actor/MonotonicClock.ts"
import * as PriorityLane from "../actor/PriorityLane.ts"
import * as Alarm from "../membership/Alarm.ts"
import type { Change } from "../membership/Changes.ts"
import { Membership } from "../membership/Membership.ts"
import type * as Peers from "../peers/Peers.ts"
import type { Run } from "../swim/Member.ts"
import type { Busy } from "./ClusterError.ts"
import type { LocalEvent, Notification, Request } from "./ClusterMailbox.ts"
import * as ClusterMailbox from "./ClusterMailbox.ts"
import * as Reign from "./election/Reign.ts"
import * as ReignStore from "./election/ReignStore.ts"
import * as Topology from "./election/Topology.ts"
import * as Witness from "./election/Witness.ts"
import * as HandoverParts from "./handover/HandoverParts.ts"
import * as Metrics from "./Metrics.ts"
import * as PeerAddress from "./PeerAddress.ts"
import * as PeerCalls from "./PeerCalls.ts"
import * as LookupTimes from "./routing/LookupTimes.ts"
import * as Replica from "./routing/Replica.ts"
import * as Replication from "./routing/Replication.ts"
import * as RouteLookup from "./routing/RouteLookup.ts"
import type { Answer, Input, Output } from "./state/ClusterMessage.ts"
import * as ClusterState from "./state/ClusterState.ts"
import type { ClusterView } from "./state/ClusterView.ts"
import * as Floor from "./state/Floor.ts"
import type * as NodeMeta from "./state/NodeMeta.ts"
import type * as Store from "./Store.ts"

export class ClusterActor extends Context.Service<ClusterActor, {
  readonly self: Run
  /** Enqueues a local event, waiting for space if the mailbox is full. */
  readonly post: (input: LocalEvent) => Effect.Effect<void>
  readonly tell: (input: Notification) => Effect.Effect<void, Busy>
  readonly ask: (request: Request) => Effect.Effect<Answer, Busy>
  /** Reads the state once all earlier messages have been processed. */
  readonly read: <A>(f: (state: ClusterState.ClusterState) => A) => Effect.Effect<A, Busy>
  /** Reads the state immediately, bypassing the mailbox. `f` must not modify it. */
  readonly peek: <A>(f: (state: ClusterState.ClusterState) => A) => A
  readonly view: Effect.Effect<ClusterView>
  readonly views: Stream.Stream<ClusterView>
  readonly calls: PeerCalls.PeerCalls
  /** The round trip that timeouts should allow for. See `LookupTimes`. */
  readonly roundTripMs: () => number
  readonly replication: Replication.Replication
  /** Returns a fingerprint of each part in `parts`. */
  readonly marks: Effect.Effect<Readonly<Record<string, string>>>
  /** The state that the next master must load during a handover. */
  readonly parts: HandoverParts.Registry
  readonly tiers: Tiers
  readonly membership: Membership["Service"]
  /** Closes when the actor stops. */
  readonly scope: Scope.Scope
}>()("shoal/cluster/ClusterActor") {}

export interface Options {
  /** Set if the node has seed addresses. Such a node waits 3 to 4 s for contact with the cluster before it tries to
   * become master. */
  readonly joining: boolean
  /** The minimum time that the master may be silent before it is replaced, in milliseconds. */
  readonly masterTimeoutMs?: number | undefined
  /** Called with the epoch of each accepted reign, for use in connection handshakes. */
  readonly onEpoch?: ((epoch: number) => void) | undefined
  /** Default: the tiers of function nodes. */
  readonly tiers?: Tiers | undefined
}

/** Identifies a group of members that elect a master together. */
export interface Tiers {
  /** The gossip item key for the reign. */
  readonly itemKey: string
  /** Returns undefined for a member that is not in the group. */
  readonly readMeta: (bytes: Uint8Array, startedAt: number) => NodeMeta.NodeMeta | undefined
  /** How long a master that is shutting down tries to hand over its role. */
  readonly retireMs: number
}

export const itemKey = "reign"

const nodeTiers = (startedAt: number): Tiers => ({ itemKey, readMeta: Floor.readMeta(startedAt), retireMs: 2000 })

const unpacedMembers = 32
const msPerMember = 0.5
const headStart = "15 millis"

type Post = (input: LocalEvent) => Effect.Effect<void>

interface Shell {
  readonly self: Run
  readonly options: Options
  readonly tiers: Tiers
  readonly clock: Clock.Clock
  readonly scope: Scope.Scope
  readonly membership: Membership["Service"]
  readonly mailbox: ClusterMailbox.ClusterMailbox
  readonly store: ReignStore.ReignStore
  readonly viewHub: PubSub.PubSub<ClusterView>
  readonly parts: HandoverParts.Registry
  state: ClusterState.ClusterState
  view: ClusterView
  /** Whether `view` is out of date. A batch of messages can change the view many times, so the view is rebuilt
   * lazily and published once per batch. */
  stale: boolean
  unpublished: boolean
  /** The last published view. `isWaiting` is set while a timer will publish the next. */
  published: { readonly view: ClusterView; readonly at: number; isWaiting: boolean } | undefined
  restarts: number
  masterlessSince: number | undefined
}

const makeShell = Effect.fnUntraced(function*(options: Options) {
  const clock = yield* Clock.Clock
  const scope = yield* Effect.scope
  const membership = yield* Membership
  const store = yield* ReignStore.make
  const { bootId, id, startedAt } = yield* membership.self
  const self: Run = { id, bootId }
  const { tiers = nodeTiers(startedAt) } = options
  const state = ClusterState.make({
    self,
    readMeta: tiers.readMeta,
    now: monotonicMillis(clock),
    seed: yield* Random.nextIntBetween(0, 0xffffffff),
    joining: options.joining,
    needsMajority: membership.waitsAsMinority,
    masterTimeoutMs: options.masterTimeoutMs,
    ...store.saved
  })
  const mailbox = yield* ClusterMailbox.make
  const shell: Shell = {
    self,
    options,
    tiers,
    clock,
    scope,
    membership,
    mailbox,
    store,
    viewHub: yield* PubSub.sliding<ClusterView>(1),
    parts: new HandoverParts.Registry(),
    state,
    view: ClusterState.view(state),
    stale: false,
    unpublished: false,
    published: undefined,
    restarts: 0,
    masterlessSince: undefined
  }
  return shell
})

/** Among several witnesses, a refusal only brings forward the verdict of a short silence. Where it would also skip a
 * safeguard against a second master, the master must not be answering pings. */
const reportRefusal = Effect.fnUntraced(function*({ mailbox, membership, state }: Shell, target: Run) {
  const { minTimeout, needsMajority, witnessing } = state.election
  const isDecisive = witnessing.ids.length <= 1 || needsMajority || minTimeout > 0
  if (isDecisive && membership.answers !== undefined && (yield* membership.answers(target))) return
  yield* mailbox.post({ _tag: "WatchEnded", target, refused: true })
})

export const make = Effect.fnUntraced(function*(options: Options) {
  const shell = yield* makeShell(options)
  const { clock, mailbox, scope, self, tiers } = shell
  const post: Post = (input) => mailbox.post(input)

  // The state machine's outputs go to its peers and its alarm, which post their results back to the mailbox.
  const directory: PeerCalls.Directory = {
    self,
    peerOf: (run) => peerOf(shell, run),
    post,
    refused: (master) => reportRefusal(shell, master),
    repeated: (beat) => mailbox.repeated(beat, monotonicMillis(clock)),
    heard: (from, reign, answer) => HandoverParts.heard(shell.parts, from, reign, answer)
  }
  const calls = yield* PeerCalls.make(directory)
  const replication = yield* Replication.make(directory, calls)
  const alarm = Alarm.make({ clock, scope, ring: () => mailbox.ring() })
  const perform = (output: Output) => execute({ shell, alarm, calls, replication, post }, output)

  // Its inputs are the membership's changes, and the mailbox's other messages.
  const feed = yield* FiberHandle.make()
  const follow = FiberHandle.run(feed, Background.supervise("membership feed", feedMembership(shell, post)))
  const consumer = makeConsumer(shell, perform, yield* Effect.context<never>())
  // The message that failed may have been a membership change, so resubscribe to get a fresh snapshot.
  const recover = rebuild(shell).pipe(Effect.flatMap(consumer.handle), Effect.andThen(follow), Effect.asVoid)

  yield* Effect.addFinalizer(() => Effect.sync(() => shell.membership.follow?.(tiers.itemKey, undefined)))
  yield* Metrics.registerRoutes(() => RouteLookup.routes(shell.state))

  // The two supervised fibers start here. Each logs a defect, and then restarts.
  yield* follow
  yield* mailbox.serve({ ...consumer, recover })

  return ClusterActor.of({
    self,
    post,
    tell: (input) => mailbox.tell(input),
    ask: (request) => mailbox.ask(request),
    read: (f) => mailbox.read(f),
    peek: (f) => f(shell.state),
    view: Effect.sync(() => currentView(shell)),
    views: views(shell),
    calls,
    roundTripMs: () => roundTripOf(shell),
    replication,
    marks: Effect.suspend(() => HandoverParts.marks(shell.parts)),
    parts: shell.parts,
    tiers,
    membership: shell.membership,
    scope
  })
})

export const layer = (
  options: Options
): Layer.Layer<ClusterActor, Store.StoreError, Membership | Peers.Peers | Store.Store> =>
  Layer.effect(ClusterActor, PriorityLane.provide(make(options)))

const roundTripOf = ({ membership }: Shell): number => LookupTimes.roundTripMs(membership.roundTrips ?? [0])

const peerOf = (shell: Shell, run: Run): Peers.Peer | undefined => {
  const node = shell.state.topology.nodes.get(run.id)
  return node?.bootId === run.bootId ? PeerAddress.peerOf(node) : undefined
}

const makeConsumer = (
  shell: Shell,
  perform: (output: Output) => Effect.Effect<void>,
  context: Context.Context<never>
): Omit<ClusterMailbox.Consumer, "recover"> => ({
  handle: Effect.fnUntraced(function*(mail) {
    if (mail._tag === "Read") return mail.read(shell.state)
    const out: Array<Output> = []
    const now = monotonicMillis(shell.clock)
    shell.state.leaseMs = LookupTimes.leaseMs(roundTripOf(shell))
    ClusterState.step(shell.state, { ...mail, now } as Input, out)
    inputCounter(mail._tag).updateUnsafe(1, context)
    for (const output of out) if (isUrgent(output)) yield* perform(output)
    for (const output of out) if (!isUrgent(output)) yield* perform(output)
  }),
  settle: (queued) => {
    Metrics.mailbox.updateUnsafe(queued, context)
    observe(shell, context)
    return shell.unpublished ? publishWhenDue(shell) : Effect.void
  }
})

/** Whether a caller is waiting for this output. Such outputs are executed first to reduce latency. The order does not
 * affect correctness. */
const isUrgent = ({ _tag }: Output): boolean => urgent.has(_tag)

const urgent: ReadonlySet<Output["_tag"]> = new Set<Output["_tag"]>([
  "Reply",
  "SendHandover",
  "CloseParts",
  "LoadParts",
  "SendVerdict",
  "AskSupport"
])

/** Updates the state metrics once per batch. */
const observe = (shell: Shell, context: Context.Context<never>): void => {
  const { election, replica, topology } = shell.state
  const now = monotonicMillis(shell.clock)
  const since = Witness.masterlessSince(election, topology, now)
  const before = shell.masterlessSince
  shell.masterlessSince = since === undefined ? undefined : before ?? since
  Metrics.replicaLag.updateUnsafe(Replica.lag(replica, now, election.witnessing.watch?.lastBeat), context)
  Metrics.hasMaster.updateUnsafe(election.reign !== undefined && since === undefined ? 1 : 0, context)
  if (before !== undefined && since === undefined) Metrics.withoutMaster.updateUnsafe(now - before, context)
}

const inputCounters = new Map<string, ReturnType<typeof makeInputCounter>>()
const makeInputCounter = (kind: string) => Metric.withAttributes(Metrics.inputs, { kind })
const inputCounter = (kind: string): ReturnType<typeof makeInputCounter> => {
  const known = inputCounters.get(kind)
  if (known !== undefined) return known
  const made = makeInputCounter(kind)
  inputCounters.set(kind, made)
  return made
}

/** Replaces the state after a defect, which the mailbox has logged. Returns the message that restores the members. */
const rebuild = Effect.fnUntraced(function*(shell: Shell): Effect.fn.Return<LocalEvent> {
  shell.restarts++
  yield* Metric.update(Metrics.restarts, 1)
  yield* Effect.logError("cluster manager is restarting after an internal error").pipe(
    Effect.annotateLogs({ restarts: shell.restarts })
  )
  const { election, registrations, handover, topology } = shell.state
  shell.state = ClusterState.make({
    self: shell.self,
    readMeta: shell.tiers.readMeta,
    now: monotonicMillis(shell.clock),
    seed: yield* Random.nextIntBetween(0, 0xffffffff),
    joining: false,
    needsMajority: shell.membership.waitsAsMinority,
    masterTimeoutMs: shell.options.masterTimeoutMs,
    floor: election.epochs.highest,
    reign: election.reign,
    registrations,
    handover,
    rebuilt: true
  })
  return { _tag: "Members", members: Array.from(topology.nodes.values(), ({ member }) => member) }
})

const receiveItem = (value: Uint8Array, post: Post): Effect.Effect<void> => {
  const reign = Reign.fromBytes(value)
  return reign === undefined
    ? Metric.update(Metric.withAttributes(Metrics.rejected, { reason: "malformed item" }), 1)
    : post({ _tag: "ReignHeard", reign, from: undefined })
}

const feedMembership = ({ membership, tiers }: Shell, post: Post): Effect.Effect<void> => {
  let startedAt: number | undefined
  // Joining a cluster can increase this member's start time without emitting a membership event.
  const own = Effect.flatMap(membership.self, (member) => {
    if (member.startedAt === startedAt) return Effect.void
    startedAt = member.startedAt
    return post({ _tag: "MemberChanged", member })
  })
  return Effect.all([
    Stream.runForEach(membership.changes, (change) => Effect.andThen(takeChange(change, tiers, post), own)),
    membership.ready.pipe(Effect.andThen(own), Effect.andThen(post({ _tag: "Contacted" })))
  ], { concurrency: "unbounded", discard: true })
}

const takeChange = (change: Change, { itemKey }: Tiers, post: Post): Effect.Effect<void> => {
  switch (change._tag) {
    case "Snapshot":
      return Effect.andThen(
        post({ _tag: "Members", members: change.members }),
        Effect.forEach(
          change.items.filter((item) => item.key === itemKey),
          (item) => receiveItem(item.value, post),
          { discard: true }
        )
      )
    case "ItemChanged":
      return change.key === itemKey ? receiveItem(change.value, post) : Effect.void
    case "Forgotten": {
      const { bootId, id } = change.member
      return post({ _tag: "MemberForgotten", run: { id, bootId } })
    }
    default:
      return post({ _tag: "MemberChanged", member: change.member })
  }
}

const views = (shell: Shell): Stream.Stream<ClusterView> =>
  Stream.unwrap(
    Effect.map(
      PubSub.subscribe(shell.viewHub),
      (subscription) => Stream.concat(Stream.sync(() => currentView(shell)), Stream.fromSubscription(subscription))
    )
  )

interface OutputContext {
  readonly shell: Shell
  readonly alarm: Alarm.Alarm
  readonly calls: PeerCalls.PeerCalls
  readonly replication: Replication.Replication
  readonly post: Post
}

const execute = (executor: OutputContext, output: Output): Effect.Effect<void> => {
  const { alarm, calls, post, replication, shell } = executor
  switch (output._tag) {
    case "SetTimer":
      return alarm.arm(output.at)
    case "ViewChanged":
      return Effect.sync(() => {
        shell.stale = true
        shell.unpublished = true
      })
    case "Log":
      return Effect.logInfo(output.message).pipe(Effect.annotateLogs(output.fields))
    case "Rejected":
      return Metric.update(Metric.withAttributes(Metrics.rejected, { reason: output.reason }), 1)
    case "Persist":
      return inBackground(shell, persist(shell, output, post))
    case "SetItem":
      return propagateReign(executor, output.reign)
    case "Reply":
      return Effect.sync(() => shell.mailbox.answer(output.ask, output.answer))
    case "Beat":
    case "Watch":
    case "Follow":
      return replication.execute(output)
    case "Publish":
      return replication.execute(output).pipe(
        Effect.andThen(Metric.update(Metrics.batches, 1)),
        Effect.andThen(Metric.update(Metrics.batchEntries, output.delta.entries.length))
      )
    case "Announce":
      return inBackground(shell, afterHeadStart(shell, output.reign, calls.execute(output)))
    case "SendVerdict":
    case "AskSupport":
    case "SendHandover":
      return inBackground(shell, calls.execute(output), { startImmediately: true })
    case "Contest":
    case "Greet":
    case "SendRegister":
    case "SendReregister":
      return inBackground(shell, calls.execute(output))
    case "CloseParts":
      return inBackground(
        shell,
        Effect.flatMap(
          HandoverParts.close(shell.parts),
          (marks) => post({ _tag: "PartsClosed", attempt: output.attempt, marks })
        ),
        { startImmediately: true }
      )
    case "LoadParts": {
      const { attempt, sealed } = output
      return inBackground(
        shell,
        Effect.flatMap(
          HandoverParts.load(shell.parts, output),
          (failure) => post({ _tag: "PartsLoaded", attempt, sealed, failure })
        ),
        { startImmediately: true }
      )
    }
  }
}

const inBackground = (
  shell: Shell,
  effect: Effect.Effect<void>,
  options?: { readonly startImmediately: true }
): Effect.Effect<void> =>
  Effect.asVoid(Effect.forkIn(
    Effect.tapCause(effect, (cause) =>
      Cause.hasInterruptsOnly(cause)
        ? Effect.void
        : Effect.logError("cluster manager failed to send a message because of an internal error").pipe(
          Effect.annotateLogs({ cause: Cause.pretty(cause) })
        )),
    shell.scope,
    options
  ))

const persist = (
  shell: Shell,
  { claim, floor, reign, whenIdle }: Extract<Output, { readonly _tag: "Persist" }>,
  post: Post
): Effect.Effect<void> =>
  shell.store.save({ floor, reign }).pipe(
    Effect.tap(() => whenIdle === true ? HandoverParts.awaitIdle(shell.parts) : Effect.void),
    Effect.flatMap((ok) => claim === undefined ? Effect.void : post({ _tag: "Persisted", epoch: claim, ok }))
  )

/** Publishes a new reign through gossip, notifies this node's subscribers, and updates the epoch sent in handshakes. */
const propagateReign = (executor: OutputContext, reign: Reign.Reign): Effect.Effect<void> => {
  const { replication, shell } = executor
  shell.options.onEpoch?.(reign.epoch)
  const gossip = Effect.ignore(shell.membership.setItem(shell.tiers.itemKey, Reign.toBytes(reign)))
  return Metric.update(Metrics.reigns, 1).pipe(
    Effect.andThen(Metric.update(Metrics.epoch, reign.epoch)),
    Effect.andThen(Reign.isHeldBy(reign, shell.self) ? Effect.void : replication.resign(reign)),
    Effect.andThen(inBackground(shell, afterHeadStart(shell, reign, gossip)))
  )
}

/** Briefly delays a new master's announcement, so that pending writes are served before the rest of the cluster
 * reacts. */
const afterHeadStart = (shell: Shell, reign: Reign.Reign, announce: Effect.Effect<void>): Effect.Effect<void> =>
  reign.kind !== "plain" && Reign.isHeldBy(reign, shell.self) ? Effect.delay(announce, headStart) : announce

const roleNumber = { master: 1, replica: 2, worker: 3 } as const

const currentView = (shell: Shell): ClusterView => {
  if (shell.stale) {
    shell.stale = false
    shell.view = ClusterState.view(shell.state)
  }
  return shell.view
}

/** Each subscriber does work for every member of a view, so a large cluster publishes fewer of them. A new reign or role
 * is published at once. */
const publishWhenDue = (shell: Shell): Effect.Effect<void> => {
  const { published, state: { election, role, topology } } = shell
  if (published === undefined || published.view.reign !== election.reign || published.view.role !== role) {
    return publishView(shell)
  }
  const waitMs = published.at + (topology.nodes.size - unpacedMembers) * msPerMember -
    monotonicMillis(shell.clock)
  if (waitMs <= 0) return publishView(shell)
  if (published.isWaiting) return Effect.void
  published.isWaiting = true
  const publish = Effect.suspend(() => shell.published === published ? publishView(shell) : Effect.void)
  return inBackground(shell, Effect.delay(publish, waitMs))
}

const publishView = (shell: Shell): Effect.Effect<void> =>
  Effect.suspend(() => {
    shell.unpublished = false
    const view = currentView(shell)
    const { topology } = shell.state
    const replicas = view.role === "master" ? topology.assignment.replicas : Topology.replicasOf(topology, view.self)
    shell.membership.follow?.(shell.tiers.itemKey, view.reign, replicas)
    shell.published = { view, at: monotonicMillis(shell.clock), isWaiting: false }
    return Effect.andThen(PubSub.publish(shell.viewHub, view), Metric.update(Metrics.role, roleNumber[view.role]))
  })
