/** Which functions exist, in which versions, under which aliases, and which were removed; and values of other kinds. PURE.
 *
 * Job: one record per function as a lattice. A version is present or erased, whichever is later; aliases are last-writer-wins with history, a
 * removal covers everything stamped at or before it; so records merge in any order, any number of times, to the same.
 * A change is a record too, with just what it adds, and takes effect by being merged. A value of another kind (`Kind`) is a record
 * with nothing but that. Digests (per function, per bucket,
 * whole) let two nodes find out what differs.
 * Boundary: who may write, where the records are kept and where bundles come from is `Catalog`'s business. Invariant: R4
 * (what was merged stays, until removed or out of retention: the aliased versions and the last `keptVersions`).
 *
 * Retention does not break the laws: a version is dropped only if it is neither under an alias nor among the highest
 * stamps of a union, and then it is neither in any larger union that does not itself bring the alias that needs it. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Manifest from "../functions/Manifest.ts"
import * as Aliases from "./Aliases.ts"
import * as Kind from "./Kind.ts"
import * as Stamp from "./Stamp.ts"

/** A version and the write that added it, or that last deployed it. */
export const Entry = Schema.Struct({ stamp: Stamp.Stamp, manifest: Manifest.Manifest })
export type Entry = typeof Entry.Type

/** An erased version. It takes the version's retention slot, so by the time it is dropped a stale copy would be dropped too. */
const Tombstone = Schema.Struct({ stamp: Stamp.Stamp, version: Manifest.Digest })

type Slot = Entry | typeof Tombstone.Type

/** The deploys that a removal saw: all up to the sequence `since`, and each master's up to its `latest`. */
const Observed = Schema.Struct({
  since: Schema.Finite,
  latest: Schema.Array(Stamp.Stamp).check(Schema.isMaxLength(4096))
})
export type Observed = typeof Observed.Type

/** Everything about one function. Lists are sorted, highest stamp first. */
export const FunctionRecord = Schema.Struct({
  name: Manifest.FunctionName,
  /** the last removal: nothing at or before it counts */
  removed: Schema.optionalKey(Stamp.Stamp),
  /** belongs to `removed`; not part of the digest, because older releases drop it */
  observed: Schema.optionalKey(Observed),
  versions: Schema.Array(Entry).check(Schema.isMaxLength(256)),
  /** from feature level 1; absent if empty */
  erased: Schema.optionalKey(Schema.Array(Tombstone).check(Schema.isMaxLength(256))),
  aliases: Schema.Record(Schema.String, Schema.Array(Aliases.Move).check(Schema.isMaxLength(256))),
  /** writes that failed for lack of copies: a prepared copy of them must never take effect; also markers (`Stamp.marker`) */
  aborted: Schema.Array(Stamp.Stamp).check(Schema.isMaxLength(256))
})
export type FunctionRecord = typeof FunctionRecord.Type

/** A record of any kind; without one, of a function. Nodes of release 0.1.0 leave out what it has beside a function's. */
export const CatalogRecord = Schema.Struct({
  ...FunctionRecord.fields,
  kind: Schema.optionalKey(Kind.Name),
  value: Schema.optionalKey(Kind.Value)
})
export type CatalogRecord = typeof CatalogRecord.Type

/** What a record is kept under: a function under its name. */
export const idOf = ({ kind, name }: Pick<CatalogRecord, "kind" | "name">): string =>
  kind === undefined ? name : `${kind}/${name}`

/** Versions kept besides those under an alias. */
export const keptVersions = 10
const keptAborted = 64
/** Removed functions that are remembered: those removed last. Every node forgets the same ones. */
export const keptRemoved = 10_000
export const maxAliases = 32

const stampKey = (stamp: Stamp.Stamp): string => JSON.stringify([stamp.epoch, stamp.sequence, stamp.master])

export const empty = (name: Manifest.FunctionName): FunctionRecord => ({ name, versions: [], aliases: {}, aborted: [] })

/** A record of the same thing, with nothing in it. */
export const emptyOf = ({ kind, name }: CatalogRecord): CatalogRecord =>
  kind === undefined ? empty(name) : { ...empty(name), kind }

