/** The functions a gateway knows, by name and reference, from the catalog told over the link. PURE.
 *
 * Boundary: the catalog decides what exists; this is its index for one look-up per call, changed in place by what has
 * changed. A reference that is not found here may still exist: the gateway asks before it answers 404. */
import type * as Manifest from "../../functions/Manifest.ts"
import type * as Link from "../../functions/protocol/Link.ts"
import { hash } from "../../swim/TextHash.ts"

/** Only the type comes from there: the gateway's thread loads as little as it can. */
const live: typeof Manifest.live = "live"

interface Entry {
  readonly live: Link.Version | undefined
  /** where a part of the calls goes instead; undefined without a release in steps */
  readonly next: Link.Version | undefined
  /** ten-thousandths of a call that the next version is owed */
  owed: number
  readonly function: Link.Function
}

export interface FunctionIndex {
  readonly entries: Map<string, Entry>
  /** the versions of all functions; each is of one function only */
  readonly versions: Map<string, Link.Version>
}

export const make = (): FunctionIndex => ({ entries: new Map(), versions: new Map() })

const forget = (self: FunctionIndex, name: string): void => {
  for (const { version } of self.entries.get(name)?.function.manifests ?? []) self.versions.delete(version)
  self.entries.delete(name)
}

/** Takes in what has changed. */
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

/** A version, and under what its calls are counted while two are compared. */
export interface Chosen {
  readonly manifest: Link.Version
  readonly counted: string | undefined
}

const whole = 10_000

/** The version for a call that asks for no certain one. Calls with the same key get the same one, and one that reached the next
 * version stays there while its share grows; of those without a key the next version has its share to a call. */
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

/** The shortest prefix of a version that may stand for it. */
const shortest = 6

/** The version that a name and a reference (an alias, or `@` and a version or a prefix of one) mean. */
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
