/** The control plane of one node, as the rest of the node sees it.
 *
 * Job: the view, this node's registrations, look-ups, start leases, and calls to the master.
 * Boundary: `ClusterActor` owns the state, `ClusterState` and the pure modules below it decide everything. What only
 * follows the actor's answers is here: asking the next node, waiting for a master. Invariants: R1, R2, R5. */
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Membership } from "../membership/Membership.ts"
import type * as Peers from "../peers/Peers.ts"
import type { MemberId, Run } from "../swim/Member.ts"
import * as ClusterActor from "./ClusterActor.ts"
import { type HandoverRefused, LowerReign, Malformed, NoMaster, NotMaster } from "./ClusterError.ts"
import type { Found } from "./ClusterRpc.ts"
import * as ClusterServer from "./ClusterServer.ts"
import type * as Deadline from "./Deadline.ts"
import * as Handover from "./Handover.ts"
import type { Part } from "./HandoverParts.ts"
import type * as Lookups from "./Lookups.ts"
import * as PeerCalls from "./PeerCalls.ts"
import * as Roles from "./Roles.ts"
import type { Where } from "./state/ClusterMessage.ts"
import * as ClusterState from "./state/ClusterState.ts"
import * as ClusterView from "./state/ClusterView.ts"
import * as ElectionState from "./state/ElectionState.ts"
import * as HandoverDriver from "./state/HandoverDriver.ts"
import * as Reign from "./state/Reign.ts"
import type * as Store from "./Store.ts"

export { HandoverRefused, NoMaster, NotMaster } from "./ClusterError.ts"
export type { HandedOver } from "./Handover.ts"
export type { Route } from "./state/ClusterState.ts"

/** One run of one member. */
export type NodeRef = Run

/** Where a function version runs, or which node may start it.
 *
 * `none`: it is warm at `nodes`. `granted`: start it here; this node has the lease, or no answer came within 50 ms. `wait`:
 * `nodes` has the one that is starting it; queue there. */
export interface Located {
  readonly nodes: ReadonlyArray<NodeRef>
  readonly lease: "granted" | "wait" | "none"
}

/** The cluster as one node sees it: members with their roles, the master, and where functions run.
 *
 * Programs read the views and call the master. What is marked as internal belongs to the node, whose gateway and catalog depend
 * on it. */