const isEntry = (slot: Slot): slot is Entry => "manifest" in slot

const versionOf = (slot: Slot): string => isEntry(slot) ? slot.manifest.version : slot.version

const entryKey = (entry: Slot): string => {
  if (!isEntry(entry)) return "erased"
  const { manifest } = entry
  return JSON.stringify([
    entry.stamp.epoch,
    entry.stamp.sequence,
    entry.stamp.master,
    Manifest.canonical(manifest),
    manifest.createdAt
  ])
}

const compareEntries = (a: Slot, b: Slot): number =>
  Stamp.compare(b.stamp, a.stamp) || (versionOf(a) < versionOf(b) ? -1 : 1)

/** The latest entry or tombstone of each version in the records, highest stamp first. */
export const slotsOf = (...records: ReadonlyArray<FunctionRecord>): ReadonlyArray<Slot> => {
  const newest = new Map<string, Slot>()
  for (const entry of records.flatMap(({ erased = [], versions }) => [...versions, ...erased])) {
    const known = newest.get(versionOf(entry))
    const order = known === undefined ? 1 : Stamp.compare(entry.stamp, known.stamp)
    if (known === undefined || order > 0 || (order === 0 && entryKey(entry) > entryKey(known))) {
      newest.set(versionOf(entry), entry)
    }
  }
  return [...newest.values()].sort(compareEntries)
}

const mergeAliases = (
  a: FunctionRecord,
  b: FunctionRecord,
  removed: Stamp.Stamp | undefined
): Record<string, Aliases.History> => {
  const merged: Record<string, Aliases.History> = {}
  for (const alias of [...new Set([...Object.keys(a.aliases), ...Object.keys(b.aliases)])].sort()) {
    const history = Aliases.merge(a.aliases[alias] ?? [], b.aliases[alias] ?? [], removed)
    if (history.length > 0) merged[alias] = history
  }
  return merged
}

const noKinds: Kind.Kinds = new Map()

/** The least record that has what both have. Both are of the same function, or of the same value, whose kind may have its own merge. */
export const mergeBy = (kinds: Kind.Kinds, a: CatalogRecord, b: CatalogRecord): CatalogRecord => {
  const merged = mergeFunctions(a, b)
  const { kind } = a
  if (kind === undefined) return merged
  const value = Kind.merge(kinds.get(kind), a.value, b.value)
  const isGone = value === undefined ||
    (merged.removed !== undefined && Stamp.compare(value.stamp, merged.removed) <= 0)
  return isGone ? { ...merged, kind } : { ...merged, kind, value }
}

export const merge = (a: CatalogRecord, b: CatalogRecord): CatalogRecord => mergeBy(noKinds, a, b)

const mergeFunctions = (a: FunctionRecord, b: FunctionRecord): FunctionRecord => {
  const removed = Stamp.max(a.removed, b.removed)
  const observed = removed &&
    [a, b].find((side) =>
      side.observed !== undefined && side.removed !== undefined && Stamp.isSameWrite(side.removed, removed)
    )?.observed
  const aliases = mergeAliases(a, b, removed)
  const aliased = new Set(Object.values(aliases).map((history) => history[0]?.version))
  let recent = 0
  const slots = slotsOf(a, b).filter((entry) => {
    const counts = removed === undefined || Stamp.compare(entry.stamp, removed) > 0
    return (counts && recent++ < keptVersions) || aliased.has(versionOf(entry))
  })
  const aborted = [...new Map([...a.aborted, ...b.aborted].map((stamp) => [stampKey(stamp), stamp])).values()]
    .sort((x, y) => Stamp.compare(y, x)).slice(0, keptAborted)
  const erased = slots.filter((slot) => "version" in slot)
  return {
    name: a.name,
    ...(removed === undefined ? {} : { removed }),
    ...(observed === undefined ? {} : { observed }),
    versions: slots.filter(isEntry),
    ...(erased.length === 0 ? {} : { erased }),
    aliases,
    aborted
  }
}

