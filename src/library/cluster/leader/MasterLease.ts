/** The lease that the master asks for. All of a member's users share it. The target of a handover asks too, so that it can
 * act as soon as it has the role. */
import * as Effect from "effect/Effect"
import * as PubSub from "effect/PubSub"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Background from "../../actor/Background.ts"
import * as Fence from "../../membership/lease/Fence.ts"
import * as Lease from "../../membership/lease/Lease.ts"
import * as Membership from "../../membership/Membership.ts"
import type { ClusterActor } from "../ClusterActor.ts"
import * as ElectionState from "../election/ElectionState.ts"
import * as HandoverDriver from "../handover/HandoverDriver.ts"
import type { ClusterState } from "../state/ClusterState.ts"
import * as Shared from "./Shared.ts"

export interface MasterLease extends Lease.Handle {
  /** Emits at once, and then whenever the term or the wait may have changed. */
  readonly changes: Stream.Stream<void>
}

const isMasterOrSuccessor = ({ election, handover }: ClusterState): boolean =>
  ElectionState.isMaster(election) || HandoverDriver.isFollowing(handover)

const make = Effect.fnUntraced(function*(actor: ClusterActor["Service"]) {
  const news = yield* PubSub.sliding<void>({ capacity: 1, replay: 1 })
  const onChange = (): void => void PubSub.publishUnsafe(news, undefined)
  const lease = yield* (yield* Lease.of(actor.membership)).open(`master ${actor.tiers.itemKey}`, { onChange })
  onChange()

  yield* Background.fork(
    "master lease",
    Stream.runForEach(
      actor.views,
      ({ bootId, reign }) =>
        Effect.sync(() => lease.want(actor.peek(isMasterOrSuccessor), Fence.ofTerm(reign?.epoch ?? 0, bootId)))
    )
  )
  return { ...lease, changes: Stream.fromPubSub(news) }
})

export const get = (actor: ClusterActor["Service"]): Effect.Effect<MasterLease, never, Scope.Scope> =>
  Effect.provideService(Shared.part("master lease", make(actor)), Membership.Membership, actor.membership)
