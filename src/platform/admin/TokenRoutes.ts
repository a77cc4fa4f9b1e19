/** The admin routes for access tokens. */
import * as Effect from "effect/Effect"
import { badRequest } from "../api/AdminError.ts"
import * as AdminResponse from "../api/AdminResponse.ts"
import type { Handlers } from "../api/AdminRouter.ts"
import * as DomainPattern from "../domains/DomainPattern.ts"
import type { Tokens } from "../tokens/Tokens.ts"

const parseDomain = (text: string) => Effect.mapError(Effect.fromResult(DomainPattern.parse(text)), badRequest)

export const make = (tokens: Tokens["Service"]): Handlers => ({
  "tokens.identity": ({ grant }) => Effect.succeed({ token: grant ?? null }),
  "tokens.list": () => tokens.list,
  "tokens.create": Effect.fnUntraced(function*({ payload }) {
    const domains = payload.domains && (yield* Effect.forEach(payload.domains, parseDomain))
    const created = yield* tokens.create({ ...payload, ...(domains && { domains }) })
    return AdminResponse.json(created, { "cache-control": "no-store" })
  }),
  "tokens.revoke": ({ params }) => tokens.revoke(params.name),
  "tokens.restore": ({ payload }) => tokens.restore(payload)
})
