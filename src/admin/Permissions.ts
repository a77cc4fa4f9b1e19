/** Decides which admin routes an access token may use. A route without a rule requires the `admin` scope.
 *
 * Some checks depend on the decoded request, so the route's handler performs them. The handler calls `require` for each
 * resource that the request names. If it returns a list, it omits the resources that the token may not access. */
import * as Effect from "effect/Effect"
import { Author } from "../catalog/Author.ts"
import * as Grant from "../functions/protocol/Grant.ts"
import { AdminError } from "./AdminError.ts"
import type { Endpoint, RouteRequest } from "./AdminRouter.ts"

type Check = (request: RouteRequest) => Effect.Effect<void, AdminError>

export const forbidden = ({ name }: Grant.Grant, problem: string): AdminError =>
  new AdminError({
    status: 403,
    component: "admin",
    reason: "out-of-scope",
    retryable: false,
    detail: `the token ${name} ${problem}`
  })

/** Fails unless the grant covers all of these names. */
export const require = (
  grant: Grant.Grant | undefined,
  resource: Grant.Resource,
  names: ReadonlyArray<string>
): Effect.Effect<void, AdminError> => {
  const denied = names.find((name) => !Grant.covers(grant, resource, name))?.slice(0, 300)
  if (grant === undefined || denied === undefined) return Effect.void
  const noun = resource.slice(0, -1)
  return Effect.fail(
    forbidden(grant, `does not grant access to the ${noun} ${denied}: use a token created with --${noun} ${denied}`)
  )
}

const always: Check = () => Effect.void
const inHandler: Check = always
const functionInPath: Check = ({ grant, params }) => require(grant, "functions", [params.name])
const secretInPath: Check = ({ grant, params }) => require(grant, "secrets", [params.name])

const allFunctions = (advice: string): Check => ({ grant }) =>
  grant?.functions === undefined ? Effect.void : Effect.fail(
    forbidden(grant, `is limited to ${grant.functions.slice(0, 5).join(", ") || "no functions"}: ${advice}`)
  )

const clusterWide = allFunctions("this request requires a token with access to all functions")

const functionInQuery: Check = (request) => {
  const name = new URLSearchParams(request.query).get("function")
  return name === null ? allFunctions("specify a function")(request) : require(request.grant, "functions", [name])
}

const rules: { readonly [Id in Endpoint | "openApi"]?: readonly [Grant.Scope, Check] } = {
  "openApi": ["read", always],
  "tokens.identity": ["read", always],
  "cluster.members": ["read", always],
  "cluster.status": ["read", always],
  "release.status": ["read", always],
  "cluster.doctor": ["read", clusterWide],
  "cluster.logs": ["read", functionInQuery],
  "gossip.changes": ["read", clusterWide],
  "gossip.events": ["read", clusterWide],
  "gossip.tags": ["read", clusterWide],
  "functions.list": ["read", inHandler],
  "functions.describe": ["read", functionInPath],
  "functions.describeAsOpenFaas": ["read", functionInPath],
  "functions.rollout": ["read", functionInPath],
  "functions.deploy": ["deploy", inHandler],
  "functions.update": ["deploy", inHandler],
  "functions.remove": ["deploy", inHandler],
  "functions.change": ["deploy", functionInPath],
  "functions.restart": ["deploy", functionInPath],
  "functions.run": ["deploy", functionInPath],
  "functions.rollback": ["deploy", functionInPath],
  "functions.changeRollout": ["deploy", functionInPath],
  "functions.erase": ["deploy", functionInPath],
  "functions.missingFiles": ["deploy", always],
  "functions.sendFile": ["deploy", always],
  "domains.list": ["read", inHandler],
  "domains.add": ["deploy", inHandler],
  "domains.remove": ["deploy", inHandler],
  "jobs.queues": ["read", inHandler],
  "jobs.list": ["read", functionInQuery],
  "jobs.get": ["deploy", inHandler],
  "jobs.retry": ["deploy", inHandler],
  "jobs.cancel": ["deploy", inHandler],
  "certificates.list": ["read", clusterWide],
  "schedules.list": ["read", inHandler],
  "schedules.run": ["deploy", functionInPath],
  "secrets.list": ["read", inHandler],
  "secrets.set": ["deploy", secretInPath],
  "secrets.remove": ["deploy", secretInPath]
}

const ruleById: ReadonlyMap<string, readonly [Grant.Scope, Check]> = new Map(Object.entries(rules))

/** Runs `handle` if the request is allowed to use the endpoint. The token is recorded as the author of any deploy. */
export const guard = <A, E, R>(
  endpoint: string,
  request: RouteRequest,
  handle: (request: RouteRequest) => Effect.Effect<A, E, R>
): Effect.Effect<A, E | AdminError, R> => {
  const { grant } = request
  if (grant === undefined) return handle(request)
  const [scope, check] = ruleById.get(endpoint) ?? ["admin", always]
  if (!Grant.hasScope(grant, scope)) {
    return Effect.fail(forbidden(grant, `has the ${grant.scope} scope, but this request needs ${scope}`))
  }
  return Effect.provideService(Effect.flatMap(check(request), () => handle(request)), Author, {
    id: grant.id,
    name: grant.name
  })
}