/** The change that adds a version and moves an alias to it. */
export const deployment = (options: {
  readonly manifest: Manifest.Manifest
  readonly alias: string
  readonly stamp: Stamp.Stamp
  readonly at: number
  readonly over: Stamp.Stamp | undefined
}): FunctionRecord => {
  const { alias, at, manifest, over, stamp } = options
  const move: Aliases.Move = over === undefined
    ? { stamp, version: manifest.version, at }
    : { stamp, version: manifest.version, at, over }
  return { ...empty(manifest.name), versions: [{ stamp, manifest }], aliases: { [alias]: [move] } }
}

/** The change that removes a function with everything it has. */
export const removal = (name: Manifest.FunctionName, stamp: Stamp.Stamp): FunctionRecord => ({
  ...empty(name),
  removed: stamp
})

/** The change that says that a write failed, of a function or a value of this kind. */
export const abortion = (name: Manifest.FunctionName, stamp: Stamp.Stamp, kind?: string): CatalogRecord => ({
  ...empty(name),
  ...(kind === undefined ? {} : { kind }),
  aborted: [stamp]
})

/** The change that writes a value. */
export const valuation = (kind: string, name: Manifest.FunctionName, value: Kind.Value): CatalogRecord => ({
  ...empty(name),
  kind,
  value
})

/** The stamp of a change: the highest in it. */
export const stampOf = (change: CatalogRecord): Stamp.Stamp | undefined => {
  let highest = Stamp.max(change.removed, change.value?.stamp)
  for (const { stamp } of [...change.versions, ...change.erased ?? []]) highest = Stamp.max(highest, stamp)
  for (const history of Object.values(change.aliases)) highest = Stamp.max(highest, history[0]?.stamp)
  return highest
}

/** Whether all stamps are within their range; a record that has another is not taken. */
export const isValid = (record: CatalogRecord): boolean =>
  (record.value === undefined || (record.kind !== undefined && Stamp.isValid(record.value.stamp))) &&
  (record.removed === undefined || Stamp.isValid(record.removed)) &&
  record.aborted.every(Stamp.isValid) &&
  [...record.versions, ...record.erased ?? []].every(({ stamp }) => Stamp.isValid(stamp)) &&
  Object.values(record.aliases).every((history) => history.every(({ stamp }) => Stamp.isValid(stamp)))

/** A short name for a change, the same wherever it is kept. */
export const keyOf = (change: CatalogRecord): string => {
  const stamp = stampOf(change)
  return hex(hash(stamp === undefined ? "" : stampKey(stamp)))
}

/** Whether a record already has a write, or knows that it failed. */
export const verdict = (record: CatalogRecord | undefined, stamp: Stamp.Stamp): "taken" | "aborted" | "unknown" => {
  if (record === undefined) return "unknown"
  const same = (other: Stamp.Stamp): boolean => Stamp.isSameWrite(other, stamp)
  if (record.aborted.some(same)) return "aborted"
  const last = Stamp.max(record.removed, record.value?.stamp)
  const covered = last !== undefined && Stamp.compare(stamp, last) <= 0
  const moved = Object.values(record.aliases).some((history) => history.some((move) => same(move.stamp)))
  return covered || moved || slotsOf(record).some((entry) => same(entry.stamp)) ? "taken" : "unknown"
}

/** Whether a record has all that another has. */
export const isCovered = (record: CatalogRecord, by: CatalogRecord): boolean =>
  canonical(merge(by, record)) === canonical(by)

/** The current move of an alias. An alias whose version was erased points nowhere, except that `live`, which can only get there
 * through a conflict, falls back to its last retained version. */
export const current = (record: FunctionRecord, alias: string): Aliases.Move | undefined => {
  const history = record.aliases[alias]
  if (record.erased === undefined) return history?.[0]
  return history?.find(({ version }, i) =>
    (i === 0 || alias === Manifest.live) && manifestOf(record, version) !== undefined
  )
}

/** The version that each alias points to. */
export const targets = (record: FunctionRecord): Record<string, string> =>
  Object.fromEntries(
    Object.keys(record.aliases).flatMap((alias) => {
      const move = current(record, alias)
      return move === undefined ? [] : [[alias, move.version]]
    })
  )

/** The version that an alias pointed to before the present one, of those that are kept; a version that was left for an earlier one
 * does not count. */
