/** Gives the layers that build on `ClusterManager` or `Roles` access to the cluster actor behind those services.
 *
 * The services carry it under a symbol, which their public types omit. A program may wrap them, so the context takes
 * precedence: `Roles.layer` and `Node.layer` also pass on the actor. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { ClusterActor } from "./ClusterActor.ts"
import * as Handover from "./handover/HandoverService.ts"

export class ManagerInternals {
  readonly actor: ClusterActor["Service"]
  readonly handover: Handover.Handover["Service"]

  constructor(actor: ManagerInternals["actor"], handover: ManagerInternals["handover"]) {
    this.actor = actor
    this.handover = handover
  }
}

const key = Symbol("shoal/cluster/ManagerInternals")

export const current: Effect.Effect<ManagerInternals, never, ClusterActor> = Effect.zipWith(
  ClusterActor,
  Handover.current,
  (actor, handover) => new ManagerInternals(actor, handover)
)

/** A copy of the service does not get the property, because it may be a test double. */
export const attach = <Service extends object>(internals: ManagerInternals, service: Service): Service =>
  Object.defineProperty(service, key, { value: internals })

/** Returns undefined for a test double with no cluster manager in the context. */
export const find = (service: object): Effect.Effect<ManagerInternals | undefined> =>
  Effect.flatMap(Effect.context<never>(), (context) => {
    const actor = Context.getOrUndefined(context, ClusterActor)
    if (actor !== undefined) return Effect.provideService(current, ClusterActor, actor)
    const own: unknown = Reflect.get(service, key)
    if (!(own instanceof ManagerInternals)) return Effect.undefined
    return Effect.succeed(
      new ManagerInternals(own.actor, Context.getOrUndefined(context, Handover.Handover) ?? own.handover)
    )
  })
