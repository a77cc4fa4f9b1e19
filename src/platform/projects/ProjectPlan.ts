/** Validates a project's functions and compares them with the local catalog. Nothing is changed.
 *
 * A function is unchanged if a deploy would produce its live version, so a plan also finds changes made by hand. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Struct from "effect/Struct"
import type * as Manifest from "../../contract/Manifest.ts"
import type * as Grant from "../../contract/protocol/Grant.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Changes from "../catalog/Changes.ts"
import * as DeployEnvironment from "../deploy/DeployEnvironment.ts"
import type * as DeploySteps from "../deploy/DeploySteps.ts"
import * as DomainDeploy from "../deploy/DomainDeploy.ts"
import * as WorkflowGuard from "../workflows/WorkflowGuard.ts"
import * as Description from "./Description.ts"
import * as ProjectAccess from "./ProjectAccess.ts"
import * as ProjectData from "./ProjectData.ts"
import * as ProjectGuard from "./ProjectGuard.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import type * as ProjectRecord from "./ProjectRecord.ts"
import * as Projects from "./Projects.ts"

export interface Request extends ProjectSchemas.Deploy {
  readonly grant: Grant.Grant | undefined
  readonly deployer: DeploySteps.DeploySteps
  readonly commit?: string | undefined
}

/** A function to deploy. */
export interface Update {
  readonly manifest: Manifest.Manifest
  readonly validated: DeploySteps.Validated
}

export interface Plan {
  readonly changes: ReadonlyArray<ProjectSchemas.Change>
  readonly updates: ReadonlyArray<Update>
  /** The functions that only need their domains recorded as declared. */
  readonly unchanged: ReadonlyArray<Update>
  readonly removals: ReadonlyArray<string>
  readonly log: ReadonlyArray<ProjectRecord.Undo>
  /** The project after the deploy, without the domains that were added by hand. */
  readonly head: Description.Description
  readonly leftBehind: ReadonlyArray<ProjectSchemas.LeftData>
  readonly warnings: ReadonlyArray<string>
}

const findDuplicate = (names: ReadonlyArray<string>): string | undefined =>
  names.toSorted().find((name, at, sorted) => sorted[at + 1] === name)

/** Fails unless the project may deploy a function of this name. */
const checkName = Effect.fnUntraced(function*(owner: ProjectNames.Owner, name: string, takeOver: boolean) {
  const named = ProjectNames.previewOf(name)
  if (owner.preview === undefined ? named !== undefined : !ProjectNames.isSame(named, owner)) {
    return yield* AdminError.badRequest(
      `rename ${name}: the functions of a project's copies, and no others, are named FUNCTION--COPY--PROJECT`
    )
  }

  const record = Option.getOrUndefined(yield* (yield* Catalog).describe(name))
  if (record === undefined) return
  const live = CatalogState.liveOf(record)
  if (live === undefined) {
    return yield* AdminError.badRequest(
      `${name} has aliases but no live version to roll back to: deploy it alone, or remove it`
    )
  }

  const other = live.options?.project
  const isFree = other === undefined && (owner.preview === undefined || live.options?.environment === owner.preview)
  if (takeOver || isFree || ProjectNames.isSame(other, owner)) return
  const whose = other === undefined ? "exists outside this copy" : `belongs to ${ProjectNames.describe(other)}`
  return yield* AdminError.of("function-taken", `${name} ${whose}: rename yours, or deploy with --take-over`)
})

/** Says which function an error is about. */
export const blame = (name: string) => (failure: AdminError.Failure): AdminError.AdminError => {
  const { component, detail, more, reason, retryable, status } = AdminError.from(failure)
  return new AdminError.AdminError({
    component,
    reason,
    retryable,
    status,
    detail: detail.startsWith(`${name} cannot `) || reason === "data-left-behind" ? detail : `${name}: ${detail}`,
    more: { ...more, name }
  })
}