export class ClusterManager extends Context.Service<ClusterManager, {
  /** The members with their roles, and the reign that this node follows. */
  readonly view: Effect.Effect<ClusterView.ClusterView>
  /** The current view, then one after every change; a slow reader receives the newest one only. */
  readonly views: Stream.Stream<ClusterView.ClusterView>
  /** @internal This node runs the function version from now on. The master is informed in the background, again in every new
   * reign. */
  readonly register: (version: string) => Effect.Effect<void>
  /** @internal This node no longer runs the function version. */
  readonly deregister: (version: string) => Effect.Effect<void>
  /** @internal Answers within 50 ms, with `granted` when no answer came. */
  readonly locate: (version: string) => Effect.Effect<Located>
  /** @internal To be called every 100 ms while this node starts the version it was granted. */
  readonly renewLease: (version: string) => Effect.Effect<void>
  /** @internal The start failed (a successful start ends the lease by `register`). */
  readonly endLease: (version: string) => Effect.Effect<void>
  /** The number of live entries in this node's routing table. */
  readonly routes: Effect.Effect<number>
  /** The live entries of this node's routing table, in no order; changes during the read may be missing. A master has all of the
   * cluster, a replica a copy, a worker only its own. */
  readonly routesOf: Effect.Effect<ReadonlyArray<ClusterState.Route>>
  /** The reign in which this node is master now. Fails on every other node. */
  readonly mastership: Effect.Effect<Reign.Reign, NotMaster>
  /** @internal The reign in which a write may begin here now. While this master is closed for a handover it waits, so that a
   * write is late rather than refused. A write that has begun continues; it checks `mastership` before it is shown. */
  readonly writable: Effect.Effect<Reign.Reign, NotMaster>
  /** @internal Whether a write may begin here, without waiting. */
  readonly isOpen: Effect.Effect<boolean>
  /** @internal Since when this node has been master without interruption. Another value means that another node reigned in
   * between. */
  readonly tenure: Effect.Effect<number>
  /** Makes the master, whichever node that is, hand over to the member `to`. Takes at most 15 s; a refused handover changes
   * nothing. */
  readonly handover: (to: MemberId) => Effect.Effect<Handover.HandedOver, HandoverRefused | NoMaster>
  /** @internal Hands over if this node is master and another node can take over (at most 2 s); this node never becomes master
   * again. */
  readonly retire: Effect.Effect<void>
  /** @internal Adds a part of the node whose state a successor must have. */
  readonly takesPart: (part: Part) => Effect.Effect<void>
  /** @internal R1 for every control message: a lower reign is refused with the one known here, a higher one is learned. */
  readonly admit: (reign: Reign.Reign) => Effect.Effect<void, LowerReign | Malformed>
  /** @internal Learns of a reign from elsewhere: a peer's hello, a refusal, a catalog. */
  readonly learn: (reign: Reign.Reign) => Effect.Effect<void>
  /** @internal The catalog has changes of this epoch: the next claim of this node is above it, and a master makes one if its own
   * is not. */
  readonly observeEpoch: (epoch: number) => Effect.Effect<void>
  /** Runs `call` with the current master, which may be this node. It runs again when it fails with `NotMaster` or another node
   * becomes master meanwhile, so it must be safe to repeat. Fails with `NoMaster` after `within` (default 5 s); other failures
   * are passed on, unless `retryOn` accepts them for another attempt. */
  readonly masterCall: <A, E, R>(
    call: (master: NodeRef & { readonly reign: Reign.Reign }) => Effect.Effect<A, E, R>,
    options?: {
      readonly within?: Duration.Input | undefined
      readonly retryOn?: ((error: E) => boolean) | undefined
    }
  ) => Effect.Effect<A, Exclude<E, NotMaster> | NoMaster, R>
}>()("shoal/cluster/ClusterManager") {}

type Actor = ClusterActor.ClusterActor["Service"]

const masterTimeout = "5 seconds"
/** Pause before the master is looked for again. */
const retryInterval = "20 millis"
/** Versions whose home is remembered while this node starts them. */
const maxHomes = 16_384

const make = Effect.gen(function*() {
  const actor = yield* ClusterActor.ClusterActor
  const own = yield* Handover.current
  /** who granted the lease of a version that is being started here */
  const homes = new Map<string, Run>()
  const remember = (version: string, home: Run | undefined) => {
    if (home === undefined) return
    homes.delete(version)
    homes.set(version, home)
    if (homes.size > maxHomes) { for (const oldest of homes.keys()) return void homes.delete(oldest) }
  }
  const toLocated = (version: string, found: Found): Located => {
    if (found._tag === "Known") return { nodes: found.nodes, lease: "none" }
    if (found._tag === "Wait") return { nodes: [found.holder], lease: "wait" }
    remember(version, found.home)
    return { nodes: [], lease: "granted" }
  }
  return ClusterManager.of({
    view: actor.view,
    views: actor.views,
    register: (version) =>
      Effect.andThen(
        Effect.sync(() => homes.delete(version)),
        actor.post({ _tag: "OwnChanged", version, live: true })
      ),
    deregister: (version) => actor.post({ _tag: "OwnChanged", version, live: false }),
    locate: (version) => Effect.map(locate(actor, version), (found) => toLocated(version, found)),
    renewLease: (version) => toHome(actor, homes.get(version), version, "renew"),
    endLease: (version) =>
      Effect.suspend(() => {
        const home = homes.get(version)
        homes.delete(version)
        return toHome(actor, home, version, "end")
      }),
    routes: readOr(actor, ClusterState.routes, 0),
    routesOf: routesOf(actor),
    mastership: mastership(actor),
    writable: writable(actor),
    isOpen: readOr(actor, (state) => HandoverDriver.isOpen(state.succession), false),
    tenure: Effect.sync(() => actor.peek((state) => state.election.masterSince)),
    handover: (to) => Effect.withSpan(handover(actor, own, to), "ClusterManager.handover", { attributes: { to } }),
    retire: Effect.withSpan(retire(actor, own), "ClusterManager.retire"),
    takesPart: actor.takesPart,
    admit: (reign) => admit(actor, reign),
    learn: (reign) => Reign.isValid(reign) ? learn(actor, reign) : Effect.void,
    observeEpoch: (epoch) => actor.post({ _tag: "EpochSeen", epoch, written: true }),
    masterCall: (call, options) => Effect.withSpan(masterCall(actor, call, options), "ClusterManager.masterCall")
  })
})

