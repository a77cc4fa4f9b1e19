/** Finds the data and the accepted work that a change to a project would strand: waiting jobs whose function goes, and
 * keys whose place an empty namespace takes. A deploy stops at them, and a rollback warns. */
import * as Effect from "effect/Effect"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import { describeData, type LeftData } from "../api/ProjectSchemas.ts"
import * as KvNames from "../functions/protocol/KvNames.ts"
import * as Description from "./Description.ts"
import * as ProjectData from "./ProjectData.ts"
import * as ProjectPages from "./ProjectPages.ts"
import type { ProjectRecord } from "./ProjectRecord.ts"

/** The project's functions and domains, without the need for a version's code. */
export interface Layout {
  readonly versions: ReadonlyArray<KvNames.Version>
  readonly domains: ReadonlyMap<string, string>
}

export interface Loss {
  /** The function that has the data, and the one that takes its place, if one does. */
  readonly from: string
  readonly to: string | undefined
  readonly domain?: string
  /** Within one function, the binding that would start empty, and the value of `"kv"` that keeps the keys. */
  readonly binding?: string
  readonly namespace?: string
  readonly message: string
}

/** `to` may be taking the place of `from`. If `binding` is given, only that binding of theirs is. */
interface Succession {
  readonly from: KvNames.Version
  readonly to: KvNames.Version
  readonly domain?: string
  readonly binding?: string
}

const layoutOf = (description: Description.Description): Layout => ({
  versions: Description.versionsIn(description),
  domains: description.domains
})

const byName = ({ versions }: Layout): ReadonlyMap<string, KvNames.Version> =>
  new Map(versions.map((version) => [version.name, version]))

const binds = (version: KvNames.Version | undefined, binding: string): boolean =>
  Object.hasOwn(version?.options?.kv ?? {}, binding)

/** Describes the project before each step of its history, newest first. */
const readPast = Effect.fnUntraced(function*(record: ProjectRecord, live: Description.Description) {
  const past: Array<Description.Description> = []
  for (const step of record.revisions.toReversed()) {
    past.push(Description.undo(past.at(-1) ?? live, yield* ProjectPages.read(record, step.pages)))
  }
  return past
})

/** A rename can take two deploys, in either order. So the functions that the latest one has pruned count as well. */
const withLatestPruned = (
  record: ProjectRecord,
  live: Description.Description,
  past: ReadonlyArray<Description.Description>
) => {
  const at = record.revisions.toReversed().findIndex(({ cause }) => cause !== "manual")
  const step = record.revisions.at(-1 - at)
  const earlier = step?.cause === "rollback" || step?.isRemoval ? undefined : past[at]
  const pruned = [...earlier?.functions ?? []].filter(([name]) => !live.functions.has(name))
  const domains = [...earlier?.domains ?? []].filter(([, owner]) => !live.functions.has(owner))
  return Description.make([...pruned, ...live.functions], [...domains, ...live.domains])
}

const findSuccessions = (
  { after, before, live }: Readonly<Record<"after" | "before" | "live", Layout>>,
  past: ReadonlyArray<Description.Description> | undefined
): ReadonlyArray<Succession> => {
  const former = byName(before)
  const current = byName(live)
  const next = byName(after)
  const same = after.versions.flatMap((to) => {
    const from = current.get(to.name)
    return from === undefined ? [] : [{ from, to }]
  })
  const byDomain = [...after.domains].flatMap(([domain, name]) => {
    const from = former.get(before.domains.get(domain) ?? name)
    const to = next.get(name)
    return from === undefined || to === undefined || from.name === name ? [] : [{ from, to, domain }]
  })

  // A binding that has always existed beside the pruned function's does not replace it. An environment has no history.
  const isLater = (from: string, to: string, binding: string): boolean => {
    if (!binds(current.get(to), binding)) return true
    const lacked = ({ functions }: Description.Description) =>
      functions.has(from) && !binds(functions.get(to)?.manifest, binding)
    return current.has(from) && (past === undefined || past.some(lacked))
  }
  const byBinding = before.versions.filter(({ name }) => !next.has(name)).flatMap((from) =>
    [...KvNames.byBinding(from).keys()].flatMap((binding) =>
      after.versions.filter((to) => binds(to, binding) && isLater(from.name, to.name, binding))
        .map((to) => ({ from, to, binding }))
    )
  )
  return [...same, ...byDomain, ...byBinding]
}

/** Lists the namespaces that only the predecessor binds, and those that only the successor does. */
const compare = ({ binding, from, to }: Succession) => {
  const only = (version: KvNames.Version, other: KvNames.Version) =>
    [...KvNames.byBinding(version)].filter(([name, namespace]) =>
      (binding ?? name) === name && !KvNames.namespacesOf(other).includes(namespace)
    )
  return { left: only(from, to), taken: only(to, from) }
}

/** Returns the value of a binding that leads to a namespace which the same function has used. */
const toSetting = (namespace: string): string => KvNames.isShared(namespace) ? namespace : KvNames.toFormer(namespace)

