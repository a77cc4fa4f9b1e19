/** Implements `ClusterManager`. `ClusterActor` owns the state, and this module adds retries and timeouts.
 *
 * Invariants: R1 (messages from a lower reign are rejected), R2 (the reign never decreases), R5 (replicas match the
 * master's routing table). */
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Bounded from "../../os/Bounded.ts"
import * as PeerTimeout from "../actor/PeerTimeout.ts"
import type { Membership } from "../membership/Membership.ts"
import type * as Peers from "../peers/Peers.ts"
import type { MemberId, Run } from "../swim/Member.ts"
import * as ClusterActor from "./ClusterActor.ts"
import { type HandoverRefused, LowerReign, Malformed, NoMaster, NotMaster } from "./ClusterError.ts"
import { ClusterManager, type Located, type NodeRef } from "./ClusterManager.ts"
import type { Found } from "./ClusterRpc.ts"
import * as ClusterServer from "./ClusterServer.ts"
import * as ElectionState from "./election/ElectionState.ts"
import * as Reign from "./election/Reign.ts"
import * as Roles from "./election/RolesService.ts"
import * as HandoverDriver from "./handover/HandoverDriver.ts"
import * as HandoverParts from "./handover/HandoverParts.ts"
import * as Handover from "./handover/HandoverService.ts"
import * as ManagerInternals from "./ManagerInternals.ts"
import * as PeerCalls from "./PeerCalls.ts"
import * as LookupTimes from "./routing/LookupTimes.ts"
import * as RouteLookup from "./routing/RouteLookup.ts"
import type { Where } from "./state/ClusterMessage.ts"
import type * as ClusterState from "./state/ClusterState.ts"
import * as ClusterView from "./state/ClusterView.ts"
import type * as Store from "./Store.ts"

type Actor = ClusterActor.ClusterActor["Service"]

const masterTimeout = "5 seconds"
const retryInterval = "20 millis"
/** The maximum number of entries in `homes`, which records the node that granted each start lease. */
const maxHomes = 16_384

const make = Effect.gen(function*() {
  const actor = yield* ClusterActor.ClusterActor
  const own = yield* Handover.current
  /** Maps each version that is starting locally to the node that granted its lease. */
  const homes = new Map<string, Run>()
  const toLocated = (version: string, found: Found): Located => {
    if (found._tag === "Known") return { nodes: found.nodes, lease: "none" }
    if (found._tag === "Wait") return { nodes: [found.holder], lease: "wait" }
    if (found.home !== undefined) Bounded.set(homes, version, found.home, maxHomes)
    return { nodes: [], lease: "granted" }
  }
  const manager = ClusterManager.of({
    view: actor.view,
    views: actor.views,
    register: (version) =>
      Effect.andThen(
        Effect.sync(() => homes.delete(version)),
        actor.post({ _tag: "OwnChanged", version, live: true })
      ),
    deregister: (version) => actor.post({ _tag: "OwnChanged", version, live: false }),
    locate: (version) => Effect.map(locate(actor, version), (found) => toLocated(version, found)),
    renewLease: (version) => updateLease(actor, homes.get(version), version, "renew"),
    endLease: (version) =>
      Effect.suspend(() => {
        const home = homes.get(version)
        homes.delete(version)
        return updateLease(actor, home, version, "end")
      }),
    routes: readOr(actor, RouteLookup.routes, 0),
    routesOf: routesOf(actor),
    mastership: mastership(actor),
    writable: writable(actor),
    isOpen: readOr(actor, (state) => HandoverDriver.isOpen(state.handover), false),
    tenure: Effect.sync(() => actor.peek((state) => state.election.soleMasterSince)),
    handover: (to) => Effect.withSpan(handover(actor, own, to), "ClusterManager.handover", { attributes: { to } }),
    retire: Effect.withSpan(retire(actor, own), "ClusterManager.retire"),
    takesPart: (part) => Effect.sync(() => void actor.parts.set(part.name, part)),
    admit: (reign) => admit(actor, reign),
    learn: (reign) => Reign.isValid(reign) ? learn(actor, reign) : Effect.void,
    observeEpoch: (epoch) => actor.post({ _tag: "EpochSeen", epoch, written: true }),
    masterCall: (call, options) => Effect.withSpan(masterCall(actor, call, options), "ClusterManager.masterCall")
  })
  return ManagerInternals.attach(new ManagerInternals.ManagerInternals(actor, own), manager)
})

