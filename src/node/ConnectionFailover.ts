/** Hands over the master role if the master has lost a connection that another node still has.
 *
 * Gossip and heartbeats do not notice a single broken link, or a lost job database, but either can stop every write or
 * schedule. The role moves only to a node that has just used the missing connections, so an outage that affects all
 * nodes does not pass it around. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as Background from "../library/actor/Background.ts"
import { ClusterManager } from "../library/cluster/ClusterManager.ts"
import * as MasterFailures from "../library/cluster/election/MasterFailures.ts"
import * as PeerClient from "../library/cluster/PeerClient.ts"
import { ClockRpc } from "../platform/health/doctor/ClockRpc.ts"
import { JobStore } from "../platform/jobs/store/JobStore.ts"

const maxMembers = 16
const maxCandidates = 3
const probeMs = 2000
const pause = "5 seconds"

const Connections = Schema.Struct({ members: Schema.Array(Schema.String), database: Schema.Boolean })
type Connections = typeof Connections.Type

export class ConnectionRpc extends RpcGroup.make(
  /** Returns whether the node can use all of these connections. */
  Rpc.make("ConnectionProbe", { payload: Connections, success: Schema.Boolean })
) {}

const isEmpty = ({ database, members }: Connections): boolean => !database && members.length === 0

/** Creates a function that returns those of the connections that do not work. */
const makeFindBroken = Effect.gen(function*() {
  const store = yield* JobStore
  const { call } = yield* PeerClient.make(ClockRpc)
  const isSilent = (id: string) => Effect.isFailure(call({ id, within: probeMs }, (_) => _.ClockRead()))
  return ({ database, members }: Connections): Effect.Effect<Connections> =>
    Effect.all(
      {
        members: Effect.filter(members.slice(0, maxMembers), isSilent, { concurrency: maxMembers }),
        database: database ? Effect.isFailure(Effect.timeout(store.get("probe"), probeMs)) : Effect.succeed(false)
      },
      { concurrency: 2 }
    )
})

export const layerRpc = ConnectionRpc.toLayer(Effect.map(
  makeFindBroken,
  (findBroken) => ConnectionRpc.of({ ConnectionProbe: (wanted) => Effect.map(findBroken(wanted), isEmpty) })
))

export const layer = Layer.effectDiscard(Effect.gen(function*() {
  const cluster = yield* ClusterManager
  const { kind } = yield* JobStore
  const failures = yield* MasterFailures.Pending
  const findBroken = yield* makeFindBroken
  const { call } = yield* PeerClient.make(ConnectionRpc)
  const check = Effect.gen(function*() {
    const { members, role, self } = yield* cluster.view
    if (role !== "master") return
    const others = members.filter(({ id, meta, status }) => id !== self && meta !== undefined && status === "alive")
    const broken = yield* findBroken({ members: others.map(({ id }) => id), database: kind === "postgres" })
    const candidates = isEmpty(broken)
      ? []
      : others.filter(({ id, meta }) => meta?.eligible && !broken.members.includes(id))
    for (const member of candidates.slice(0, maxCandidates)) {
      const probe = call({ member, within: 2 * probeMs }, (_) => _.ConnectionProbe(broken))
      if (!(yield* Effect.orElseSucceed(probe, () => false))) continue
      yield* Effect.annotateLogs(Effect.logWarning("lost a connection; handing over the master role to another node"), {
        to: member.id,
        unreachable: [...broken.members, ...broken.database ? ["the job database"] : []].join(", ")
      })
      // A write that is waiting for the lost member can outlast several attempts.
      const handOver = Effect.retry(cluster.handover(member.id), { times: 4 })
      return yield* Effect.ignore(handOver, { log: "Warn" })
    }
  })
  yield* Background.fork(
    "connection failover",
    Effect.forever(Effect.all([failures.await, failures.close, check, Effect.sleep(pause)])),
    { wake: failures }
  )
}))