/** Validates one function, and compares it with its live version. */
const planOne = Effect.fnUntraced(function*(
  { bundle, size, ...settings }: ProjectSchemas.Declared & DeploySteps.Settings,
  deployer: DeploySteps.DeploySteps,
  live: Description.Description
) {
  const { domains = [], name } = settings
  const catalog = yield* Catalog
  // `checkName` has decided about a function that is in a project.
  const isNameDerived = settings.isNameDerived === true && !live.functions.get(name)?.manifest?.options?.project
  const validated = yield* deployer.validate({ declared: {}, ...settings, isNameDerived })
  const manifest = yield* catalog.identify(validated.deployment, { bundle, size })

  const others = [
    ...validated.domains.dropped.length > 0 || domains.some((domain) => live.domains.get(domain) !== name)
      ? ["domains"]
      : [],
    ...Option.toArray(yield* catalog.describe(name)).flatMap((found) => Changes.findRival(found) ?? [])
  ]
  const change = Description.toChange(name, { before: live.functions.get(name)?.manifest, after: manifest }, others)
  return { manifest, validated, change: { ...change, ...domains.length > 0 && { domains } } }
})

const about = (names: ReadonlyArray<string>, text: string): ReadonlyArray<string> =>
  names.length === 0 ? [] : [`${text}: ${abridge(names, 10)}`]

/** Names the domains that move, and the variables of `shoal env` that follow neither a domain nor a new name. */
const warnOfMoves = (before: Description.Description, after: Description.Description): ReadonlyArray<string> => {
  const moves = Description.movedDomains(before, after).flatMap((domain) => {
    const from = before.domains.get(domain)
    const to = after.domains.get(domain)
    return from === undefined || to === undefined ? [] : [{ domain, from, to }]
  })
  const variables = Description.versionsIn(before).flatMap(({ name, options: { keptEnv = [] } = {} }) => {
    const successors = moves.filter(({ from }) => from === name).map(({ to }) => after.functions.get(to)?.manifest)
    const isLeft = (variable: string): boolean =>
      successors.length === 0
        ? !after.functions.has(name)
        : successors.some((next) => !DeployEnvironment.namesOf(next ?? {}).includes(variable))
    return keptEnv.filter(isLeft).map((variable) => `${variable} of ${name}`)
  })
  return [
    ...about(moves.map(({ domain, from, to }) => `${domain} (from ${from} to ${to})`), "domains move"),
    ...about(variables, "variables of `shoal env` stay behind")
  ]
}

const warnOfPromotion = ({ preview }: ProjectRecord.ProjectRecord["owner"]): string =>
  `${preview} was a plain preview, and keeps the data and the variables of \`shoal env\` that any token for ` +
  `previews gave it. To start clean, run \`shoal remove --preview ${preview}\` and deploy again`

/** Only the request says whether a copy is an environment, because not every token may deploy one. */
const inCopy = (declared: ProjectSchemas.Declared, { isEnvironment, preview }: Request): ProjectSchemas.Declared => {
  if (preview === undefined) return declared
  const { environment: _, ...options } = declared.options ?? {}
  return { ...declared, options: isEnvironment === true ? { ...options, environment: preview } : options }
}

/** Puts the domains in canonical form, and fails if two functions have the same name or domain. */
const parseFunctions = Effect.fnUntraced(function*(request: Request) {
  const functions = yield* Effect.forEach(
    request.functions,
    (each) =>
      Effect.map(DomainDeploy.parseAll(each.domains ?? []), (domains) => ({ ...inCopy(each, request), domains }))
  )
  const names = functions.map(({ name }) => name)
  const duplicate = findDuplicate(names) ?? findDuplicate(functions.flatMap(({ domains }) => domains))
  if (duplicate !== undefined) {
    return yield* AdminError.badRequest(`two functions claim ${duplicate}: give it to only one`)
  }
  return functions
})

const warnOfKept = (planned: ReadonlyArray<Update>): ReadonlyArray<string> =>
  about(
    planned.flatMap(({ manifest, validated }) => validated.kept.map((each) => `${each} of ${manifest.name}`)),
    "earlier flags and updates still set"
  )

