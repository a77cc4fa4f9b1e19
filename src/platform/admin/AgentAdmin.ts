/** Assembles an agent's admin API, which has only the routes that need neither a master nor a catalog. */
import * as Effect from "effect/Effect"
import * as KeyQuery from "../../library/cluster/keys/KeyQuery.ts"
import * as Keys from "../../library/cluster/keys/Keys.ts"
import * as NodeMeta from "../../library/cluster/state/NodeMeta.ts"
import type { Keyring } from "../../library/membership/Keyring.ts"
import type { Membership } from "../../library/membership/Membership.ts"
import * as AdminError from "../api/AdminError.ts"
import type { AdminHandler } from "../api/AdminHandler.ts"
import * as AdminRouter from "../api/AdminRouter.ts"
import * as GossipRoutes from "./GossipRoutes.ts"
import * as KeyRoutes from "./KeyRoutes.ts"
import * as MemberRoutes from "./MemberRoutes.ts"

export interface Options {
  readonly membership: Membership["Service"]
  readonly keyring: Keyring["Service"] | undefined
  readonly leave: Effect.Effect<void>
}

const notANode = AdminError.of(
  "not-a-node",
  "this is an agent and only supports members, tags, events, queries and keys; send the request to a full node"
)

export const make = ({ keyring, leave, membership }: Options): Effect.Effect<AdminHandler["Service"]> => {
  const view = Effect.zipWith(membership.self, membership.members, ({ id }, members) => ({
    self: id,
    members: members.map((member) => ({ ...member, role: undefined, meta: NodeMeta.decode(member.meta) }))
  }))
  return AdminRouter.make<never>(
    {
      ...MemberRoutes.make({ view, leave, membership }),
      ...GossipRoutes.make(membership),
      ...KeyRoutes.make(Keys.make({ view, keyring, remote: KeyQuery.remote(membership) }))
    },
    { unserved: notANode }
  )
}
