/** The gateway's in-memory index of the catalog. It can lag behind the catalog, so the router checks with the control
 * plane before returning 404. PURE. */
import type * as Manifest from "../../../contract/Manifest.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import { hash } from "../../../library/swim/TextHash.ts"

/** Duplicated so that the gateway thread does not have to load `Manifest`. */
const live: typeof Manifest.live = "live"
/** `Aliases.rollout`, likewise. */
const rolloutAlias = "rollout"

interface Entry {
  readonly live: Link.Version | undefined
  /** The canary version during a rollout. */
  readonly next: Link.Version | undefined
  /** Each call adds the canary's traffic share, in basis points, to this counter. When it reaches 10,000, the call goes
   * to the canary and 10,000 is subtracted. */
  owed: number
  readonly function: Link.Function
}

export interface FunctionIndex {
  readonly entries: Map<string, Entry>
  /** The manifests of all functions, keyed by version. */
  readonly versions: Map<string, Link.Version>
}

export const make = (): FunctionIndex => ({ entries: new Map(), versions: new Map() })

const forget = (self: FunctionIndex, name: string): void => {
  for (const { version } of self.entries.get(name)?.function.manifests ?? []) self.versions.delete(version)
  self.entries.delete(name)
}

export const update = (self: FunctionIndex, { functions, removed }: Omit<Link.Functions, "whole">): void => {
  for (const name of removed) forget(self, name)
  for (const each of functions) {
    forget(self, each.name)
    const current = each.aliases[live]
    const next = each.split?.from === current ? byVersion(each, each.split?.to) : undefined
    self.entries.set(each.name, { live: byVersion(each, current), next, owed: 0, function: each })
    for (const manifest of each.manifests) self.versions.set(manifest.version, manifest)
  }
}

const byVersion = (each: Link.Function, version: string | undefined): Link.Version | undefined =>
  version === undefined ? undefined : each.manifests.find((manifest) => manifest.version === version)

/** The selected version and, during a rollout, the statistics key for its calls. */
export interface Chosen {
  readonly manifest: Link.Version
  readonly counted: string | undefined
}

const whole = 10_000

/** Chooses between the live and canary versions. Calls with the same affinity key get the same version, and a key that
 * is routed to the canary stays there as the canary's share grows. Calls without a key follow the traffic split
 * exactly. */
export const choose = (self: FunctionIndex, name: string, key: string | undefined): Chosen | undefined => {
  const entry = self.entries.get(name)
  if (entry?.live === undefined) return undefined
  const { function: { split }, live, next } = entry
  if (next === undefined || split === undefined) return { manifest: live, counted: undefined }
  const isNext = key === undefined ? isOwed(entry, split.share) : hash(`${split.to}${key}`) % whole < split.share
  return isNext
    ? { manifest: next, counted: `${split.stage}/next` }
    : { manifest: live, counted: `${split.stage}/former` }
}

const isOwed = (entry: Entry, share: number): boolean => {
  entry.owed += share
  if (entry.owed < whole) return false
  entry.owed -= whole
  return true
}

/** Whether new calls with the reference `ref` can still reach a version. */
export const selects = (self: FunctionIndex, { name, version }: Link.Version, ref: string | undefined): boolean =>
  resolve(self, name, ref)?.version === version
  || (ref === undefined && self.entries.get(name)?.next?.version === version)

/** - `current`: an alias or a rollout refers to the version.
 * - `replaced`: only calls that name the version reach it.
 * - `removed`: it is not in the catalog. */
export type Stage = "current" | "replaced" | "removed"

export const stageOf = (self: FunctionIndex, { name, version }: Link.Version): Stage => {
  if (!self.versions.has(version)) return "removed"
  const { aliases = {}, split } = self.entries.get(name)?.function ?? {}
  return split?.to === version || Object.values(aliases).includes(version) ? "current" : "replaced"
}

/** Whether a version still gets visitors. The alias of a rollout outlives it, so that alone does not count. */
export const isInService = (self: FunctionIndex, { name, version }: Link.Version): boolean => {
  const { aliases = {}, split } = self.entries.get(name)?.function ?? {}
  return split?.to === version ||
    Object.entries(aliases).some(([alias, to]) => to === version && alias !== rolloutAlias)
}

/** Minimum length of a version prefix. */
const shortest = 6

/** Resolves a function name and a reference to a version. A reference is either an alias, or `@` followed by a unique
 * version prefix. */
export const resolve = (self: FunctionIndex, name: string, ref: string | undefined): Link.Version | undefined => {
  const entry = self.entries.get(name)
  if (entry === undefined || ref === undefined) return entry?.live
  const { aliases, manifests } = entry.function
  if (!ref.startsWith("@")) {
    return Object.hasOwn(aliases, ref) ? byVersion(entry.function, aliases[ref]) : undefined
  }
  const wanted = ref.slice(1)
  if (wanted.length < shortest) return undefined
  const found = manifests.filter((manifest) => manifest.version.startsWith(wanted))
  return found.length === 1 ? found[0] : undefined
}
