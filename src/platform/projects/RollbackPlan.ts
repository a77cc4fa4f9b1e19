/** Decides what a rollback changes, or why it cannot reach its revision. Nothing is changed. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Domains from "../domains/Domains.ts"
import * as Description from "./Description.ts"
import * as KeptVariables from "./KeptVariables.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import type * as ProjectRecord from "./ProjectRecord.ts"
import * as Projects from "./Projects.ts"
import type * as RollbackTarget from "./RollbackTarget.ts"

type Record = ProjectRecord.ProjectRecord
type Log = ReadonlyArray<ProjectRecord.Undo>
/** Says why each of these functions or domains cannot be restored. */
type Obstacles = ReadonlyMap<string, string>

export interface Options {
  /** The functions and domains to leave as they are. */
  readonly except: ReadonlyArray<string>
  /** Whether to keep the variables of `shoal env` that the undone revisions recorded, like those set since. */
  readonly keepEnv: boolean
}

export interface Plan {
  readonly target: RollbackTarget.Target
  /** The live functions that the rollback may change, with all their domains. */
  readonly before: Description.Description
  readonly after: Description.Description
  /** The revision as the history records it, whatever stays as it is. */
  readonly head: Description.Description
  readonly log: Log
  readonly changes: ReadonlyArray<ProjectSchemas.Change>
  /** The functions outside the target's scope that differ from the revision. */
  readonly spared: ReadonlyArray<string>
}

const isOwn = ({ owner }: Record, { manifest }: Description.Entry): boolean =>
  manifest === undefined || ProjectNames.isSame(manifest.options?.project, owner)

const entryOf = (manifest: Manifest.Manifest): Description.Entry => ({ manifest, version: manifest.version })

/** Looks up a revision's functions in the catalog. */
const resolve = Effect.fnUntraced(function*(record: Record, revision: Description.Description) {
  const catalog = yield* Catalog
  const known = Map.groupBy(yield* ProjectHistory.versions(record), ({ name }): string => name)
  const isKnown = (live: Manifest.Manifest): boolean =>
    (known.get(live.name) ?? []).some((version) => KeptVariables.isSameApart(entryOf(live), entryOf(version)))

  const functions = new Map<string, Description.Entry>()
  const obstacles = new Map<string, string>()
  const foreign = new Set<string>()
  for (const [name, entry] of revision.functions) {
    const found = Option.getOrUndefined(yield* catalog.describe(name))
    const live = CatalogState.liveOf(found)
    const isOutside = found !== undefined && !ProjectNames.isSame(live?.options?.project, record.owner)
    // A function that the project adopted later is outside it again.
    if (isOutside && !isOwn(record, entry)) continue

    const manifest = entry.manifest ?? (found && CatalogState.manifestOf(found, entry.version))
    functions.set(name, { ...entry, manifest })
    if (isOutside && (live === undefined || !isKnown(live))) {
      foreign.add(name)
      obstacles.set(name, `${name} no longer belongs to the project`)
    } else if (manifest === undefined) obstacles.set(name, `its version of ${name} has been erased or removed`)
  }
  return { functions, obstacles, names: [...functions.keys()].filter((name) => !foreign.has(name)) }
})

const refuse = ({ owner }: Record, revision: number, obstacles: Obstacles): AdminError.AdminError =>
  AdminError.of(
    "revision-incomplete",
    `the project ${owner.name} cannot return to revision ${revision}, because ${
      abridge([...obstacles.values()], 5)
    }. ` +
      "Nothing was changed. Deploy that revision's commit, or roll back the rest with " +
      [...obstacles.keys()].slice(0, 20).map((each) => `--except '${each}'`).join(" "),
    { more: { revision, except: [...obstacles.keys()] } }
  )

const changesOf = (before: Description.Description, after: Description.Description) => {
  const rerouted = new Set(
    Description.movedDomains(before, after).flatMap((each) => [before.domains.get(each), after.domains.get(each)])
  )
  return Description.namesIn(before, after).map((name) =>
    Description.toChange(
      name,
      { before: before.functions.get(name)?.manifest, after: after.functions.get(name)?.manifest },
      rerouted.has(name) ? ["domains"] : []
    )
  ).filter(({ status }) => status !== "unchanged")
}

/** Returns the revision, but with the functions and domains that are out of scope or excepted as they are now. */
const restrict = (
  { before, whole }: { readonly before: Description.Description; readonly whole: Description.Description },
  scope: RollbackTarget.Scope | undefined,
  except: ReadonlyArray<string>
) => {
  const stays = (name: string): boolean => except.includes(name) || scope?.functions.has(name) === false
  // The deploy added the domain, but it has been given to another function by hand since.
  const isReassigned = (domain: string): boolean =>
    scope?.result !== undefined && !whole.domains.has(domain) &&
    before.domains.get(domain) !== scope.result.domains.get(domain)
  const staysRouted = (domain: string): boolean =>
    scope?.domains.has(domain) === false || isReassigned(domain) ||
    except.some((each) => [domain, before.domains.get(domain), whole.domains.get(domain)].includes(each))

  const functions = Description.namesIn(before, whole)
    .map((name) => [name, (stays(name) ? before : whole).functions.get(name)] as const)
  const domains = Description.movedDomains(before, whole).filter(staysRouted)
    .map((domain) => [domain, before.domains.get(domain) ?? null] as const)
  return { restricted: Description.make(functions, [...whole.domains, ...domains]), stays }
}

