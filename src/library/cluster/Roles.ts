/** Sorts the members of a cluster into tiers: a master, about sqrt(N) replicas, and workers.
 *
 * `layer` runs the same cluster manager as a function node, without a gateway, executor or catalog. Members that run it
 * form their own tiers, even if they share a cluster with function nodes. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as References from "effect/References"
import type { InvalidAddress } from "../membership/Discovery.ts"
import * as LibraryLog from "../membership/LibraryLog.ts"
import { Membership } from "../membership/Membership.ts"
import type { Transport, TransportError } from "../membership/Transport.ts"
import * as PeerMeta from "../peers/PeerMeta.ts"
import * as PeerNetwork from "../peers/PeerNetwork.ts"
import * as StateHost from "../replicated/StateHost.ts"
import * as StatePart from "../replicated/StatePart.ts"
import { ClusterActor } from "./ClusterActor.ts"
import * as ClusterManager from "./ClusterManager.ts"
import { ClusterRpc } from "./ClusterRpc.ts"
import * as ClusterServer from "./ClusterServer.ts"
import * as ControlServer from "./ControlServer.ts"
import * as MemberTiers from "./election/MemberTiers.ts"
import type { Roles } from "./election/RolesService.ts"
import * as ManagerLayer from "./ManagerLayer.ts"
import * as RunningManager from "./RunningManager.ts"
import * as Store from "./Store.ts"

export { type ClusterRoles, Roles } from "./election/RolesService.ts"

/** Options for `layerWith`. `bind` and `advertise` configure the RPC listener, which is shared with `PeerRpc`. */
export interface Options extends PeerNetwork.Options {
  /** Whether this member may become master. Default: true. */
  readonly eligible?: boolean | undefined
  /** Members elect a master only with those in the same group, so that several services can share a cluster. A member
   * belongs to one group. The name is 1 to 58 bytes long. Default: the group without a name. */
  readonly group?: string | undefined
}

/** The services that `layer` provides. */
export type Services = Roles | ClusterManager.ClusterManager | PeerNetwork.PeerNetwork

/** The errors of `layer`: the listener cannot be opened, the member's metadata has no room for its address, or the
 * `Store` cannot be read. */
export type LayerError = PeerNetwork.NotAnnounced | TransportError | InvalidAddress | Store.StoreError

const maxItemKeyBytes = 64

/** The options that each manager was started with. */
const applied = new WeakMap<ClusterActor["Service"], Options>()

const start = Effect.fnUntraced(function*({ eligible = true, group, ...listener }: Options) {
  const tiers = MemberTiers.make(group)
  if (group === "" || new TextEncoder().encode(tiers.itemKey).length > maxItemKeyBytes) {
    return yield* Effect.die(new Error(`cannot join the group "${group}": its name must be 1 to 58 bytes long`))
  }
  const { updateMetadata } = yield* Membership
  const store = Option.getOrElse(yield* Effect.serviceOption(Store.Store), () => Store.makeMemory(new Map()))
  const level = (yield* LibraryLog.Level) ?? (yield* References.MinimumLogLevel)
  // The listener runs the application's RPC handlers, so only the manager gets Shoal's log level.
  const manager = ManagerLayer.layer({ joining: true, tiers }).pipe(
    Layer.provide(Layer.succeed(References.MinimumLogLevel, level))
  )
  const context = yield* Layer.build(Layer.fresh(
    ControlServer.layer(ClusterRpc, ClusterServer.layer).pipe(
      Layer.provideMerge(manager),
      Layer.provideMerge(PeerNetwork.layerWithListener({ tags: {}, ...listener })),
      Layer.provide(Layer.succeed(Store.Store, store))
    )
  ))
  applied.set(Context.get(context, ClusterActor), { eligible, ...listener })
  const { retire } = Context.get(context, ClusterManager.ClusterManager)
  yield* Effect.provideContext(StateHost.install(Effect.succeed(StatePart.adopt)), context)
  const announce = (eligible: boolean | undefined) =>
    updateMetadata((meta) => {
      const rolesGroup = group === undefined || eligible === undefined ? undefined : { name: group, eligible }
      return PeerMeta.write(meta, group === undefined ? { eligible } : { rolesGroup }) ?? meta
    })
  yield* Effect.acquireRelease(
    Effect.mapError(announce(eligible), () => new PeerNetwork.NotAnnounced({ reason: "too-large", service: "" })),
    () => Effect.andThen(LibraryLog.at(level, retire), Effect.orDie(announce(undefined)))
  )
  return RunningManager.pick(context)
})

/** Warns about the options that came too late, because the member's manager was already running with others. */
const warnIfIgnored = (options: Options, actor: ClusterActor["Service"]): Effect.Effect<void> => {
  const running: Options = applied.get(actor) ??
    { eligible: actor.peek(({ topology }) => topology.nodes.get(actor.self.id)?.eligible) ?? true }
  const ignored = (["eligible", "bind", "advertise", "tags"] as const)
    .filter((key) => options[key] !== undefined && !Equal.equals(options[key], running[key]))
  return ignored.length === 0 ? Effect.void : Effect.annotateLogs(
    Effect.logWarning(
      "ignored Roles options because this member already elects a master; pass them to the first layer"
    ),
    { options: ignored.join(", ") }
  )
}

/** Like `layer`, with options. If a member builds this layer more than once, the first options apply, and later ones
 * that differ log a warning. */
export const layerWith = (options: Options): Layer.Layer<Services, LayerError, Membership | Transport> =>
  Layer.effectContext(Effect.gen(function*() {
    const context = yield* Effect.context<never>()
    // A manager's layer provides these services together.
    const services = Option.isSome(Context.getOption(context, ClusterActor))
      ? context as Context.Context<RunningManager.Services>
      : yield* RunningManager.share(start(options))
    const { group } = options
    const actor = Context.get(services, ClusterActor)
    yield* warnIfIgnored(options, actor)
    if (group === undefined || actor.tiers.itemKey === MemberTiers.itemKeyOf(group)) return services
    return yield* Effect.die(
      new Error(`cannot join the group "${group}": this member already elects a master; run one member for each group`)
    )
  }))

/** Elects the oldest member as master and assigns the other roles. If the master fails, a replica takes over. Closing
 * the layer hands the master role to a successor first. On a function node, this provides the node's own roles.
 *
 * Epochs are kept in the `Store` in the context, or in memory if there is none.
 *
 * @example Layer.provide(Roles.layer, NodeMember.layer({ name: "a" })) */
export const layer: Layer.Layer<Services, LayerError, Membership | Transport> = layerWith({})
