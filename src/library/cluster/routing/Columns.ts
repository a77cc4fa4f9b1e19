/** A columnar wire encoding for routing entries. It is several times cheaper than encoding each entry separately.
 * PURE. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { MemberIdSchema, type Run } from "../../swim/Member.ts"
import * as Binary from "../../wire/Binary.ts"
import * as Digests from "./Digests.ts"
import type { Entry } from "./RoutingTable.ts"

// Schema checks halve the codec's speed, so the receiver validates ranges instead.
/* oxlint-disable effecttsgo/schema-number */

/** One process's routing entries. Versions that are hex digests are packed into `digests`, and all other versions are
 * listed in `versions`. `counters` holds one counter per entry, starting with the entries in `digests`. `withdrawn`
 * lists the indexes of the entries that are not live. */
export const Columns = Schema.Struct({
  digests: Schema.Uint8Array,
  versions: Schema.Array(Schema.String),
  counters: Schema.Array(Schema.Number),
  withdrawn: Schema.Array(Schema.Number)
})
export type Columns = typeof Columns.Type

const Written = Schema.Struct({ id: MemberIdSchema, bootId: Schema.Number, ...Columns.fields })
type Written = typeof Written.Type

const { decode, encode } = Binary.of(Schema.Array(Written))

/** Converts entries that all belong to one process. */
export const ofOne = (entries: ReadonlyArray<Entry>): Columns => {
  const digests = new Uint8Array(entries.length * Digests.size)
  const counters: Array<number> = []
  const withdrawn: Array<number> = []
  const append = ({ counter, live }: Entry): void => {
    if (!live) withdrawn.push(counters.length)
    counters.push(counter)
  }
  const others: Array<Entry> = []
  for (const entry of entries) {
    if (Digests.write(entry.version, digests, counters.length * Digests.size)) append(entry)
    else others.push(entry)
  }
  const length = counters.length * Digests.size
  for (const entry of others) append(entry)
  const versions = others.map(({ version }) => version)
  return { digests: digests.subarray(0, length), versions, counters, withdrawn }
}

/** Groups entries by process, in order of first appearance. */
const ofMany = (entries: ReadonlyArray<Entry>): Array<Written> => {
  const runs: Array<Run & { readonly entries: Array<Entry> }> = []
  let recent: typeof runs[number] | undefined
  for (const entry of entries) {
    const { bootId, node } = entry
    const isOf = (run: Run): boolean => run.bootId === bootId && run.id === node
    if (recent === undefined || !isOf(recent)) {
      recent = runs.find(isOf)
      if (recent === undefined) runs.push(recent = { id: node, bootId, entries: [] })
    }
    recent.entries.push(entry)
  }
  return runs.map(({ bootId, entries, id }) => ({ id, bootId, ...ofOne(entries) }))
}

/** Rebuilds the entries, or returns undefined if the column lengths differ. */
export const toEntries = (
  { counters, digests, versions, withdrawn }: Columns,
  { bootId, id: node }: Run
): Array<Entry> | undefined => {
  const all = Digests.read(digests)
  for (const version of versions) all.push(version)
  if (all.length !== counters.length) return undefined
  const gone = withdrawn.length === 0 ? undefined : new Set(withdrawn)
  return all.map((version, i) => ({
    version,
    node,
    bootId,
    counter: counters[i] ?? 0,
    live: gone === undefined || !gone.has(i)
  }))
}

export const pack = (entries: ReadonlyArray<Entry>): Uint8Array => encode(ofMany(entries))

/** Decodes entries grouped by process, or returns undefined for invalid input. */
export const unpack = (bytes: Uint8Array): ReadonlyArray<Entry> | undefined => {
  const all = decode(bytes)
  if (Result.isFailure(all)) return undefined
  let entries: ReadonlyArray<Entry> = []
  for (const one of all.success) {
    const own = toEntries(one, one)
    if (own === undefined) return undefined
    entries = entries.length === 0 ? own : entries.concat(own)
  }
  return entries
}
