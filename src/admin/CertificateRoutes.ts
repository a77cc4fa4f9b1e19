/** The admin routes for certificates. No response contains a private key. */
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import type { Certificates } from "../certificates/Certificates.ts"
import * as AdminResponse from "./AdminResponse.ts"
import type { Handlers } from "./AdminRouter.ts"
import * as Pagination from "./Pagination.ts"

export const make = (certificates: Certificates): Handlers => ({
  "certificates.list": Effect.fnUntraced(function*({ query }) {
    const page = yield* Pagination.of(query, yield* certificates.list, ({ host }) => host)
    return yield* AdminResponse.page(page, identity)
  }),
  "certificates.add": ({ payload }) => certificates.add(payload),
  "certificates.remove": ({ payload }) => Effect.map(certificates.remove(payload.host), (host) => ({ host })),
  "certificates.renew": ({ payload }) => Effect.map(certificates.renew(payload.host), (host) => ({ host }))
})
