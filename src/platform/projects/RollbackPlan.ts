/** Decides what a rollback changes, or why it cannot reach its revision. Nothing is changed. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import { Catalog } from "../catalog/Catalog.ts"
import * as CatalogState from "../catalog/CatalogState.ts"
import * as Changes from "../catalog/Changes.ts"
import * as Domains from "../domains/Domains.ts"
import * as ProjectNames from "../functions/protocol/ProjectNames.ts"
import * as Description from "./Description.ts"
import * as ProjectHistory from "./ProjectHistory.ts"
import * as ProjectRecord from "./ProjectRecord.ts"
import * as Projects from "./Projects.ts"

type Record = ProjectRecord.ProjectRecord

export interface Plan {
  readonly target: number
  /** The live functions that the rollback may change, with all their domains. */
  readonly before: Description.Description
  readonly after: Description.Description
  /** The revision as the history records it, whatever the exceptions. */
  readonly head: Description.Description
  readonly log: ReadonlyArray<ProjectRecord.Undo>
  readonly changes: ReadonlyArray<ProjectSchemas.Change>
}

/** By default, a rollback undoes an interrupted deploy, finishes an interrupted rollback, or goes back one revision. */
export const targetOf = (record: Record, wanted: number | undefined): Effect.Effect<number, AdminError.AdminError> => {
  const reject = (problem: string) =>
    Effect.fail(AdminError.of("no-version", `the project ${record.owner.name} ${problem}`))
  if (record.isRemoved) return reject("has no history; `shoal projects` lists the projects")

  const known = ProjectRecord.reachable(record)
  if (wanted !== undefined) {
    return known.includes(wanted)
      ? Effect.succeed(wanted)
      : reject(`has no revision ${wanted}: choose one of ${known.join(", ")}`)
  }

  const open = ProjectRecord.unfinished(record)
  if (open !== undefined) return Effect.succeed(open.cause === "rollback" ? open.number : ProjectRecord.current(record))

  const latest = ProjectRecord.lineage(record).at(-1)
  if (latest === undefined) return reject("has no earlier revision: deploy an earlier commit instead")
  const target = ProjectRecord.parentOf(record, latest)
  return target === 0
    ? reject("is at its first revision: to undo that too, and remove the functions that it added, pass --to 0")
    : Effect.succeed(target)
}

const isOwn = ({ owner }: Record, { manifest }: Description.Entry): boolean =>
  manifest === undefined || ProjectNames.isSame(manifest.options?.project, owner)

/** Looks up a revision's functions in the catalog. `obstacles` says why a name cannot get its version. */
const resolve = Effect.fnUntraced(function*(record: Record, revision: Description.Description) {
  const catalog = yield* Catalog
  const known = new Set((yield* ProjectHistory.versions(record)).map(({ version }) => version))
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
    if (isOutside && (live === undefined || !known.has(live.version))) {
      foreign.add(name)
      obstacles.set(name, `${name} no longer belongs to the project`)
    } else if (manifest === undefined) obstacles.set(name, `its version of ${name} has been erased or removed`)
  }
  return { functions, obstacles, names: [...functions.keys()].filter((name) => !foreign.has(name)) }
})

