/** The admin routes for certificates. No response contains a private key. */
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import * as Grant from "../../contract/protocol/Grant.ts"
import type { ClusterManager } from "../../library/cluster/ClusterManager.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import * as Pagination from "../api/Pagination.ts"
import type { Catalog } from "../catalog/Catalog.ts"
import type { Certificates } from "../certificates/Certificates.ts"
import * as DomainPattern from "../domains/DomainPattern.ts"
import * as Domains from "../domains/Domains.ts"

export const make = (certificates: Certificates["Service"]): Handlers<Catalog | ClusterManager> => ({
  "certificates.list": Effect.fnUntraced(function*({ grant, query }) {
    const own = (yield* Domains.list).filter((each) => Grant.covers(grant, "functions", each.function))
    const hosts = new Set(own.map(({ domain }) => DomainPattern.split(domain).host))
    const visible = (yield* certificates.list).filter(({ host }) => grant?.functions === undefined || hosts.has(host))
    const page = yield* Pagination.of(query, visible, ({ host }) => host)
    return yield* AdminResponse.page(page, identity)
  }),
  "certificates.add": ({ payload }) => certificates.add(payload),
  "certificates.remove": ({ payload }) => Effect.map(certificates.remove(payload.host), (host) => ({ host })),
  "certificates.renew": ({ payload }) => Effect.map(certificates.renew(payload.host), (host) => ({ host }))
})