/** Builds the manager on top of an existing actor, so that `ClusterServer` can use the same actor. */
export const layerActor: Layer.Layer<ClusterManager, never, ClusterActor.ClusterActor> = Layer.effect(
  ClusterManager,
  make
)

/** Builds the manager along with its actor, handover and roles services. */
export const layer = (
  options: ClusterActor.Options
): Layer.Layer<
  ClusterManager | ClusterActor.ClusterActor | Handover.Handover | Roles.Roles,
  Store.StoreError,
  Membership | Peers.Peers | Store.Store
> =>
  layerActor.pipe(
    Layer.provideMerge(Roles.layerActor),
    Layer.provideMerge(Handover.layerActor),
    Layer.provideMerge(ClusterActor.layer(options))
  )

const readOr = <A>(actor: Actor, f: (state: ClusterState.ClusterState) => A, otherwise: A): Effect.Effect<A> =>
  Effect.catchTag(actor.read(f), "Busy", () => Effect.succeed(otherwise))

/** Routes are copied in chunks of this size to avoid delaying heartbeats. */
const routeChunkSize = 500

const routesOf = Effect.fnUntraced(function*(actor: Actor) {
  const rest = yield* readOr(actor, RouteLookup.versions, undefined)
  const all: Array<RouteLookup.Route> = []
  while (rest !== undefined) {
    const part = yield* readOr(actor, (state) => RouteLookup.someRoutes(state, rest, routeChunkSize), undefined)
    if (part === undefined) break
    for (const route of part.routes) all.push(route)
    if (part.done) break
  }
  return all
})

const grantedHere = Effect.succeed<Found>({ _tag: "Granted", home: undefined })

const locate = (actor: Actor, version: string): Effect.Effect<Found> =>
  Effect.suspend(() => {
    const where = actor.peek((state) => RouteLookup.tryLookup(state, version))
    if (where !== undefined) return followReferral(actor, version, where)
    return actor.ask({ _tag: "Locate", version }).pipe(
      Effect.flatMap((answer) =>
        answer._tag === "Located" ? followReferral(actor, version, answer.where) : grantedHere
      ),
      Effect.catchTag("Busy", () => grantedHere)
    )
  })

const followReferral = (actor: Actor, version: string, where: Where): Effect.Effect<Found> => {
  if (where._tag !== "AskReplica") return ClusterServer.resolve(actor, version, actor.self, where)
  const ask = (to: Run) => actor.calls.reach(to, (client) => client.ClusterQuery({ version, live: where.live }))
  const withinMs = LookupTimes.replicaMs(actor.roundTripMs())
  const inTurn = (to: ReadonlyArray<Run>) => PeerCalls.runDetached(ClusterServer.firstOf(to, ask, () => grantedHere))
  // A replica behind a broken link neither answers nor fails, so ask the others too once half of the time is up.
  const others = where.to.length > 1 ? Effect.delay(inTurn(where.to.slice(1)), withinMs / 2) : Effect.never
  return ClusterServer.orGranted(Effect.raceFirst(inTurn(where.to), others), withinMs)
}

/** Renews or releases a lease on the node that granted it, if any. */
const updateLease = (
  actor: Actor,
  home: Run | undefined,
  version: string,
  what: "renew" | "end"
): Effect.Effect<void> => {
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

const currentReign = (actor: Actor): Effect.Effect<Reign.Reign | undefined> =>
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

/** Exceeds the combined timeouts of all the phases in a handover attempt. */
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
      Busy: () => Effect.flatMap(currentReign(actor), (reign) => Effect.fail(new NoMaster({ reign }))),
      Unreachable: () => Effect.flatMap(currentReign(actor), (reign) => Effect.fail(new NoMaster({ reign })))
    })
  )

