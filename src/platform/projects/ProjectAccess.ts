/** Decides which new names a project's token may claim. Data outlives its function, so a name is free only if no other
 * function has left any behind. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Grant from "../../contract/protocol/Grant.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as AdminError from "../api/AdminError.ts"
import * as Permissions from "../api/Permissions.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import { JobStore } from "../jobs/store/JobStore.ts"
import { Kv } from "../kv/Kv.ts"
import * as ProjectGrant from "../tokens/ProjectGrant.ts"
import * as VolumePeers from "../volumes/VolumePeers.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import type * as ProjectRecord from "./ProjectRecord.ts"

/** Adds the versions in a project's history, whose functions it may have pruned since. */
export const withHistory = Effect.fnUntraced(
  function*(grant: Grant.Grant | undefined, record: ProjectRecord.ProjectRecord) {
    if (grant?.project === undefined) return grant
    const catalog = yield* Catalog
    const versions = yield* ProjectHistory.versions(record)
    return ProjectGrant.add(
      grant,
      yield* Effect.filter(versions, ({ name }) => Effect.map(catalog.describe(name), Option.isNone))
    )
  }
)

/** Fails if a name that the token does not cover has data. */
const requireUnused = Effect.fnUntraced(function*(grant: Grant.Grant, versions: ReadonlyArray<ProjectGrant.Version>) {
  const names = versions.map(({ name }) => name).filter((name) => !Grant.covers(grant, "functions", name))
  if (names.length > 0) {
    const volumes = (yield* VolumePeers.all).map(([name]) => name)
    const queues = (yield* (yield* JobStore).counts("cluster")).filter((_) => _.waiting + _.running + _.dead > 0)
    const taken = [...volumes, ...queues.map(({ queue }) => queue)]
    yield* Permissions.require(grant, "functions", names.filter((name) => taken.includes(name)))
  }

  const namespaces = versions.flatMap(ProjectGrant.namespacesOf).filter((name) =>
    !Grant.covers(grant, "namespaces", name)
  )
  if (namespaces.length === 0) return
  const stored = yield* Effect.mapError((yield* Kv).namespaces, ({ message }) => AdminError.unavailable(message))
  const filled = stored.filter(({ keys }) => keys > 0).map(({ namespace }) => namespace)
  yield* Permissions.require(grant, "namespaces", namespaces.filter((name) => filled.includes(name)))
})

/** Returns the grant for deploying these functions. */
export const claim = Effect.fnUntraced(function*(
  given: Grant.Grant | undefined,
  record: ProjectRecord.ProjectRecord,
  functions: ReadonlyArray<ProjectSchemas.Declared>
): Effect.fn.Return<Grant.Grant | undefined, AdminError.Failure, Catalog | JobStore | Kv> {
  if (given?.project === undefined) return given
  const { owner } = record
  const existing = yield* (yield* Catalog).list
  const expanded = ProjectGrant.expand(given, existing)
  const grant = (yield* withHistory(expanded, record)) ?? expanded

  const deployed = new Set(existing.map(({ name }) => name))
  yield* Permissions.require(grant, "functions", functions.map(({ name }) => name).filter((name) => deployed.has(name)))
  const versions = functions.map(({ name, options }) => ({ name, options: { ...options, project: owner } }))
  if (owner.preview === undefined) yield* requireUnused(grant, versions)

  const domains = (grant.domains ?? []).map((domain) => ProjectNames.domainOf(owner, domain))
  return { ...ProjectGrant.add(grant, versions), domains }
})
