/** Tells a node whether its side of a partition has the master's lease. It asks the master each time, because a node that
 * is cut off keeps its old view for a while. */
import * as Effect from "effect/Effect"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as MasterLease from "../../library/cluster/leader/MasterLease.ts"
import * as ManagerInternals from "../../library/cluster/ManagerInternals.ts"
import * as PeerClient from "../../library/cluster/PeerClient.ts"
import * as ClusterView from "../../library/cluster/state/ClusterView.ts"
import * as FeatureLevel from "../../library/cluster/state/FeatureLevel.ts"

/** `pending`: the receiver is not the master, or may get the lease at any moment. */
const Answer = Schema.Literals(["held", "blocked", "pending"])
type Answer = typeof Answer.Type

export class LeaseSideRpc extends RpcGroup.make(Rpc.make("JobLease", { payload: {}, success: Answer })) {}

/** Long enough for the lease of a master that has crashed to expire. */
const patience = "3500 millis"
const pollInterval = "100 millis"

/** The master asks for the lease at the first question, so it costs nothing until a node goes missing. */
const makeAnswer = Effect.gen(function*() {
  const scope = yield* Effect.scope
  const internals = yield* ClusterManager.use(ManagerInternals.find)
  // A test double has no members to ask.
  if (internals === undefined) return { answer: Effect.succeed<Answer>("held") }

  const lease = yield* Effect.cached(Scope.provide(MasterLease.get(internals.actor), scope))
  const answer = Effect.map(
    Effect.uninterruptible(lease),
    ({ term, wait }): Answer => term() !== undefined ? "held" : wait() === undefined ? "pending" : "blocked"
  )
  return { answer }
})

export const layerRpc = LeaseSideRpc.toLayer(Effect.map(makeAnswer, ({ answer }) => ({ JobLease: () => answer })))

/** `hasLease` is false if the master cannot be reached. */
export const make = Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const { call } = yield* PeerClient.make(LeaseSideRpc)
  const { answer } = yield* makeAnswer

  const ask = Effect.flatMap(cluster.view, (view): Effect.Effect<Answer> => {
    const master = ClusterView.master(view)
    if (master === undefined) return Effect.succeed("pending")
    if (master.id === view.self) return answer
    if (!FeatureLevel.supports(master.meta, FeatureLevel.v10)) return Effect.succeed("held")
    return Effect.orElseSucceed(call({ id: master.id, within: "1 second" }, (_) => _.JobLease({})), () => "pending")
  })
  const hasLease = ask.pipe(
    Effect.repeat({ schedule: Schedule.spaced(pollInterval), while: (answer) => answer === "pending" }),
    Effect.map((answer) => answer === "held"),
    Effect.timeoutOrElse({ duration: patience, orElse: () => Effect.succeed(false) })
  )
  return { hasLease }
})
