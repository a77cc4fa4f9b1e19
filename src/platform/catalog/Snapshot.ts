/** A function's versions and alias history, in a form that any cluster can load. PURE.
 *
 * A snapshot contains no stamps, because stamps are only meaningful within one cluster. A restore is a new write
 * with new stamps, so it can also bring back a function that was removed. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as Aliases from "./Aliases.ts"
import * as CatalogState from "./CatalogState.ts"

const Move = Schema.Struct({
  version: Manifest.Digest,
  at: Schema.Finite,
  by: Aliases.Move.fields.by,
  /** Set if the move returned to an earlier version without being a rollback. */
  isRedeploy: Schema.optionalKey(Schema.Boolean)
})

const Fields = Schema.Struct({
  name: Manifest.FunctionName,
  /** Newest first. */
  versions: Schema.Array(Manifest.Manifest).check(Schema.isMaxLength(256)),
  /** Each history starts with the current target. Older entries may name versions that are no longer retained. */
  aliases: Schema.Array(Schema.Struct({
    alias: Manifest.Alias,
    history: Schema.NonEmptyArray(Move).check(Schema.isMaxLength(256))
  })).check(Schema.isMaxLength(256))
})
export type Snapshot = typeof Fields.Type

const inconsistency = ({ aliases, name, versions }: Snapshot): string | undefined => {
  if (aliases.length === 0) return "expected at least one alias"
  if (new Set(aliases.map(({ alias }) => alias)).size < aliases.length) return "aliases must be unique"
  if (versions.some((manifest) => manifest.name !== name)) {
    return `expected every version to belong to the function ${name}`
  }
  const dangling = aliases.find(({ history }) => !versions.some(({ version }) => version === history[0].version))
  return dangling && `the alias ${name}:${dangling.alias} points to a missing version`
}

export const Snapshot = Fields.check(Schema.makeFilter(inconsistency))

/** `conflict` means that the function was not restored because it already exists and its aliases point to different
 * versions. */
export const Outcome = Schema.Literals(["restored", "overwritten", "unchanged", "conflict"])
export type Outcome = typeof Outcome.Type

export const fromRecord = (record: CatalogState.FunctionRecord): Snapshot => ({
  name: record.name,
  versions: record.versions.map(({ manifest }) => manifest),
  aliases: Object.entries(record.aliases).flatMap(([alias, moves]) => {
    const head = CatalogState.current(record, alias)
    const history = head === undefined ? [] : moves.slice(moves.indexOf(head))
    const [current, ...older] = history.map((move) => ({
      version: move.version,
      at: move.at,
      ...(move.by && { by: move.by }),
      ...(Aliases.isRedeploy(move, record.aborted) && { isRedeploy: true })
    }))
    return current === undefined ? [] : [{ alias, history: [current, ...older] as const }]
  })
})

export const target = ({ aliases }: Snapshot, alias: string): string | undefined =>
  aliases.find((entry) => entry.alias === alias)?.history[0].version

/** Removes versions from a snapshot. If an alias pointed to a removed version, it moves to its rollback target. Returns
 * undefined if no aliases remain. */
export const without = (snapshot: Snapshot, dropped: ReadonlyArray<string>): Snapshot | undefined => {
  const versions = snapshot.versions.filter(({ version }) => !dropped.includes(version))
  const aliases = snapshot.aliases.flatMap(({ alias, history }) => {
    const fallback = Aliases.rollbackStack(history, ({ isRedeploy }) => isRedeploy === true).findLast((id) =>
      versions.some(({ version }) => version === id)
    )
    const start = history.findIndex(({ version }) => version === fallback)
    const [current, ...older] = start === -1 ? [] : history.slice(start)
    return current === undefined ? [] : [{ alias, history: [current, ...older] as const }]
  })
  return aliases.length === 0 ? undefined : { ...snapshot, versions, aliases }
}

export interface Plan {
  readonly outcome: Outcome
  /** The part of the snapshot to write, if any. */
  readonly write?: Snapshot
}

/** Decides what a restore writes. Overwriting a function works like a deploy: the aliases move and the existing
 * history is kept, so the restore can be rolled back. The snapshot's other versions are added only if they were not
 * erased and fit within the retention limit. */
export const plan = (
  snapshot: Snapshot,
  existing: CatalogState.FunctionRecord | undefined,
  { now, overwrite }: { readonly overwrite: boolean; readonly now: number }
): Plan => {
  if (existing === undefined || !CatalogState.isVisible(existing)) return { outcome: "restored", write: snapshot }
  const aliases = snapshot.aliases
    .filter(({ alias, history }) => CatalogState.current(existing, alias)?.version !== history[0].version)
    .map(({ alias, history: [{ version }] }) => {
      const isRedeploy = alias === Manifest.live && CatalogState.wasLive(existing, version)
      return { alias, history: [{ version, at: now, ...(isRedeploy && { isRedeploy }) }] as const }
    })
  if (aliases.length === 0) return { outcome: "unchanged" }
  if (!overwrite) return { outcome: "conflict" }
  const isTarget = ({ version }: Manifest.Manifest): boolean =>
    aliases.some(({ history }) => history[0].version === version)
  const absent = snapshot.versions.filter(({ version }) => CatalogState.manifestOf(existing, version) === undefined)
  const room = CatalogState.keptVersions - CatalogState.slotsOf(existing).length - absent.filter(isTarget).length
  const erased = new Set(existing.erased?.map(({ version }) => version))
  const others = absent.filter((manifest) => !isTarget(manifest) && !erased.has(manifest.version)).slice(
    0,
    Math.max(0, room)
  )
  const versions = [...snapshot.versions.filter(isTarget), ...others]
  return { outcome: "overwritten", write: { name: snapshot.name, versions, aliases } }
}

/** Builds the single change that writes a snapshot. `nextStamp` must return increasing stamps. */
export const toChange = (
  snapshot: Snapshot,
  existing: CatalogState.FunctionRecord | undefined,
  nextStamp: () => Aliases.Stamp
): CatalogState.FunctionRecord => {
  const versions = snapshot.versions.toReversed().map((manifest) => ({ stamp: nextStamp(), manifest })).reverse()
  const aborted: Array<Aliases.Stamp> = []
  const aliases = snapshot.aliases.map(({ alias, history }) => {
    const moves: Array<Aliases.Move> = []
    for (const { isRedeploy, ...move } of history.toReversed()) {
      const over = (moves[0] ?? existing?.aliases[alias]?.[0])?.stamp
      const stamp = nextStamp()
      if (isRedeploy === true && alias === Manifest.live) aborted.unshift(Aliases.redeployMarker(stamp))
      moves.unshift({ stamp, ...move, ...(over === undefined ? {} : { over }) })
    }
    return [alias, moves] as const
  })
  return { ...CatalogState.empty(snapshot.name), versions, aliases: Object.fromEntries(aliases), aborted }
}