export const previous = (record: FunctionRecord, alias: string): Manifest.Manifest | undefined =>
  Aliases.line(record.aliases[alias] ?? []).filter((version) => version !== current(record, alias)?.version).reverse()
    .map((version) => manifestOf(record, version)).find((manifest) => manifest !== undefined)

/** Something of the function can be called. */
export const isVisible = (record: FunctionRecord): boolean => Object.keys(record.aliases).length > 0

export const manifestOf = (record: FunctionRecord, version: string): Manifest.Manifest | undefined =>
  record.versions.find((entry) => entry.manifest.version === version)?.manifest

/** The version a reference means; a prefix must fit exactly one. */
export const resolve = (record: FunctionRecord, reference: Aliases.Reference): Option.Option<Manifest.Manifest> => {
  if (!isVisible(record)) return Option.none()
  if (reference._tag === "Alias") {
    const move = current(record, reference.alias)
    return Option.fromUndefinedOr(move === undefined ? undefined : manifestOf(record, move.version))
  }
  const fitting = record.versions.filter(({ manifest }) => manifest.version.startsWith(reference.prefix))
  return Option.fromUndefinedOr(fitting.length === 1 ? fitting[0]?.manifest : undefined)
}

/** The text of a record: equal records, equal text. */
export const canonical = (record: CatalogRecord): string => {
  const stamp = (s: Stamp.Stamp | undefined) => s === undefined ? 0 : [s.epoch, s.sequence, s.master]
  return JSON.stringify([
    record.name,
    stamp(record.removed),
    record.versions.map((entry) => [
      stamp(entry.stamp),
      entry.manifest.version,
      Manifest.canonical(entry.manifest),
      entry.manifest.createdAt
    ]),
    Object.keys(record.aliases).sort().map((alias) => [
      alias,
      (record.aliases[alias] ?? []).map((move) => [stamp(move.stamp), move.version, move.at, stamp(move.over)])
    ]),
    record.aborted.map(stamp),
    ...(record.erased ?? []).map((tombstone) => [stamp(tombstone.stamp), tombstone.version]),
    ...(record.kind === undefined ? [] : [record.kind, stamp(record.value?.stamp), record.value?.text ?? null])
  ])
}

/** 128 bits as four words. */
type Words = Uint32Array

/** cyrb128: four interleaved multiplicative hashes over UTF-16 units. For finding differences, not for trust. */
const hash = (text: string): Words => {
  let h1 = 1779033703
  let h2 = 3144134277
  let h3 = 1013904242
  let h4 = 2773480762
  for (let i = 0; i < text.length; i++) {
    const k = text.charCodeAt(i)
    h1 = h2 ^ Math.imul(h1 ^ k, 597399067)
    h2 = h3 ^ Math.imul(h2 ^ k, 2869860233)
    h3 = h4 ^ Math.imul(h3 ^ k, 951274213)
    h4 = h1 ^ Math.imul(h4 ^ k, 2716044179)
  }
  h1 = Math.imul(h3 ^ (h1 >>> 18), 597399067)
  h2 = Math.imul(h4 ^ (h2 >>> 22), 2869860233)
  h3 = Math.imul(h1 ^ (h3 >>> 17), 951274213)
  h4 = Math.imul(h2 ^ (h4 >>> 19), 2716044179)
  return Uint32Array.of(h1 ^ h2 ^ h3 ^ h4, h2 ^ h1, h3 ^ h1, h4 ^ h1)
}

const hex = (words: Words): string => Array.from(words, (word) => word.toString(16).padStart(8, "0")).join("")

const toggle = (target: Words | undefined, words: Words): void => {
  for (let i = 0; i < 4; i++) if (target !== undefined) target[i] = (target[i] ?? 0) ^ (words[i] ?? 0)
}

/** Functions fall into this many buckets by name. */
export const buckets = 64

export const bucketOf = (name: string): number => (hash(name)[0] ?? 0) % buckets

interface Kept {
  readonly record: CatalogRecord
  readonly digest: Words
}