const findReplacedKeys = Effect.fnUntraced(function*(successions: ReadonlyArray<Succession>, after: Layout) {
  const bound = new Set(after.versions.flatMap(KvNames.namespacesOf))
  const candidates = successions.map((succession) => {
    const { left, taken } = compare(succession)
    // A domain's visitors lose the keys even if another function still has them.
    return {
      ...succession,
      taken,
      left: left.filter(([, name]) => succession.domain !== undefined || !bound.has(name))
    }
  }).filter(({ left, taken }) => left.length > 0 && taken.length > 0)
  if (candidates.length === 0) return []

  const counts = yield* ProjectData.countKeys
  return candidates.flatMap(({ domain, from: { name: from }, left, taken, to: { name: to } }): ReadonlyArray<Loss> => {
    const filled = left.filter(([, name]) => counts === undefined || counts.has(name))
    const empty = taken.filter(([, name]) => counts?.has(name) !== true)
    const [binding, fresh] = empty.find(([name]) => filled.some(([old]) => old === name)) ?? empty[0] ?? []
    const [, name] = filled.find(([old]) => old === binding) ?? filled[0] ?? []
    if (binding === undefined || name === undefined) return []

    const keys = describeData({
      function: from,
      kind: "namespace",
      name,
      ...counts && { count: counts.get(name) ?? 0 }
    })
    const move = domain === undefined ? "" : `${domain} would pass from ${from} to ${to}, so `
    const message = `${move}the empty namespace ${fresh} would take the place of ${keys}`
    const isRebound = from === to || KvNames.isShared(name)
    return [{ from, to, message, ...domain && { domain }, ...isRebound && { binding, namespace: toSetting(name) } }]
  })
})

/** A domain that passes from a removed function to a new one also leaves a volume or jobs behind. */
const findRenames = (live: Layout, after: Layout, left: ReadonlyArray<LeftData>): ReadonlyArray<Loss> => {
  const current = byName(live)
  const next = byName(after)
  return [...after.domains].flatMap(([domain, to]) => {
    const from = live.domains.get(domain) ?? to
    const data = current.has(to) || next.has(from) ? [] : left.filter((each) => each.function === from)
    const message = `${domain} would pass from ${from} to ${to}, and leave behind ${abridge(data.map(describeData), 5)}`
    return data.length === 0 ? [] : [{ from, to, domain, message }]
  })
}

/** `removed` lists the functions that the change removes. `after` also lacks those that are only no longer declared. */
export const findLosses = Effect.fnUntraced(function*(
  record: ProjectRecord,
  { after, live, removed }: {
    readonly live: Description.Description
    readonly after: Layout
    readonly removed: ReadonlyArray<string>
  }
) {
  const past = record.owner.preview === undefined ? yield* readPast(record, live) : undefined
  const before = layoutOf(withLatestPruned(record, live, past ?? []))
  const settled = new Set([...removed, ...byName(after).keys()])
  const staying = Description.versionsIn(live).filter(({ name }) => !settled.has(name))
  const whole = { ...after, versions: [...after.versions, ...staying] }
  const keys = yield* findReplacedKeys(findSuccessions({ before, live: layoutOf(live), after: whole }, past), whole)

  const isRenamed = [...after.domains].some(([domain, to]) => live.domains.has(domain) && !live.functions.has(to))
  const renames = isRenamed
    ? findRenames(layoutOf(live), after, yield* ProjectData.leftBehind(live, after.versions))
    : []

  const [added, ...others] = after.versions.filter(({ name }) => !live.functions.has(name))
  const jobs = (yield* ProjectData.findJobs(removed, "waiting")).map((data): Loss => ({
    from: data.function,
    to: others.length === 0 ? added?.name : undefined,
    message: `${describeData(data)} would die, because the function is removed`
  }))

  // One cause is enough for each function, but jobs are always named.
  const causes = Map.groupBy([...renames, ...keys], ({ from }) => from).values().flatMap((all) => all.slice(0, 1))
  return [...causes, ...jobs.filter(({ from }) => !renames.some((each) => each.from === from))]
})

export const ofRollback = (record: ProjectRecord, live: Description.Description, after: Description.Description) =>
  findLosses(record, {
    live,
    after: layoutOf(after),
    removed: [...live.functions.keys()].filter((name) => !after.functions.has(name))
  })

const maxListed = 20

/** Fails if there is a loss. The fields of the first one are also at the top, where a CLI of 0.10.0 expects them. */
export const refuse = (losses: ReadonlyArray<Loss>): Effect.Effect<void, AdminError.AdminError> => {
  const listed = losses.slice(0, maxListed).map(({ message: _, to, ...fields }) => ({ ...fields, ...to && { to } }))
  const message = losses.slice(0, 5).map((each) => each.message).join("; ") +
    (losses.length > 5 ? `; and ${losses.length - 5} more` : "")
  return losses.length === 0
    ? Effect.void
    : Effect.fail(AdminError.of("data-left-behind", message, { more: { ...listed[0], losses: listed } }))
}
