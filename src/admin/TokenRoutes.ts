/** The admin routes for access tokens. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as DomainPattern from "../domains/DomainPattern.ts"
import type { TokenError, Tokens } from "../tokens/Tokens.ts"
import * as TokenSchemas from "../tokens/TokenSchemas.ts"
import { AdminError, badRequest, decodeBody, json } from "./AdminError.ts"
import type { Handlers } from "./AdminRouter.ts"

const CreateBody = Schema.fromJsonString(TokenSchemas.Create)
const RestoreBody = Schema.fromJsonString(TokenSchemas.Restore)

const ofToken = ({ message: detail, reason }: TokenError): AdminError =>
  reason === "no-token"
    ? new AdminError({ status: 404, component: "admin", reason: "no-token", retryable: false, detail })
    : new AdminError({ status: 409, component: "admin", reason: "token-exists", retryable: false, detail })

const parseDomain = (text: string) => Effect.mapError(Effect.fromResult(DomainPattern.parse(text)), badRequest)

const create = Effect.fnUntraced(function*(tokens: Tokens["Service"], body: Uint8Array | undefined) {
  const request = yield* decodeBody(CreateBody, body, `{ "name": "ci", "scope": "deploy", "functions": ["shop"] }`)
  const domains = request.domains && (yield* Effect.forEach(request.domains, parseDomain))
  const created = yield* Effect.catchTag(
    tokens.create({ ...request, ...(domains && { domains }) }),
    "TokenError",
    ofToken
  )
  return { ...yield* json(200, created), headers: { "cache-control": "no-store" } }
})

export const make = (tokens: Tokens["Service"]): Handlers => ({
  "tokens.identity": ({ grant }) => json(200, { token: grant ?? null } satisfies TokenSchemas.Identity),
  "tokens.list": () => Effect.flatMap(tokens.list, (all) => json(200, all)),
  "tokens.create": ({ body }) => create(tokens, body),
  "tokens.revoke": ({ params }) =>
    tokens.revoke(params.name).pipe(
      Effect.catchTag("TokenError", ofToken),
      Effect.flatMap((revoked) => json(200, revoked))
    ),
  "tokens.restore": ({ body }) =>
    decodeBody(RestoreBody, body, `{ "tokens": [ENTRY] }, where ENTRY is a file under tokens/ in a backup`).pipe(
      Effect.flatMap(tokens.restore),
      Effect.flatMap((restored) => json(200, restored))
    )
})