/** All records of a node. Mutable inside; changed by `apply` only. */
export interface CatalogState {
  readonly kinds: Kind.Kinds
  /** by bucket and id */
  readonly kept: ReadonlyArray<Map<string, Kept>>
  /** the records of other kinds than functions, by id */
  readonly values: Map<string, CatalogRecord>
  /** how many versions of visible functions need a bundle, by its digest */
  readonly needed: Map<string, number>
  /** the functions of which nothing can be called, the values that are over, and the last that is known of each */
  readonly gone: Map<string, Stamp.Stamp | undefined>
  readonly bucketDigests: ReadonlyArray<Words>
  /** of everything, while nothing has changed since it was asked for */
  digest: string | undefined
  readonly keptRemoved: number
  highest: Stamp.Stamp | undefined
  /** the highest stamp in the order of older releases, and the name of its record */
  highestByEpoch: { readonly stamp: Stamp.Stamp; readonly name: Manifest.FunctionName } | undefined
  visible: number
  /** ids that were forgotten and not yet asked for (`takeForgotten`) */
  forgotten: Array<string>
}

export const make = (
  options: { readonly keptRemoved?: number; readonly kinds?: Kind.Kinds } = {}
): CatalogState => ({
  kinds: options.kinds ?? noKinds,
  kept: Array.from({ length: buckets }, () => new Map()),
  values: new Map(),
  needed: new Map(),
  gone: new Map(),
  bucketDigests: Array.from({ length: buckets }, () => new Uint32Array(4)),
  digest: undefined,
  keptRemoved: options.keptRemoved ?? keptRemoved,
  highest: undefined,
  highestByEpoch: undefined,
  visible: 0,
  forgotten: []
})

/** The ids forgotten since the last time this was asked. */
export const takeForgotten = (self: CatalogState): ReadonlyArray<string> => self.forgotten.splice(0)

/** Takes a record into the digests, or out of them again. */
const toggleRecord = (self: CatalogState, bucket: number, digest: Words): void => {
  toggle(self.bucketDigests[bucket], digest)
  self.digest = undefined
}

/** The last that is known of a record that is gone. */
const lastOf = (record: CatalogRecord): Stamp.Stamp | undefined =>
  record.aborted.reduce<Stamp.Stamp | undefined>(Stamp.max, stampOf(record))

/** Something can be called, or follows. */
const isPresent = ({ kinds }: CatalogState, record: CatalogRecord): boolean =>
  record.kind === undefined
    ? isVisible(record)
    : record.value !== undefined && kinds.get(record.kind)?.isOver(record.value.text) !== true

/** Forgets the function that was removed first, when there are too many. A node that still has it, because it was away
 * while so many others were removed, brings it back. */
const forget = (self: CatalogState): void => {
  if (self.gone.size <= self.keptRemoved) return
  let first: string | undefined
  let at: Stamp.Stamp | undefined
  for (const [name, stamp] of self.gone) {
    if (first !== undefined && Stamp.max(at, stamp) === stamp) continue
    first = name
    at = stamp
  }
  if (first === undefined) return
  const bucket = bucketOf(first)
  const kept = self.kept[bucket]
  const { digest } = kept?.get(first) ?? {}
  if (digest !== undefined) toggleRecord(self, bucket, digest)
  kept?.delete(first)
  self.gone.delete(first)
  self.values.delete(first)
  self.forgotten.push(first)
}

function* all(self: CatalogState): Generator<Kept, undefined> {
  for (const bucket of self.kept) yield* bucket.values()
}

const keptOf = (self: CatalogState, id: string): Kept | undefined => self.kept[bucketOf(id)]?.get(id)

/** The record of this id (`idOf`): of a function, its name. */
export const get = (self: CatalogState, id: string): CatalogRecord | undefined => keptOf(self, id)?.record

/** Adds (or with -1 takes away) what a record needs. */
const count = (self: CatalogState, record: FunctionRecord | undefined, by: 1 | -1): void => {
  if (record === undefined || !isVisible(record)) return
  for (const { manifest: { bundle } } of record.versions) {
    const uses = (self.needed.get(bundle) ?? 0) + by
    if (uses === 0) self.needed.delete(bundle)
    else self.needed.set(bundle, uses)
  }
}