const retire = Effect.fnUntraced(function*(actor: Actor, own: Handover.Handover["Service"]): Effect.fn.Return<void> {
  // Shutdown is uninterruptible, so the timeout would have no effect without this.
  const handOver = Effect.timeoutOption(Effect.interruptible(own.retire), actor.tiers.retireMs)
  const attempt = Effect.andThen(HandoverParts.prepare(actor.parts), Effect.map(handOver, Option.isSome))
  // The successor that had the state began to stop just after this member, so another one had to load it against the clock.
  const hasLostSuccessor = (): boolean => {
    const leaver = actor.peek(({ handover }) => handover.leaver)
    return leaver !== undefined && actor.parts.values().some(({ state }) => state?.isPrepared(leaver))
  }

  yield* actor.post({ _tag: "Retiring" })
  const isInTime = (yield* attempt) || (hasLostSuccessor() && (yield* attempt))
  if (!isInTime) {
    yield* Effect.logWarning("timed out handing over the master role; the remaining members will elect a master")
  }
  yield* HandoverParts.retire(actor.parts)
})

const admit = (actor: Actor, reign: Reign.Reign): Effect.Effect<void, LowerReign | Malformed> =>
  Effect.gen(function*() {
    if (!Reign.isValid(reign)) return yield* new Malformed({ field: "reign" })
    const own = yield* currentReign(actor)
    if (own !== undefined && Reign.isLower(reign, own)) return yield* new LowerReign({ reign: own })
    if (Reign.equals(own, reign)) return
    yield* learn(actor, reign)
    const after = yield* currentReign(actor)
    // The higher reign was not accepted because the current master is still alive.
    if (after !== undefined && !Reign.equals(after, reign)) return yield* new LowerReign({ reign: after })
  })

const isNotMaster = Schema.is(NotMaster)

type Target = NodeRef & { readonly reign: Reign.Reign }

/** Waits until a master is known and its status is alive or suspect. */
const findMaster = (actor: Actor): Effect.Effect<Target> =>
  Effect.flatMap(actor.view, (view) => {
    const master = ClusterView.master(view)
    return master === undefined || view.reign === undefined
      ? Effect.andThen(Effect.sleep(retryInterval), findMaster(actor))
      : Effect.succeed({ id: master.id, bootId: master.bootId, reign: view.reign })
  })

/** Waits until the reign changes or the retry interval elapses. */
const nextReign = (actor: Actor, former: Reign.Reign): Effect.Effect<void> =>
  actor.views.pipe(
    Stream.filter((view) => !Reign.equals(view.reign, former)),
    Stream.take(1),
    Stream.runDrain,
    Effect.timeoutOption(retryInterval),
    Effect.asVoid
  )

/** Fails when a failover replaces the master, because the old master may never respond. Planned handovers are
 * ignored, since the old master keeps responding. */
const failOnFailover = (actor: Actor, master: Target): Effect.Effect<never, NotMaster> =>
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
): Effect.Effect<A, Exclude<E, NotMaster> | NoMaster, R> =>
  Effect.suspend(() => {
    let last: unknown
    const again = (former: Reign.Reign, after: Effect.Effect<void>) =>
      Effect.andThen(after, Effect.andThen(nextReign(actor, former), attempt))
    const callUntilFailover = (master: Target) =>
      master.id === actor.self.id
        ? call(master)
        : Effect.raceFirst(PeerCalls.runDetached(call(master)), failOnFailover(actor, master))
    const attempt: Effect.Effect<A, Exclude<E, NotMaster>, R> = Effect.suspend(() =>
      Effect.flatMap(
        findMaster(actor),
        (master) =>
          Effect.catch(callUntilFailover(master), (error): Effect.Effect<A, Exclude<E, NotMaster>, R> => {
            last = isNotMaster(error) ? undefined : error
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
    return PeerTimeout.orElse(attempt, {
      duration: options?.within ?? masterTimeout,
      orElse: () => {
        const cause = last instanceof Error && last.message !== "" ? { lastError: last.message } : {}
        return Effect.flatMap(currentReign(actor), (reign) => Effect.fail(new NoMaster({ reign, ...cause })))
      }
    })
  })