/** @internal The manager over an existing actor, which `ClusterServer` needs too. */
export const layerActor: Layer.Layer<ClusterManager, never, ClusterActor.ClusterActor> = Layer.effect(
  ClusterManager,
  make
)

/** @internal The manager with the parts that it is made of; `Node.layer` provides them. */
export const layer = (
  options: ClusterActor.Options
): Layer.Layer<
  ClusterManager | ClusterActor.ClusterActor | Handover.Handover | Roles.Roles,
  Store.StoreError,
  Membership | Peers.Peers | Store.Store
> =>
  layerActor.pipe(
    Layer.provideMerge(Layer.merge(Handover.layer, Roles.layer)),
    Layer.provideMerge(ClusterActor.layer(options))
  )

const readOr = <A>(actor: Actor, f: (state: ClusterState.ClusterState) => A, otherwise: A): Effect.Effect<A> =>
  Effect.catchTag(actor.read(f), "Busy", () => Effect.succeed(otherwise))

/** Versions copied in one turn of the manager, which has beats to send meanwhile. */
const copied = 500

const routesOf = Effect.fnUntraced(function*(actor: Actor) {
  const rest = yield* readOr(actor, ClusterState.versions, undefined)
  const all: Array<ClusterState.Route> = []
  while (rest !== undefined) {
    const part = yield* readOr(actor, (state) => ClusterState.someRoutes(state, rest, copied), undefined)
    if (part === undefined) break
    for (const route of part.routes) all.push(route)
    if (part.done) break
  }
  return all
})

// ---- look-ups

const grantedHere = Effect.succeed<Found>({ _tag: "Granted", home: undefined })

const locate = (actor: Actor, version: string): Effect.Effect<Found> =>
  Effect.suspend(() => {
    const where = actor.peek((state) => ClusterState.glance(state, version))
    if (where !== undefined) return located(actor, version, where)
    return actor.ask({ _tag: "Locate", version }).pipe(
      Effect.flatMap((answer) => answer._tag === "Located" ? located(actor, version, answer.where) : grantedHere),
      Effect.catchTag("Busy", () => grantedHere)
    )
  })

const located = (actor: Actor, version: string, where: Where): Effect.Effect<Found> => {
  if (where._tag !== "AskReplica") return ClusterServer.resolve(actor, version, actor.self, where)
  return actor.replicaAnswer.bound(askReplicas(actor, where.to, { version, live: where.live }))
}

