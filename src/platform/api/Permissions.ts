/** Checks an access token against an endpoint's policy, and against the resources that a request names. */
import * as Effect from "effect/Effect"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import { abridge } from "../../os/text/Phrase.ts"
import { Author } from "../catalog/Author.ts"
import * as AdminError from "./AdminError.ts"
import type { Limit, Policy } from "./EndpointPolicy.ts"

export interface Request {
  readonly grant: Grant.Grant | undefined
  readonly params: { readonly name?: string }
  readonly query: URLSearchParams
}

type Check = (request: Request) => Effect.Effect<void, AdminError.AdminError>

export const forbidden = ({ name }: Grant.Grant, problem: string): AdminError.AdminError =>
  AdminError.of("out-of-scope", `the token ${name} ${problem}`)

/** Refuses an action to a token for previews, and names the token that may take it. */
export const beyondPreviews = (grant: Grant.Grant, action: string): AdminError.AdminError =>
  forbidden(
    grant,
    `is limited to previews, so it may not ${action}: ` +
      `use a token created with --project ${grant.project} and without --previews-only`
  )

/** Fails unless the grant covers all of these names. */
export const require = (
  grant: Grant.Grant | undefined,
  resource: Grant.Resource,
  names: ReadonlyArray<string>
): Effect.Effect<void, AdminError.AdminError> => {
  const denied = names.find((name) => !Grant.covers(grant, resource, name))?.slice(0, 300)
  if (grant === undefined || denied === undefined) return Effect.void
  const noun = resource.slice(0, -1)
  const owner = resource === "functions" || resource === "namespaces" ? ProjectNames.previewOf(denied) : undefined
  if (owner !== undefined && owner.name === grant.project && !Grant.coversProject(grant, owner)) {
    return Effect.fail(beyondPreviews(grant, `use the ${noun} ${denied} of the environment ${owner.preview}`))
  }
  return Effect.fail(
    forbidden(grant, `does not grant access to the ${noun} ${denied}: use a token created with --${noun} ${denied}`)
  )
}

export const requireProject = (
  grant: Grant.Grant | undefined,
  owner: ProjectNames.Owner
): Effect.Effect<void, AdminError.AdminError> => {
  if (grant === undefined || Grant.coversProject(grant, owner)) return Effect.void
  const needed = `use a token created with --project ${owner.name}`
  if (grant.project !== owner.name) {
    return Effect.fail(forbidden(grant, `does not grant access to ${ProjectNames.describe(owner)}: ${needed}`))
  }
  return Effect.fail(
    owner.preview === undefined
      ? forbidden(
        grant,
        `is limited to the previews of ${owner.name}: pass --preview NAME, or ${needed} and without --previews-only`
      )
      : beyondPreviews(grant, `use the environment ${owner.preview}`)
  )
}

const allFunctions: Check = ({ grant }) => {
  if (grant?.functions === undefined) return Effect.void
  const names = abridge(grant.functions, 5) || "no functions"
  return Effect.fail(
    forbidden(grant, `is limited to ${names}: this request requires a token with access to all functions`)
  )
}

const checks: Readonly<Record<Limit, Check>> = {
  always: () => Effect.void,
  inHandler: () => Effect.void,
  clusterWide: allFunctions,
  functionInPath: ({ grant, params }) => require(grant, "functions", [params.name ?? ""]),
  namespaceInQuery: ({ grant, query }) => require(grant, "namespaces", [query.get("namespace") ?? ""]),
  secretInPath: ({ grant, params }) => require(grant, "secrets", [params.name ?? ""]),
  // The handler must also call `requireProject`, because production and previews differ.
  projectInPath: ({ grant, params: { name = "" } }) =>
    grant?.project === name ? Effect.void : requireProject(grant, { name }),
  // Without that parameter, the handler must omit the functions that the token does not cover.
  functionInQuery: ({ grant, query }) => require(grant, "functions", query.getAll("function"))
}

/** Runs `respond` if the policy allows the request. The token is recorded as the author of any deploy. */
export const guard = <A, E, R>(
  { access: [scope, limit] = ["admin", "always"] }: Policy,
  request: Request,
  respond: Effect.Effect<A, E, R>
): Effect.Effect<A, E | AdminError.AdminError, R> => {
  const { grant } = request
  if (grant === undefined) return respond
  if (!Grant.hasScope(grant, scope)) {
    return Effect.fail(forbidden(grant, `has the ${grant.scope} scope, but this request needs ${scope}`))
  }
  const author = { id: grant.id, name: grant.name }
  return Effect.provideService(Effect.andThen(checks[limit](request), respond), Author, author)
}