const refuse = ({ owner }: Record, target: number, obstacles: ReadonlyMap<string, string>): AdminError.AdminError =>
  AdminError.of(
    "revision-incomplete",
    `the project ${owner.name} cannot return to revision ${target}, because ${abridge([...obstacles.values()], 5)}. ` +
      "Nothing was changed. Deploy that revision's commit, or roll back the rest with " +
      [...obstacles.keys()].slice(0, 20).map((each) => `--except '${each}'`).join(" "),
    { more: { revision: target, except: [...obstacles.keys()] } }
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

/** `except` lists the functions and domains to leave as they are. */
export const make = Effect.fnUntraced(function*(record: Record, target: number, except: ReadonlyArray<string> = []) {
  const log = yield* ProjectHistory.logTo(record, target)
  const revision = Description.undo(yield* ProjectHistory.head(record), log)
  const { functions, names, obstacles } = yield* resolve(record, revision)
  const before = yield* Projects.observe(record.owner, names)

  // A domain that the history does not mention was added by hand, and stays with its function.
  const mentioned = new Set(log.flatMap(({ domains }) => domains.map(({ domain }) => domain)))
  const unmanaged = [...before.domains].filter(([domain]) => !mentioned.has(domain))
  const whole = Description.make(functions, [...unmanaged, ...revision.domains])

  const unknown = except.find((each) => ![before, whole].some((_) => _.functions.has(each) || _.domains.has(each)))
  if (unknown !== undefined) {
    return yield* AdminError.badRequest(
      `--except: ${AdminError.truncate(unknown)} is no function or domain of the project`
    )
  }
  const staying = Description.movedDomains(before, whole).filter((domain) =>
    except.some((each) => [domain, before.domains.get(domain), whole.domains.get(domain)].includes(each))
  )
  const after = Description.make(
    [...whole.functions, ...except.map((name) => [name, before.functions.get(name)] as const)],
    [...whole.domains, ...staying.map((domain) => [domain, before.domains.get(domain) ?? null] as const)]
  )

  for (const name of except) obstacles.delete(name)
  for (const { domain, function: owner } of yield* Domains.list) {
    if ((after.domains.get(domain) ?? owner) !== owner && !before.functions.has(owner)) {
      obstacles.set(domain, `a function outside the project has ${domain}`)
    }
  }
  if (obstacles.size > 0) return yield* refuse(record, target, obstacles)

  const head = Description.make([...functions].filter(([, entry]) => isOwn(record, entry)), revision.domains)
  const changes = changesOf(before, after)
  const plan: Plan = { target, before, after, head, log: Description.logOf(before, whole), changes }
  return plan
})

const warnOfVariables = ({ after, before }: Plan): ReadonlyArray<string> =>
  [...after.functions].flatMap(([name, { manifest: next }]) => {
    const live = before.functions.get(name)?.manifest
    const kept = new Set([live, next].flatMap((each) => each?.options?.keptEnv ?? []))
    const changed = [...kept].filter((variable) => live !== undefined && live.env[variable] !== next?.env[variable])
    return changed.length === 0
      ? []
      : [`${name}: the rollback undoes \`shoal env\` for ${abridge(changed, 10)}. Repeat that if it still applies`]
  })

/** Warns about the effects that the list of changes does not show. */
export const warningsOf = Effect.fnUntraced(function*(record: Record, plan: Plan) {
  const { after, before, changes, target } = plan
  const changed = new Set(changes.map(({ name }) => name))
  const switched = new Set(changes.filter(({ former, version }) => former !== version).map(({ name }) => name))
  const drifted = ProjectRecord.unfinished(record) === undefined ? (yield* ProjectHistory.drift(record)).log : []
  const canaries = (yield* (yield* Catalog).list).filter((found) =>
    after.functions.has(found.name) && !switched.has(found.name) && Changes.findRival(found) === "canary"
  )
  const moved = Description.movedDomains(before, after).filter((each) =>
    before.domains.has(each) && after.domains.has(each)
  )
    .map((each) => `${each} (${after.domains.get(each)})`)
  const hasGaps = record.head === undefined || ProjectRecord.stepsAfter(record, target).some(({ cause }) => !cause)

  const about = (names: ReadonlyArray<string>, text: string) =>
    names.length === 0 ? [] : [`${abridge(names, 10)}: ${text}`]
  return [
    ...warnOfVariables(plan),
    ...about(moved, "served by another function after the rollback"),
    ...about(
      drifted.map(({ name }) => name).filter((name) => changed.has(name)),
      "the rollback also undoes a change outside the project's deploys"
    ),
    ...about(canaries.map(({ name }) => name), "a canary was deployed, and keeps running. Check `shoal rollout NAME`"),
    ...about(
      [...before.domains.keys()].filter((each) => !after.domains.has(each)),
      "no longer served after the rollback"
    ),
    ...hasGaps ? [`Shoal 0.9.0 recorded revision ${target}, so later changes to single functions may stay live`] : []
  ]
})
