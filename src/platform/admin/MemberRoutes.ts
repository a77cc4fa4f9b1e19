/** The admin routes for membership. They need neither a master nor a catalog. */
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import type * as ClusterView from "../../library/cluster/state/ClusterView.ts"
import type { Membership } from "../../library/membership/Membership.ts"
import { formatAddress } from "../../library/membership/Transport.ts"
import * as PeerMeta from "../../library/peers/PeerMeta.ts"
import * as Member from "../../library/swim/Member.ts"
import { badRequest, type Failure } from "../api/AdminError.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import * as Pagination from "../api/Pagination.ts"
import type * as Schemas from "../api/Schemas.ts"
import * as MemberFilter from "./MemberFilter.ts"

export interface Options {
  readonly view: Effect.Effect<Pick<ClusterView.ClusterView, "self" | "members">>
  /** Makes the node leave the cluster and stop. */
  readonly leave: Effect.Effect<void>
  /** Also has the tags of agents, which the cluster view does not include. */
  readonly membership: Pick<Membership["Service"], "forget" | "members">
  /** Replaces `membership.forget`. */
  readonly forget?: (name: Member.MemberId) => Effect.Effect<void, Failure>
}

const toMember = (member: ClusterView.MemberView): Schemas.Member => ({
  id: member.id,
  address: formatAddress(member.address),
  status: member.status,
  role: member.role ?? null,
  incarnation: member.incarnation,
  startedAt: member.startedAt,
  release: member.meta?.release ?? null,
  metadata: member.meta === undefined ? null : {
    http: member.meta.http,
    rpc: member.meta.rpc,
    data: member.meta.data,
    eligible: member.meta.eligible,
    tags: member.meta.tags
  }
})

const byId = (a: ClusterView.MemberView, b: ClusterView.MemberView): number => a.id < b.id ? -1 : 1

export const make = (
  { leave, membership, forget = (name) => membership.forget(name), view }: Options
): Handlers => ({
  "cluster.members": Effect.fnUntraced(function*({ query }) {
    const filters = { name: query.getAll("name"), status: query.getAll("status"), tag: query.getAll("tag") }
    const matches = yield* Effect.mapError(Effect.fromResult(MemberFilter.parse(filters)), badRequest)
    const metadata = new Map((yield* membership.members).map(({ id, meta }) => [id, meta]))
    const members = (yield* view).members.toSorted(byId).flatMap((member) => {
      const tags = member.meta?.tags ?? PeerMeta.read(metadata.get(member.id) ?? new Uint8Array()).tags ?? {}
      return matches(member, tags) ? [{ ...toMember(member), tags }] : []
    })
    const page = yield* Pagination.of(query, members, ({ id }) => id)
    const warning = MemberFilter.warning(query.keys())
    return yield* AdminResponse.page(page, identity, warning === undefined ? undefined : { "X-Shoal-Warning": warning })
  }),
  "cluster.forget": ({ payload: { name } }) => Effect.as(forget(Member.id(name)), { name, forgotten: true }),
  "cluster.leave": Effect.fnUntraced(function*() {
    const { self } = yield* view
    yield* Effect.forkDetach(leave.pipe(
      Effect.tapCause((cause) => Effect.logError("failed to leave the cluster", cause)),
      Effect.ignoreCause
    ))
    return { self, leaving: true }
  })
})
