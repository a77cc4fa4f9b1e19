/** Finds the data and the accepted work that a change to a project would strand: waiting jobs whose function goes, and
 * keys whose place an empty namespace takes. A deploy stops at them, unless it may be no rename at all. A rollback only
 * warns. `WorkflowGuard` protects workflow executions. */
import * as Effect from "effect/Effect"
import type * as KvNames from "../../contract/protocol/KvNames.ts"
import { abridge } from "../../os/text/Phrase.ts"
import * as AdminError from "../api/AdminError.ts"
import { describeData, type LeftData } from "../api/ProjectSchemas.ts"
import { findReplacedKeys, has, type Loss, type Succession, type Use, usesOf } from "../deploy/RenameGuard.ts"
import * as Description from "./Description.ts"
import * as ProjectData from "./ProjectData.ts"
import * as ProjectPages from "./ProjectPages.ts"
import type { ProjectRecord } from "./ProjectRecord.ts"

/** The project's functions and domains, without the need for a version's code. */
export interface Layout {
  readonly versions: ReadonlyArray<KvNames.Version>
  readonly domains: ReadonlyMap<string, string>
}

const layoutOf = (description: Description.Description): Layout => ({
  versions: Description.versionsIn(description),
  domains: description.domains
})

const byName = ({ versions }: Layout): ReadonlyMap<string, KvNames.Version> =>
  new Map(versions.map((version) => [version.name, version]))

const isIn = ({ functions }: Description.Description, use: Use): boolean =>
  has(functions.get(use.function)?.manifest, use)

/** The project now and before each step of its history, newest first. */
interface States {
  readonly live: Description.Description
  readonly past: ReadonlyArray<Description.Description>
  /** The state before the latest deploy. A rename can take two deploys, and may remove the old name first. */
  readonly previous: Description.Description
}

const readStates = Effect.fnUntraced(function*(record: ProjectRecord, live: Description.Description) {
  const steps = record.revisions.toReversed()
  const past: Array<Description.Description> = []
  for (const { pages } of steps) {
    past.push(Description.undo(past.at(-1) ?? live, yield* ProjectPages.read(record, pages)))
  }

  const at = steps.findIndex(({ cause }) => cause !== "manual")
  const isDeploy = steps[at]?.cause !== "rollback" && steps[at]?.isRemoval !== true
  return { live, past, previous: (isDeploy ? past[at] : undefined) ?? live } satisfies States
})

/** Whether the heir is new, or was added while the old use existed. */
const isLater = ({ live, past }: States, heir: Use, old: Use): boolean =>
  !isIn(live, heir) || (isIn(live, old) && past.some((state) => isIn(state, old) && !isIn(state, heir)))

/** Finds the namespaces that are no longer bound. A later binding of the same function may replace one, and so may a later
 * binding of the same name if the function is gone. One that has always existed beside it does not. */
const findUnbound = (states: States, after: Layout): ReadonlyArray<Succession> => {
  const { live, previous } = states
  const remaining = byName(after)
  const next = after.versions.flatMap(usesOf)
  const bound = new Set(next.map(({ namespace }) => namespace))
  const former = [previous, live].flatMap(Description.versionsIn).flatMap(usesOf).filter(({ namespace }) =>
    !bound.has(namespace)
  )

  const isRelated = (heir: Use, old: Use): boolean =>
    remaining.has(old.function) ? heir.function === old.function : heir.binding === old.binding
  return former.map((old) => ({
    old,
    heirs: next.filter((heir) => isRelated(heir, old) && isLater(states, heir, old)),
    // This change ends the use and adds the heir. If the deploy before added it, only the same name suggests a rename.
    isRename: (heir) =>
      isIn(live, old) && (!isIn(live, heir) || (heir.binding === old.binding && !isIn(previous, heir)))
  }))
}

/** Finds the namespaces that a domain leaves. Its visitors lose them even if another function still has them. */
const findRerouted = (states: States, after: Layout): ReadonlyArray<Succession> => {
  const { live, past, previous } = states
  const next = byName(after)
  return [...after.domains].flatMap(([domain, name]) => {
    const { domains, functions } = live.domains.has(domain) ? live : previous
    const from = functions.get(domains.get(domain) ?? name)?.manifest
    const to = next.get(name)
    if (from?.name === name) return []

    const heirs = usesOf(to).filter((use) => !has(from, use))
    return usesOf(from).filter((use) => !has(to, use)).map((old): Succession => ({
      old,
      heirs,
      domain,
      // Two functions that have always run side by side, and still do, only exchange the domain.
      isRename: (heir) => !has(next.get(old.function), old) || past.length === 0 || isLater(states, heir, old)
    }))
  })
}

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
  const states = yield* readStates(record, live)
  const settled = new Set([...removed, ...byName(after).keys()])
  const staying = Description.versionsIn(live).filter(({ name }) => !settled.has(name))
  const whole = { ...after, versions: [...after.versions, ...staying] }
  const keys = yield* findReplacedKeys([...findRerouted(states, whole), ...findUnbound(states, whole)])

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

  const isNamed = ({ from }: Loss): boolean => renames.some((each) => each.from === from)
  return [...renames, ...[...keys, ...jobs].filter((loss) => !isNamed(loss))]
})

/** A function that is no longer declared keeps its keys until it is pruned. Its successor has keys of its own by then, so
 * the time to say so is when that is added. */
export const warnOfUnpruned = Effect.fnUntraced(function*(live: Description.Description, after: Layout) {
  const losses = yield* findReplacedKeys(findUnbound({ live, past: [], previous: live }, after))
  return losses.filter(({ from }) => !byName(after).has(from)).slice(0, 5).map(({ from, message }) =>
    `${message}. If that is a rename, set "name": "${from}" in the new function's function.json`
  )
})

export const ofRollback = (record: ProjectRecord, live: Description.Description, after: Description.Description) =>
  findLosses(record, {
    live,
    after: layoutOf(after),
    removed: [...live.functions.keys()].filter((name) => !after.functions.has(name))
  })

const maxListed = 20

/** Fails if there is a loss, and otherwise returns warnings about the guesses. The fields of the first loss are also at the
 * top, for clients that handle only one. */
export const refuse = (found: ReadonlyArray<Loss>): Effect.Effect<ReadonlyArray<string>, AdminError.AdminError> => {
  const losses = found.filter(({ isGuess }) => isGuess !== true)
  const listed = losses.slice(0, maxListed).map(({ message: _, to, ...fields }) => ({ ...fields, ...to && { to } }))
  const message = losses.slice(0, 5).map((each) => each.message).join("; ") +
    (losses.length > 5 ? `; and ${losses.length - 5} more` : "")
  return losses.length === 0
    ? Effect.succeed(found.slice(0, 5).map((guess) => `if this is a rename, ${guess.message}`))
    : Effect.fail(AdminError.of("data-left-behind", message, { more: { ...listed[0], losses: listed } }))
}