/** The first one without a fiber of its own if its connection is at hand, the others when it failed. */
const askReplicas =
  (actor: Actor, to: ReadonlyArray<Run>, payload: Lookups.Payload): Deadline.Begin<Found> => (done) => {
    const { calls, replicaAnswer } = actor
    const oneOf = (to: ReadonlyArray<Run>): Effect.Effect<Found> =>
      ClusterServer.firstOf(
        to,
        (to) => calls.reach(to, (client) => client.ClusterQuery(payload)),
        () => grantedHere
      )
    const [first, ...rest] = to
    const client = first === undefined ? undefined : calls.atHand(first)
    if (first === undefined || client === undefined) return replicaAnswer.forked(oneOf(to))(done)
    let giveUpRest: (() => void) | undefined
    const giveUp = client.lookUp(payload, (answer) => {
      if (answer._tag === "Success") return done(answer.value)
      giveUpRest = replicaAnswer.forked(Effect.catch(PeerCalls.failed(first, answer.cause), () => oneOf(rest)))(done)
    })
    return () => (giveUpRest ?? giveUp)()
  }

/** Renews or ends a lease where it was granted; without a home there is none. */
const toHome = (actor: Actor, home: Run | undefined, version: string, what: "renew" | "end"): Effect.Effect<void> => {
  if (home === undefined) return Effect.void
  if (home.id === actor.self.id) {
    return what === "renew"
      ? Effect.ignore(actor.ask({ _tag: "LeaseRenewed", from: actor.self, version }))
      : Effect.ignore(actor.tell({ _tag: "LeaseEnded", from: actor.self, version }))
  }
  return Effect.ignore(
    actor.calls.call(
      home,
      "200 millis",
      (client) => what === "renew" ? Effect.asVoid(client.ClusterRenew({ version })) : client.ClusterEnd({ version })
    )
  )
}

// ---- reigns

const known = (actor: Actor): Effect.Effect<Reign.Reign | undefined> =>
  readOr(actor, (state) => state.election.reign, undefined)

const learn = (actor: Actor, reign: Reign.Reign): Effect.Effect<void> =>
  actor.post({ _tag: "ReignHeard", reign, from: undefined })

const mastership = (actor: Actor): Effect.Effect<Reign.Reign, NotMaster> =>
  Effect.flatMap(
    Effect.catchTag(
      actor.read((state) => ({ reign: state.election.reign, master: ElectionState.isMaster(state.election) })),
      "Busy",
      () => Effect.succeed({ reign: undefined, master: false })
    ),
    ({ master, reign }) => master && reign !== undefined ? Effect.succeed(reign) : Effect.fail(new NotMaster({ reign }))
  )

const writable = (actor: Actor): Effect.Effect<Reign.Reign, NotMaster> =>
  Effect.flatMap(
    Effect.catchTag(
      actor.ask({ _tag: "WriteAsked" }),
      "Busy",
      () => Effect.succeed({ _tag: "NotMaster" as const, reign: undefined })
    ),
    (answer) =>
      answer._tag === "Writable"
        ? Effect.succeed(answer.reign)
        : Effect.fail(new NotMaster({ reign: answer._tag === "NotMaster" ? answer.reign : undefined }))
  )

/** Longer than the longest attempt, which its own deadlines end. */
const handoverTimeout = "15 seconds"

const handover = (
  actor: Actor,
  own: Handover.Handover["Service"],
  to: MemberId
): Effect.Effect<Handover.HandedOver, HandoverRefused | NoMaster> =>
  masterCall(
    actor,
    (master) =>
      master.id === actor.self.id
        ? own.transfer(to)
        : actor.calls.call(master, handoverTimeout, (client) => client.ClusterTransfer({ to })),
    { within: handoverTimeout, retryOn: (error) => error._tag === "Busy" }
  ).pipe(
    Effect.catchTags({
      Busy: () => Effect.flatMap(known(actor), (reign) => Effect.fail(new NoMaster({ reign }))),
      Unavailable: () => Effect.flatMap(known(actor), (reign) => Effect.fail(new NoMaster({ reign })))
    })
  )

const retireTimeout = "2 seconds"

const retire = (actor: Actor, { retire }: Handover.Handover["Service"]): Effect.Effect<void> =>
  Effect.andThen(actor.post({ _tag: "Retiring" }), retire).pipe(
    // it is called where a node ends, which is uninterruptible
    Effect.interruptible,
    Effect.timeoutOption(retireTimeout),
    Effect.asVoid
  )

