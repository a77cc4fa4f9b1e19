/** Validates a project's functions and compares them with the local catalog. Nothing is changed.
 *
 * A function is unchanged if a deploy would produce its live version, so a plan also finds changes made by hand. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { abridge } from "../../os/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Changes from "../catalog/Changes.ts"
import type * as DeploySteps from "../deploy/DeploySteps.ts"
import * as DomainDeploy from "../deploy/DomainDeploy.ts"
import * as Domains from "../domains/Domains.ts"
import type * as Manifest from "../functions/Manifest.ts"
import * as Options from "../functions/options/Options.ts"
import type * as Grant from "../functions/protocol/Grant.ts"
import * as ProjectNames from "../functions/protocol/ProjectNames.ts"
import * as Maintenance from "../placement/Maintenance.ts"
import * as ProjectAccess from "./ProjectAccess.ts"
import type * as ProjectRecord from "./ProjectRecord.ts"
import * as Projects from "./Projects.ts"

export interface Request extends ProjectSchemas.Deploy {
  readonly grant: Grant.Grant | undefined
  readonly deployer: DeploySteps.DeploySteps
}

/** A function to deploy. */
export interface Update {
  readonly manifest: Manifest.Manifest
  readonly validated: DeploySteps.Validated
}

export interface Plan {
  readonly changes: ReadonlyArray<ProjectSchemas.Change>
  readonly updates: ReadonlyArray<Update>
  readonly removals: ReadonlyArray<string>
  readonly undo: ReadonlyArray<ProjectRecord.Undo>
  readonly warnings: ReadonlyArray<string>
}

const findDuplicate = (names: ReadonlyArray<string>): string | undefined =>
  names.toSorted().find((name, at, sorted) => sorted[at + 1] === name)

/** Fails unless the project may deploy a function of this name. */
const checkName = Effect.fnUntraced(function*(owner: ProjectNames.Owner, name: string, takeOver: boolean) {
  const named = ProjectNames.previewOf(name)
  if (owner.preview === undefined ? named !== undefined : !ProjectNames.isSame(named, owner)) {
    return yield* AdminError.badRequest(
      `rename ${name}: the functions of a preview, and no others, are named FUNCTION--PREVIEW--PROJECT`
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
  const isFree = other === undefined && owner.preview === undefined
  if (takeOver || isFree || ProjectNames.isSame(other, owner)) return
  const whose = other === undefined ? "exists outside this preview" : `belongs to ${ProjectNames.describe(other)}`
  return yield* AdminError.of("function-taken", `${name} ${whose}: rename yours, or deploy with --take-over`)
})

/** Names the parts in which two versions differ, without their values. */
const compare = (before: Manifest.Manifest, after: Manifest.Manifest): ReadonlyArray<string> => {
  const partsOf = ({ bundle, env, limits, options }: Manifest.Manifest): ReadonlyMap<string, string> =>
    new Map(
      Object.entries({ code: bundle, env, limits, ...options }).map((
        [key, value]
      ) => [key, JSON.stringify(Options.canonical(value))])
    )
  const old = partsOf(before)
  const next = partsOf(after)
  return [...new Set([...old.keys(), ...next.keys()])].filter((key) => old.get(key) !== next.get(key))
}

/** Describes the step from one live version to another. */
export const toChange = (
  name: string,
  { after, before }: Readonly<Record<"after" | "before", Manifest.Manifest | undefined>>,
  others: ReadonlyArray<string> = []
): ProjectSchemas.Change => {
  const versions = { version: after?.version ?? null, former: before?.version ?? null }
  if (after === undefined) return { name, status: "removed", ...versions }
  if (before === undefined) return { name, status: "new", ...versions }

  const differences = [...before.version === after.version ? [] : compare(before, after), ...others]
  return differences.length === 0
    ? { name, status: "unchanged", ...versions }
    : { name, status: "changed", ...versions, differences }
}

/** Says which function an error is about. */
export const blame = (name: string) => (failure: AdminError.Failure): AdminError.AdminError => {
  const { component, detail, more, reason, retryable, status } = AdminError.from(failure)
  return new AdminError.AdminError({
    component,
    reason,
    retryable,
    status,
    detail: `${name}: ${detail}`,
    more: { ...more, name }
  })
}

const toUndo = Effect.fnUntraced(function*(name: Manifest.FunctionName, domains: ProjectRecord.Undo["domains"]) {
  const stopped = Option.getOrUndefined(yield* (yield* Catalog).value(Maintenance.kind, name))?.message ?? null
  const before = (yield* Projects.findLive(name)) ?? "absent"
  const undo: ProjectRecord.Undo = { name, before, domains, ...stopped !== null && { stopped } }
  return undo
})

export const make = Effect.fnUntraced(function*(record: ProjectRecord.ProjectRecord, request: Request) {
  const { owner } = record
  const catalog = yield* Catalog
  const functions = yield* Effect.forEach(
    request.functions,
    (each) => Effect.map(DomainDeploy.parseAll(each.domains ?? []), (domains) => ({ ...each, domains }))
  )
  const names = functions.map(({ name }) => name)
  const duplicate = findDuplicate(names) ?? findDuplicate(functions.flatMap(({ domains }) => domains))
  if (duplicate !== undefined) {
    return yield* AdminError.badRequest(`two functions claim ${duplicate}: give it to only one`)
  }

  const grant = yield* ProjectAccess.claim(request.grant, record, functions)
  const gone = (yield* Projects.membersOf(owner)).filter(({ name }) => !names.includes(name))
  const removals = request.prune === true || owner.preview !== undefined ? gone.map(({ name }) => name) : []
  const donors = [...names, ...removals]
  const owners = new Map((yield* Domains.list).map((each) => [each.domain, each.function]))
  const withOwner = (domain: string) => ({ domain, owner: owners.get(domain) ?? null })

  const changes: Array<ProjectSchemas.Change> = []
  const updates: Array<Update> = []
  const undo: Array<ProjectRecord.Undo> = []
  const adopted: Array<string> = []
  for (const { bundle, size, ...settings } of functions) {
    const { domains, name } = settings
    yield* checkName(owner, name, request.takeOver === true)
    const validated = yield* Effect.mapError(
      request.deployer.validate({ ...settings, grant, owner, donors }),
      blame(name)
    )
    const manifest = yield* Effect.mapError(catalog.identify(validated.deployment, { bundle, size }), blame(name))

    const before = yield* Projects.findLive(name)
    const added = domains.filter((domain) => owners.get(domain) !== name)
    const rivals = Option.toArray(yield* catalog.describe(name)).flatMap((found) => Changes.findRival(found) ?? [])
    const change = toChange(name, { before, after: manifest }, [...added.length > 0 ? ["domains"] : [], ...rivals])
    changes.push({ ...change, ...domains.length > 0 && { domains } })
    if (change.status === "unchanged") continue

    if (change.differences?.includes("project") === true) adopted.push(name)
    updates.push({ manifest, validated })
    if (change.version !== change.former || added.length > 0) undo.push(yield* toUndo(name, added.map(withOwner)))
  }

  for (const { name, version } of gone) {
    const isRemoved = removals.length > 0
    changes.push({ name, status: isRemoved ? "removed" : "gone", version: isRemoved ? null : version, former: version })
    if (isRemoved) {
      undo.push(yield* toUndo(name, [...owners.keys()].map(withOwner).filter((each) => each.owner === name)))
    }
  }

  const warnings = adopted.length === 0
    ? []
    : [`existing functions become part of ${ProjectNames.describe(owner)}: ${abridge(adopted, 10)}`]
  const plan: Plan = { changes, updates, removals, undo, warnings }
  return plan
})