export const make = Effect.fnUntraced(function*(record: ProjectRecord.ProjectRecord, request: Request) {
  const { owner } = record
  const { takeOver = false } = request
  if (record.isEnvironment && request.isEnvironment !== true) {
    return yield* AdminError.badRequest(
      `${owner.preview} is an environment of ${owner.name}: give the preview another name`
    )
  }

  const functions = yield* parseFunctions(request)
  const names: ReadonlyArray<string> = functions.map(({ name }) => name)
  const grant = yield* ProjectAccess.claim(request.grant, record, functions)
  for (const name of names) yield* checkName(owner, name, takeOver)
  const before = yield* Projects.observe(owner, names)
  const gone = [...before.functions].filter(([name]) => !names.includes(name))
  const isLasting = owner.preview === undefined || request.isEnvironment === true
  const prunes = request.prune === true || !isLasting
  const removals = prunes ? gone.map(([name]) => name) : []
  const declared = new Map(functions.flatMap(({ domains, name }) => domains.map((domain) => [domain, name])))
  const wanted = { versions: functions, domains: declared }
  const startEmpty = !isLasting || request.startEmpty === true
  if (!startEmpty) yield* WorkflowGuard.checkRemovals(removals)
  const losses = startEmpty
    ? []
    : yield* ProjectGuard.findLosses(record, { live: before, after: wanted, removed: removals })
  const guesses = yield* ProjectGuard.refuse(losses)

  const isPromoted = request.isEnvironment === true && !record.isEnvironment && !record.isRemoved
  // Any token for previews could have set the flags of a plain preview.
  const choices = isPromoted ? { replace: true } : Struct.pick(request, ["keep", "replace"])
  const donors = [...names, ...removals]
  const shared = { ...choices, startEmpty, takeOver, grant, owner, donors, moving: new Set(declared.keys()) }
  const planned = yield* Effect.forEach(
    functions,
    (each) => Effect.mapError(planOne({ ...each, ...shared }, request.deployer, before), blame(each.name))
  )
  const updates = planned.filter(({ change }) => change.status !== "unchanged")
  const unchanged = planned.filter(({ change }) => change.status === "unchanged")
  const dropped = planned.flatMap(({ validated }) => validated.domains.dropped)
  const after = Description.make(
    [
      ...Description.withVersions(before, updates.map(({ manifest }) => manifest)).functions,
      ...removals.map((name) => [name, undefined] as const)
    ],
    [...before.domains, ...dropped.map((domain) => [domain, null] as const), ...declared]
  )
  const recorded = yield* ProjectHistory.head(record)
  const head = Description.filterDomains(after, (domain) => declared.has(domain) || recorded.domains.has(domain))

  const changes: ReadonlyArray<ProjectSchemas.Change> = [
    ...planned.map(({ change }) => change),
    ...gone.map(([name, { version }]) =>
      ({ name, status: prunes ? "removed" : "gone", version: prunes ? null : version, former: version }) as const
    )
  ]
  const adopted = changes.filter(({ differences }) => differences?.includes("project") === true).map(({ name }) => name)
  const undeclared = [...head.domains].filter(([domain, name]) => !declared.has(domain) && names.includes(name))
  const unserved = [...before.domains.keys()].filter((each) => !after.domains.has(each))
  const warnings = [
    ...isPromoted ? [warnOfPromotion(owner)] : [],
    ...warnOfMoves(before, after),
    ...guesses,
    ...prunes ? [] : yield* ProjectGuard.warnOfUnpruned(before, wanted),
    ...about(adopted, `existing functions become part of ${ProjectNames.describe(owner)}`),
    ...about(undeclared.map(([domain]) => domain), "no longer declared, but served until `shoal domains remove`"),
    ...about(unserved, "no longer served after this deploy"),
    ...warnOfKept(planned)
  ]
  const leftBehind = yield* ProjectData.leftBehind(before, Description.versionsIn(after))
  const log = Description.logOf(before, after)
  const plan: Plan = { changes, updates, unchanged, removals, log, head, leftBehind, warnings }
  return plan
})
