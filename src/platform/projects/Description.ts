/** Describes a project at one moment: each function's version, and the owner of each domain. A version includes its
 * variables and names its data. Deploys and rollbacks both go from one description to another. */
import * as Manifest from "../../contract/Manifest.ts"
import * as Options from "../../contract/options/Options.ts"
import type * as ProjectSchemas from "../api/ProjectSchemas.ts"
import type { Undo } from "./ProjectRecord.ts"

export interface Entry {
  /** Absent if the history no longer has it. */
  readonly manifest?: Manifest.Manifest | undefined
  readonly version: string
  /** The maintenance message, if the function is stopped. */
  readonly stopped?: string | undefined
}

export interface Description {
  readonly functions: ReadonlyMap<string, Entry>
  /** Maps each domain to one of the functions. */
  readonly domains: ReadonlyMap<string, string>
}

/** Leaves out the domains whose function is missing. Of two pairs with one key, the later one counts. */
export const make = (
  functions: Iterable<readonly [string, Entry | undefined]>,
  domains: Iterable<readonly [string, string | null]>
): Description => {
  const present = new Map([...new Map(functions)].flatMap(([name, entry]) => entry ? [[name, entry]] : []))
  const owned = [...new Map(domains)].flatMap(([domain, owner]) =>
    owner !== null && present.has(owner) ? [[domain, owner] as const] : []
  )
  return { functions: present, domains: new Map(owned) }
}

export const empty: Description = make([], [])

export const versionsIn = ({ functions }: Description): ReadonlyArray<Manifest.Manifest> =>
  [...functions.values()].flatMap(({ manifest }) => manifest ?? [])

export const withVersions = (self: Description, manifests: ReadonlyArray<Manifest.Manifest>): Description =>
  make(
    [
      ...self.functions,
      ...manifests.map((manifest) => [manifest.name, { manifest, version: manifest.version }] as const)
    ],
    self.domains
  )

export const filterDomains = (self: Description, isKept: (domain: string) => boolean): Description =>
  make(self.functions, [...self.domains].filter(([domain]) => isKept(domain)))

const toEntry = ({ before, stopped, version = "unknown" }: Undo): Entry | undefined => {
  if (before === "absent") return undefined
  return before === "erased" ? { version, stopped } : { manifest: before, version: before.version, stopped }
}

/** Applies an undo log, from its newest entry to its oldest. */
export const undo = (self: Description, log: ReadonlyArray<Undo>): Description => {
  const entries = log.toReversed()
  return make(
    [...self.functions, ...entries.map((entry) => [entry.name, toEntry(entry)] as const)],
    [...self.domains, ...entries.flatMap(({ domains }) => domains.map(({ domain, owner }) => [domain, owner] as const))]
  )
}

const keysOf = (...maps: ReadonlyArray<ReadonlyMap<string, unknown>>): ReadonlyArray<string> =>
  [...new Set(maps.flatMap((map) => [...map.keys()]))].sort()

export const namesIn = (before: Description, after: Description): ReadonlyArray<string> =>
  keysOf(before.functions, after.functions)

/** Lists the domains that are added, moved or removed. */
export const movedDomains = (before: Description, after: Description): ReadonlyArray<string> =>
  keysOf(before.domains, after.domains).filter((domain) => before.domains.get(domain) !== after.domains.get(domain))

/** Returns the log that leads from `after` back to `before`. It is empty if they are equal. */
export const logOf = (before: Description, after: Description): ReadonlyArray<Undo> => {
  const moved = Map.groupBy(movedDomains(before, after), (each) => before.domains.get(each) ?? after.domains.get(each))
  return namesIn(before, after).flatMap((name): ReadonlyArray<Undo> => {
    const { manifest, stopped, version } = before.functions.get(name) ?? {}
    if (version === after.functions.get(name)?.version && !moved.has(name)) return []
    return [{
      name: Manifest.FunctionName.make(name),
      ...manifest ? { before: manifest } : version === undefined ? { before: "absent" } : { before: "erased", version },
      domains: (moved.get(name) ?? []).map((domain) => ({ domain, owner: before.domains.get(domain) ?? null })),
      ...stopped !== undefined && { stopped }
    }]
  })
}

/** Names the parts in which two versions differ, without their values. */
export const compare = (before: Manifest.Manifest, after: Manifest.Manifest): ReadonlyArray<string> => {
  const partsOf = ({ bundle, env, limits, options }: Manifest.Manifest): ReadonlyMap<string, string> =>
    new Map(
      Object.entries({ code: bundle, env, limits, ...options }).map((
        [key, value]
      ) => [key, JSON.stringify(Options.canonical(value))])
    )
  const old = partsOf(before)
  const next = partsOf(after)
  const parts = [...new Set([...old.keys(), ...next.keys()])].filter((key) => old.get(key) !== next.get(key))
  // The origins change with most settings, so they are worth naming only on their own.
  return parts.length > 1 ? parts.filter((key) => key !== "origins") : parts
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
