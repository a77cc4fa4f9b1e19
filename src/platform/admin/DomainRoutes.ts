/** The admin routes for domains. */
import type { Digest } from "effect/crypto/Digest"
import * as Effect from "effect/Effect"
import * as Grant from "../../contract/protocol/Grant.ts"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import { notFound } from "../api/AdminError.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import type * as DomainSchemas from "../api/DomainSchemas.ts"
import * as Pagination from "../api/Pagination.ts"
import * as Permissions from "../api/Permissions.ts"
import { iso } from "../api/RolloutView.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { authorize, conflict, parse } from "../deploy/DomainDeploy.ts"
import * as AdminDomain from "../domains/AdminDomain.ts"
import * as Domains from "../domains/Domains.ts"

const toListed = ({ conflicts, domain, function: name, since }: Domains.Domain): DomainSchemas.Domain => ({
  domain,
  function: name,
  createdAt: iso(since),
  conflicts
})

export const handlers: Handlers<AdminDomain.AdminDomain | Catalog | ClusterManager | Digest> = {
  "domains.list": Effect.fnUntraced(function*({ grant, query }) {
    const isVisible = (name: string) => Grant.covers(grant, "functions", name)
    const visible = (yield* Domains.list).filter((each) => isVisible(each.function))
      .map((each) => ({ ...each, conflicts: each.conflicts.filter(isVisible) }))
    return yield* AdminResponse.page(yield* Pagination.of(query, visible, ({ domain }) => domain), toListed)
  }),
  "domains.add": Effect.fnUntraced(function*({ grant, payload }) {
    const domain = yield* parse(payload.domain)
    yield* Permissions.require(grant, "functions", [payload.function])
    yield* authorize(grant, { ...payload, domains: [domain] })
    const { name } = yield* (yield* Catalog).resolve(payload.function, undefined)
    yield* Effect.catchTag(Domains.add({ ...payload, domains: [domain], declared: [] }), "DomainTaken", conflict(name))
    const warnings = yield* AdminDomain.warnings(name, [domain])
    return { domain, function: name, ...(warnings.length > 0 && { warnings }) }
  }),
  "domains.remove": Effect.fnUntraced(function*({ grant, payload }) {
    const domain = yield* parse(payload.domain)
    const [removed] = yield* Domains.remove((each) =>
      each.domain === domain && Grant.covers(grant, "functions", each.function)
    )
    if (removed !== undefined) return { domain, function: removed.function }
    return yield* notFound(`unknown domain ${domain}: run \`shoal domains\` to list them`)
  })
}
