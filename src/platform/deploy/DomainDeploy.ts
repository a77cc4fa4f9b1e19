/** Assigns domains to a function when it is deployed or restored. */
import * as Effect from "effect/Effect"
import * as Manifest from "../../contract/Manifest.ts"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as AdminError from "../api/AdminError.ts"
import { badRequest } from "../api/AdminError.ts"
import * as Permissions from "../api/Permissions.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as AdminDomain from "../domains/AdminDomain.ts"
import * as DomainPattern from "../domains/DomainPattern.ts"
import * as Domains from "../domains/Domains.ts"
import * as OriginDeploy from "./OriginDeploy.ts"

export const parse = (text: string): Effect.Effect<string, AdminError.AdminError> =>
  Effect.mapError(Effect.fromResult(DomainPattern.parse(text)), badRequest)

export const parseAll = (texts: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<string>, AdminError.AdminError> =>
  Effect.map(Effect.forEach(texts, parse), (domains) => [...new Set(domains)])

/** Builds the error for a domain that another function owns. `context` tells the user what happened to the rest of the
 * request. */
export const conflict =
  (name: string, context = "") => ({ domain, owner }: Domains.DomainTaken): AdminError.AdminError =>
    AdminError.of(
      "domain-taken",
      `${domain} already belongs to the function ${owner}${context}; ` +
        `to move the domain, run \`shoal domains add '${domain}' ${name} --force\` once ${name} is deployed. ` +
        "For a copy without the domain, deploy with --environment, or with --preview in a project",
      { more: { domain, owner } }
    )

/** Checks that the token may assign the requested domains. If a token is limited to certain functions, it needs
 * explicit permission for any domain that those functions do not already own. This includes unclaimed domains, because
 * a new domain can take traffic from another function's wildcard or path, or from the node's own host name. */
export const authorize = Effect.fnUntraced(function*(grant: Grant.Grant | undefined, request: Domains.Request) {
  if (grant === undefined || request.domains.length === 0) return
  yield* (yield* Catalog).refresh
  const all = yield* Domains.list
  const owners = new Map(all.map((each) => [each.domain, each.function]))
  const sharedHosts = new Set(
    all.filter((each) => !Grant.covers(grant, "functions", each.function)).map(({ host }) => host)
  )
  for (const domain of request.domains) {
    const owner = owners.get(domain)
    const isOwn = owner !== undefined && grant.functions?.includes(owner) === true
    if (isOwn || owner === request.function) continue
    // A host covers its paths, unless one could take traffic from a function outside the token's reach.
    const { host } = DomainPattern.split(domain)
    if (Grant.covers(grant, "domains", host) && !sharedHosts.has(host)) continue
    // This check comes first, so that the error does not reveal whether an unlisted domain is in use.
    yield* Permissions.require(grant, "domains", [domain])
    if (owner !== undefined && !Grant.covers(grant, "functions", owner)) {
      return yield* Permissions.forbidden(grant, `does not grant access to the function that owns ${domain}`)
    }
  }
})

interface Request extends OriginDeploy.Request {
  readonly domains?: ReadonlyArray<string>
  readonly grant?: Grant.Grant | undefined
  readonly donors?: ReadonlyArray<string>
  readonly moving?: ReadonlySet<string>
}

/** Returns the domains that an earlier deploy declared, and that this one neither declares nor requests. */
const findDropped = Effect.fnUntraced(function*(request: Request, isRequested: (domain: string) => boolean) {
  const { alias = Manifest.live, declared, keep, moving, name, replace } = request
  if (declared === undefined || alias !== Manifest.live) return []

  const dropped = (yield* Domains.list)
    .filter((each) => each.function === name && each.isDeclared === true)
    .map(({ domain }) => domain)
    .filter((domain) => !isRequested(domain) && moving?.has(domain) !== true)
  if (declared.isMissing !== true || replace === true || dropped.length === 0) return dropped
  return keep === true ? [] : yield* OriginDeploy.refuseUnclear(name, dropped)
})

/** Checks a deploy's domains before anything changes. Run `detach` before the version is published, and `commit` after.
 * A canary detaches nothing, because the live version keeps serving, and stays if the rollout is aborted. */
export const prepare = Effect.fnUntraced(function*(deploy: Request, { isCanary }: { readonly isCanary: boolean }) {
  const { declared, donors, grant, name } = deploy
  const domains = yield* parseAll(deploy.domains ?? [])
  const listed = declared && (yield* parseAll(declared.domains ?? domains))
  const request = { function: name, domains, donors, declared: listed }
  yield* authorize(grant, request)
  yield* Effect.catchTag(Domains.check(request), "DomainTaken", conflict(name, ", so nothing was deployed"))

  const unlisted = yield* findDropped(deploy, (domain) => domains.includes(domain))
  const dropped = isCanary ? [] : unlisted
  const postponed = (isCanary ? unlisted : []).map((domain) =>
    `${domain} stays attached until the next deploy without a canary, or \`shoal domains remove '${domain}'\``
  )
  const all = [...new Set([...domains, ...(yield* Domains.byFunction).get(name) ?? []])]
    .filter((domain) => !dropped.includes(domain))
  return {
    all,
    dropped,
    warnings: [...yield* AdminDomain.warnings(name, domains), ...postponed],
    detach: dropped.length === 0
      ? Effect.void
      : Effect.asVoid(Domains.remove((each) => each.function === name && dropped.includes(each.domain))),
    commit: Domains.add(request).pipe(
      Effect.catchTag("DomainTaken", conflict(name, `, so ${name} was deployed without it`)),
      Effect.as(all.length === 0 ? {} : { domains: all })
    )
  }
})

export type Prepared = Effect.Success<ReturnType<typeof prepare>>

/** Restores a function's domains, and returns a warning for each one that now belongs to another function. */
export const restore = Effect.fnUntraced(function*(
  name: string,
  { declared, saved }: Readonly<Record<"declared" | "saved", ReadonlyArray<string>>>,
  dryRun: boolean
) {
  if (saved.length === 0) return []
  const domains = new Set(yield* parseAll(saved))
  const taken = (yield* Domains.list).filter((each) => each.function !== name && domains.has(each.domain))
  for (const { domain } of taken) domains.delete(domain)
  if (!dryRun) {
    yield* Effect.catchTag(
      Domains.add({ function: name, domains: [...domains], declared }),
      "DomainTaken",
      conflict(name)
    )
  }
  return taken.map((each) => `${each.domain} cannot be restored to ${name} because it now belongs to ${each.function}`)
})
