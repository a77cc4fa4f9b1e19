/** Provides uniform access to local and remote log stores, turning failures into short messages for the reader. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as Stream from "effect/Stream"
import * as PeerClient from "../../../library/cluster/PeerClient.ts"
import type * as ClusterView from "../../../library/cluster/state/ClusterView.ts"
import type * as Peers from "../../../library/peers/Peers.ts"
import { isActive } from "../../../library/swim/Member.ts"
import * as Event from "./Event.ts"
import * as Line from "./Line.ts"
import { LogRpc } from "./LogRpc.ts"
import { type Batch, LogStore } from "./LogStore.ts"

type Client = Peers.Client<RpcGroup.Rpcs<typeof LogRpc>>

/** The log of one node process. */
export interface Source {
  readonly node: string
  readonly key: string
  readonly history: (filter: Line.Filter, size: number) => Stream.Stream<Batch, string>
  readonly follow: (filter: Line.Filter, from: number) => Stream.Stream<Batch, string>
}

const reasonOf = (cause: Cause.Cause<unknown>): string =>
  Predicate.isTagged(Cause.squash(cause), "Crowded") ? "has too many clients following its logs" : Event.silent

/** Creates a function that lists the log sources in a cluster view. */
export const make = Effect.gen(function*() {
  const logStore = yield* LogStore
  const { connect } = yield* PeerClient.make(LogRpc)
  /** Applies the filter again, because a peer ignores the conditions that its release does not know. */
  const remote = <E>(
    member: ClusterView.MemberView,
    filter: Line.Filter,
    use: (client: Client) => Stream.Stream<Batch, E>
  ): Stream.Stream<Batch, string> =>
    Stream.unwrap(Effect.map(connect({ member }), use)).pipe(
      Stream.map((batch) => ({ ...batch, lines: batch.lines.filter((line) => Line.matches(filter, line)) })),
      Stream.catchCause((cause) => Stream.fail(reasonOf(cause)))
    )

  return ({ members, self }: ClusterView.ClusterView): ReadonlyArray<Source> =>
    members.filter((member) => member.meta !== undefined && isActive(member.status)).map((member) => ({
      node: member.id,
      key: `${member.id}/${member.bootId}`,
      history: (filter, size) =>
        member.id === self
          ? logStore.history(filter, size)
          : remote(member, filter, (_) => _.LogHistory({ filter, size })),
      follow: (filter, from) =>
        member.id === self
          ? Stream.mapError(logStore.follow(filter, from), () => "has too many clients following its logs")
          : remote(member, filter, (_) => _.LogFollow({ filter, from }))
    }))
})

const cutOff = "has stopped; its last log lines may be missing"

/** Reports failed members, whose last lines may not have been replicated. */
export const failed = ({ members }: ClusterView.ClusterView, at: number): ReadonlyArray<Event.Event> =>
  members.filter(({ meta, status }) => meta !== undefined && status === "dead")
    .map(({ id }) => Event.problem(at, id, cutOff))

/** Explains why a source ended, or returns undefined if it is still active. */
export const endOf = ({ members }: ClusterView.ClusterView, { key, node }: Source): string | undefined => {
  const member = members.find(({ id }) => id === node)
  if (member !== undefined && isActive(member.status) && `${node}/${member.bootId}` === key) return undefined
  return member?.status === "left" ? Event.left : cutOff
}