/** Gives each restored version the variables of `shoal env` that it keeps. `latest` has the current values, and if
 * `since` is given, only the `known` changes and those that differ from it are kept. */
const keepVariables = Effect.fnUntraced(function*(
  restored: Description.Description,
  { known, latest, since }: {
    readonly known: ReadonlyArray<string>
    readonly latest: ReadonlyMap<string, Manifest.Manifest>
    readonly since: Description.Description | undefined
  }
) {
  const functions = new Map(restored.functions)
  const obstacles = new Map<string, string>()
  for (const [name, entry] of restored.functions) {
    const live = latest.get(name)
    if (live === undefined || entry.manifest === undefined) continue

    const merged = yield* KeptVariables.carry(entry.manifest, {
      known,
      live,
      since: since?.functions.get(name)?.manifest
    })
    if (Schema.is(Manifest.Manifest)(merged)) functions.set(name, { ...entry, ...entryOf(merged) })
    else obstacles.set(name, `its version of ${name} has no room for the variables of \`shoal env\``)
  }
  return { after: Description.make(functions, restored.domains), obstacles }
})

/** Maps each function to its live version, or else to the last one that it had. */
const latestVersions = (before: Description.Description, log: Log): ReadonlyMap<string, Manifest.Manifest> =>
  new Map(
    [
      ...log.flatMap((entry) => typeof entry.before === "string" ? [] : [entry.before]),
      ...Description.versionsIn(before)
    ]
      .map((manifest) => [manifest.name, manifest])
  )

const findTakenDomains = Effect.fnUntraced(function*(before: Description.Description, after: Description.Description) {
  const taken = (yield* Domains.list).filter(({ domain, function: owner }) =>
    (after.domains.get(domain) ?? owner) !== owner && !before.functions.has(owner)
  )
  return taken.map(({ domain }) => [domain, `a function outside the project has ${domain}`] as const)
})

export const make = Effect.fnUntraced(
  function*(record: Record, target: RollbackTarget.Target, { except, keepEnv }: Options) {
    const log = yield* ProjectHistory.logTo(record, target.revision)
    const recorded = yield* ProjectHistory.head(record)
    const revision = Description.undo(recorded, log)
    const resolved = yield* resolve(record, revision)
    const before = yield* Projects.observe(record.owner, resolved.names)

    // A domain that the history does not mention was added by hand, and stays with its function.
    const mentioned = new Set(log.flatMap(({ domains }) => domains.map(({ domain }) => domain)))
    const unmanaged = [...before.domains].filter(([domain]) => !mentioned.has(domain))
    const whole = Description.make(resolved.functions, [...unmanaged, ...revision.domains])

    const unknown = except.find((each) => ![before, whole].some((_) => _.functions.has(each) || _.domains.has(each)))
    if (unknown !== undefined) {
      return yield* AdminError.badRequest(
        `--except: ${AdminError.truncate(unknown)} is no function or domain of the project`
      )
    }

    const { restricted, stays } = restrict({ before, whole }, target.scope, except)
    // Without a description, the revision's variables are unknown.
    const since = keepEnv || record.head === undefined ? undefined : recorded
    const { after, obstacles: overfull } = yield* keepVariables(restricted, {
      known: record.changedEnv ?? [],
      latest: latestVersions(before, log),
      since
    })
    const missing = [...resolved.obstacles].filter(([name]) => !stays(name))
    const obstacles = new Map([...missing, ...overfull, ...yield* findTakenDomains(before, after)])
    if (obstacles.size > 0) return yield* refuse(record, target.revision, obstacles)

    // Only the log remembers the variables of a function that the rollback removes.
    const surviving = Description.make([...recorded.functions].filter(([name]) => after.functions.has(name)), [])
    const differs = (name: string): boolean =>
      !KeptVariables.isSameApart(before.functions.get(name), whole.functions.get(name))
    const plan: Plan = {
      target,
      before,
      after,
      head: Description.make([...resolved.functions].filter(([, entry]) => isOwn(record, entry)), revision.domains),
      log: Description.logOf(KeptVariables.disregard(before, surviving), whole),
      changes: changesOf(before, after),
      spared: Description.namesIn(before, whole).filter((name) =>
        stays(name) && !except.includes(name) && differs(name)
      )
    }
    return plan
  }
)
