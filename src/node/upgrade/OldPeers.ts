/** Keeps a node out of a running cluster that is older than `Floor.release`, and reports such a node if it joins later.
 *
 * The node that was there first stays. If the newcomer is the old one, `Floor.readMeta` leaves it without a role. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../library/actor/Background.ts"
import * as Problems from "../../library/actor/Problems.ts"
import * as PeerAddress from "../../library/cluster/PeerAddress.ts"
import * as Floor from "../../library/cluster/state/Floor.ts"
import * as NodeMeta from "../../library/cluster/state/NodeMeta.ts"
import type { Change } from "../../library/membership/Changes.ts"
import { Membership } from "../../library/membership/Membership.ts"
import * as Peers from "../../library/peers/Peers.ts"
import * as Member from "../../library/swim/Member.ts"
import { ClockRpc } from "../../platform/health/doctor/ClockRpc.ts"

/** The cluster is too old for this node, which has exchanged no data with it. */
export class OldCluster extends Schema.TaggedError<OldCluster>()("OldCluster", { message: Schema.String }) {}

const dialTimeout = "5 seconds"
/** A running cluster is found by any of its nodes. */
const maxDialed = 16

interface OldNode extends Member.Run {
  readonly startedAt: number
  readonly meta: NodeMeta.NodeMeta
}

const findOld = (members: ReadonlyArray<Member.Member>): ReadonlyArray<OldNode> =>
  members.flatMap(({ bootId, id, meta: bytes, startedAt, status }) => {
    const meta = Member.isActive(status) ? NodeMeta.decode(bytes) : undefined
    return meta !== undefined && Floor.isBelow(meta) ? [{ id, bootId, startedAt, meta }] : []
  })

const examine = Effect.gen(function*() {
  const membership = yield* Membership
  const clients = yield* Peers.clientsOf(ClockRpc)
  yield* membership.ready

  // The saved member list still shows the processes that ran before every node was stopped. A handshake names the
  // process, whereas its successor would answer a ping too.
  const check = Effect.fnUntraced(function*(node: OldNode) {
    const peer = PeerAddress.peerOf(node)
    if (peer === undefined) return
    const isRunning = yield* Effect.isSuccess(Effect.timeout(Effect.scoped(clients.connect(peer)), dialTimeout))
    if (isRunning) return yield* new OldCluster({ message: Floor.explain(node.id, node.meta.release) })
  })
  yield* Effect.forEach(findOld(yield* membership.members), check, { concurrency: maxDialed })
  return yield* Effect.never
})

/** Returns an effect that fails if the cluster which this node has joined has an old node, and otherwise never ends. */
export const refusal: Effect.Effect<Effect.Effect<never, OldCluster>, never, Membership | Peers.Peers | Scope.Scope> =
  Effect.map(Effect.forkScoped(examine), Fiber.join)

const toProblem = ({ id, meta }: OldNode): Problems.Problem => ({
  check: "versions",
  subject: id,
  message: `${id} runs Shoal ${meta.release}, which is older than ${Floor.release}, so it gets no role or calls`,
  remedy: `Stop ${id}, install the release that the other nodes run, and start it again.`
})

/** Reports the old nodes that started after this one, for as long as they run. */
export const watch = Effect.gen(function*() {
  const membership = yield* Membership
  const running = new Map<string, OldNode>()

  const update = Effect.fnUntraced(function*(change: Change) {
    if (change._tag === "ItemChanged") return
    const changed = change._tag === "Snapshot" ? change.members : [change.member]
    const found = findOld(changed)
    if (found.length === 0 && running.size === 0) return

    const { startedAt } = yield* membership.self
    if (change._tag === "Snapshot") running.clear()
    else running.delete(change.member.id)
    for (const node of found) if (node.startedAt > startedAt) running.set(node.id, node)
    yield* Problems.replace("old nodes", Array.from(running.values(), toProblem), { isListed: true })
  })
  yield* Background.fork("old node watch", Stream.runForEach(membership.changes, update))
})