const admit = (actor: Actor, reign: Reign.Reign): Effect.Effect<void, LowerReign | Malformed> =>
  Effect.gen(function*() {
    if (!Reign.isValid(reign)) return yield* new Malformed({ field: "reign" })
    const own = yield* known(actor)
    if (own !== undefined && Reign.isLower(reign, own)) return yield* new LowerReign({ reign: own })
    if (Reign.equals(own, reign)) return
    yield* learn(actor, reign)
    const after = yield* known(actor)
    // it was heard but is not obeyed: the own master lives
    if (after !== undefined && !Reign.equals(after, reign)) return yield* new LowerReign({ reign: after })
  })

const isNotMaster = Schema.is(NotMaster)

type Target = NodeRef & { readonly reign: Reign.Reign }

/** The master as this node sees it, once there is one that is alive or suspect. */
const findMaster = (actor: Actor): Effect.Effect<Target> =>
  Effect.flatMap(actor.view, (view) => {
    const master = ClusterView.master(view)
    return master === undefined || view.reign === undefined
      ? Effect.andThen(Effect.sleep(retryInterval), findMaster(actor))
      : Effect.succeed({ id: master.id, bootId: master.bootId, reign: view.reign })
  })

/** Completes when another reign is obeyed than before, or it is time to try again. */
const nextReign = (actor: Actor, former: Reign.Reign): Effect.Effect<void> =>
  actor.views.pipe(
    Stream.filter((view) => !Reign.equals(view.reign, former)),
    Stream.take(1),
    Stream.runDrain,
    Effect.timeoutOption(retryInterval),
    Effect.asVoid
  )

/** Fails when another took over from this master by itself: a master that stopped never answers. After a handover the old
 * master still does. */
const superseded = (actor: Actor, master: Target): Effect.Effect<never, NotMaster> =>
  actor.views.pipe(
    Stream.filter(({ reign }) =>
      reign !== undefined && reign.kind !== "granted" && Reign.isLower(master.reign, reign) &&
      !Reign.isHeldBy(reign, master)
    ),
    Stream.take(1),
    Stream.runDrain,
    Effect.andThen(Effect.fail(new NotMaster({ reign: undefined })))
  )

const masterCall = <A, E, R>(
  actor: Actor,
  call: (master: Target) => Effect.Effect<A, E, R>,
  options?: {
    readonly within?: Duration.Input | undefined
    readonly retryOn?: ((error: E) => boolean) | undefined
  }
): Effect.Effect<A, Exclude<E, NotMaster> | NoMaster, R> => {
  const again = (former: Reign.Reign, after: Effect.Effect<void>) =>
    Effect.andThen(after, Effect.andThen(nextReign(actor, former), attempt))
  const attended = (master: Target) =>
    master.id === actor.self.id
      ? call(master)
      : Effect.raceFirst(PeerCalls.unattended(call(master)), superseded(actor, master))
  const attempt: Effect.Effect<A, Exclude<E, NotMaster>, R> = Effect.suspend(() =>
    Effect.flatMap(
      findMaster(actor),
      (master) =>
        Effect.catch(attended(master), (error): Effect.Effect<A, Exclude<E, NotMaster>, R> => {
          if (isNotMaster(error)) {
            return again(
              master.reign,
              error.reign === undefined || !Reign.isValid(error.reign) ? Effect.void : learn(actor, error.reign)
            )
          }
          return options?.retryOn?.(error) === true
            ? again(master.reign, Effect.void)
            : Effect.fail(error as Exclude<E, NotMaster>)
        })
    )
  )
  return Effect.timeoutOrElse(attempt, {
    duration: options?.within ?? masterTimeout,
    orElse: () => Effect.flatMap(known(actor), (reign) => Effect.fail(new NoMaster({ reign })))
  })
}