const observe = (self: CatalogState, name: Manifest.FunctionName, stamp: Stamp.Stamp): void => {
  self.highest = Stamp.max(self.highest, stamp)
  if (self.highestByEpoch === undefined || Stamp.compareByEpoch(stamp, self.highestByEpoch.stamp) > 0) {
    self.highestByEpoch = { stamp, name }
  }
}

/** Merges a record or a change; the resulting record if it is another than before. */
export const apply = (self: CatalogState, record: CatalogRecord): CatalogRecord | undefined => {
  const id = idOf(record)
  const bucket = bucketOf(id)
  const before = self.kept[bucket]?.get(id)
  const merged = mergeBy(self.kinds, before?.record ?? emptyOf(record), record)
  const digest = hash(canonical(merged))
  if (before !== undefined && before.digest.every((word, i) => word === digest[i])) return undefined
  if (before !== undefined) toggleRecord(self, bucket, before.digest)
  toggleRecord(self, bucket, digest)
  count(self, merged, 1)
  count(self, before?.record, -1)
  self.visible += Number(isVisible(merged)) - Number(before !== undefined && isVisible(before.record))
  self.kept[bucket]?.set(id, { record: merged, digest })
  if (merged.kind !== undefined) self.values.set(id, merged)
  for (const stamp of [stampOf(merged), ...merged.aborted]) if (stamp !== undefined) observe(self, merged.name, stamp)
  if (isPresent(self, merged)) self.gone.delete(id)
  else {
    self.gone.set(id, lastOf(merged))
    forget(self)
  }
  return merged
}

/** The stamp of the next write of a master in its reign, above every stamp this state has seen. With `now` it is timed. */
export const nextStamp = (
  self: CatalogState,
  { above, epoch, master, now }: {
    readonly epoch: number
    readonly master: string
    readonly above: number
    readonly now?: number | undefined
  }
): Stamp.Stamp => {
  const latest = Math.max(above, self.highest?.sequence ?? 0)
  return { epoch, sequence: now === undefined ? latest + 1 : Stamp.advance({ latest, now }), master }
}

export const digestOf = (self: CatalogState, id: string): string | undefined => {
  const kept = keptOf(self, id)
  return kept === undefined ? undefined : hex(kept.digest)
}

export const bucketDigest = (self: CatalogState, bucket: number): string =>
  hex(self.bucketDigests[bucket] ?? new Uint32Array(4))

/** The digest of a bucket without records. */
export const emptyDigest = hex(new Uint32Array(4))

/** The digests of the records of a bucket, by id. */
export const digestsIn = (self: CatalogState, bucket: number): Record<string, string> =>
  Object.fromEntries(Array.from(self.kept[bucket] ?? [], ([id, { digest }]) => [id, hex(digest)]))

/** Equal states have equal digests. */
export const digest = (self: CatalogState): string => self.digest ??= digestAll(self)

const digestAll = (self: CatalogState): string => {
  const whole = new Uint32Array(4)
  for (let i = 0; i < buckets; i++) toggle(whole, hash(`${i}:${bucketDigest(self, i)}`))
  return hex(whole)
}

/** Every record, removed functions too. */
export const records = (self: CatalogState): ReadonlyArray<CatalogRecord> =>
  self.kept.flatMap((_, bucket) => recordsIn(self, bucket))

/** Those of one bucket. */
export const recordsIn = (self: CatalogState, bucket: number): ReadonlyArray<CatalogRecord> =>
  Array.from(self.kept[bucket]?.values() ?? [], toRecord)

const toRecord = ({ record }: Kept): CatalogRecord => record

/** The functions that can be called, bucket by bucket. */
export function* visibleIn(self: CatalogState): Generator<ReadonlyArray<FunctionRecord>, undefined> {
  for (let bucket = 0; bucket < buckets; bucket++) yield recordsIn(self, bucket).filter(isVisible)
}

/** The names of the functions that can be called, one after another while the state goes on changing. */
export function* names(self: CatalogState): Generator<string, undefined> {
  for (const { record } of all(self)) if (isVisible(record)) yield record.name
}

/** The digests of all bundles that a kept version needs, always current. */
export const bundles = (self: CatalogState): ReadonlyMap<string, number> => self.needed
