/** Builds the changes that a master writes to a function's record. PURE.
 *
 * In a merge, the higher stamp always wins, so this module controls the outcome of conflicts by choosing stamps.
 * Removals and automatic promotions are backdated so that they lose to newer deploys. If the retention limit would drop
 * the rollback target, that version is given a newer stamp to keep it. */
import * as Manifest from "../../contract/Manifest.ts"
import * as Aliases from "./Aliases.ts"
import * as CatalogState from "./CatalogState.ts"
import * as Conflicts from "./Conflicts.ts"
import * as Removal from "./Removal.ts"
import * as Stamp from "./Stamp.ts"

type FunctionRecord = CatalogState.FunctionRecord

/** Returns the first unused stamp at or after `sequence`. Counter-based stamps cannot be backdated, so they are
 * returned unchanged. */
const backdate = (record: FunctionRecord, fresh: Stamp.Stamp, sequence: number): Stamp.Stamp => {
  for (let next = sequence; Stamp.isTimed(fresh) && next < fresh.sequence; next++) {
    const stamp = { ...fresh, sequence: next }
    if (CatalogState.verdict(record, stamp) === "unknown") return stamp
  }
  return fresh
}

/** Returns a marker that records when a backdated write really happened. The marker advances every node's logical
 * clock, which the backdated stamp would not do. */
const timeMarkers = (stamp: Stamp.Stamp, fresh: Stamp.Stamp): ReadonlyArray<Stamp.Stamp> =>
  stamp === fresh ? [] : [Stamp.marker(fresh)]

/** Moves an alias to a version. If `asOf` is given, the move is backdated to that sequence number, but is always
 * ordered after the move that it replaces. */
export const deploy = (before: FunctionRecord, { alias, asOf, at, by, fresh, isDeploy, manifest }: {
  readonly manifest: Manifest.Manifest
  readonly alias: string
  readonly fresh: Stamp.Stamp
  readonly at: number
  readonly asOf?: number | undefined
  readonly by?: Aliases.Token | undefined
  /** Set if the move is known not to be a rollback. */
  readonly isDeploy?: boolean | undefined
}): FunctionRecord => {
  const over = before.aliases[alias]?.[0]?.stamp
  const stamp = asOf === undefined ? fresh : backdate(before, fresh, Math.max(asOf, (over?.sequence ?? 0) + 1))
  const markers = asOf === undefined ? Conflicts.dismissals(before) : timeMarkers(stamp, fresh)
  const isRedeploy = isDeploy === true && alias === Manifest.live && CatalogState.wasLive(before, manifest.version)
  const aborted = isRedeploy ? [...markers, Aliases.redeployMarker(stamp)] : markers
  return { ...CatalogState.deployment({ manifest, alias, stamp, at, over, by }), aborted }
}

/** Makes `manifest` live as a rollback to the version `returnsTo`, from which it differs only by `shoal env`.
 *
 * The history gets a move to that version first, so that the next rollback goes further back. Both moves are in one
 * change, because two writes would serve the old variables in between. */
export const rollback = (before: FunctionRecord, { at, by, manifest, nextStamp, returnsTo }: {
  readonly manifest: Manifest.Manifest
  readonly returnsTo: string
  readonly nextStamp: () => Stamp.Stamp
  readonly at: number
  readonly by?: Aliases.Token | undefined
}): FunctionRecord => {
  const history = before.aliases[Manifest.live] ?? []
  const over = history[0]?.stamp
  const passed: Aliases.Move = { stamp: nextStamp(), version: returnsTo, at, ...over && { over }, ...by && { by } }
  const stamp = nextStamp()
  const change = CatalogState.deployment({ manifest, alias: Manifest.live, stamp, at, over: passed.stamp, by })
  return {
    ...change,
    aliases: { [Manifest.live]: [...change.aliases[Manifest.live] ?? [], passed] },
    aborted: [...Conflicts.dismissals(before), Aliases.redeployMarker(stamp)]
  }
}

/** The number of moves in a row to the same version that a history gets if another master may have written. */
const maxRepeats = 3

/** Names what competes with the live version until the next deploy, even one of that same version. */
export const findRival = (record: FunctionRecord): "canary" | "conflict" | undefined => {
  const [live, canary] = [Manifest.live, Aliases.rollout].map((alias) => record.aliases[alias]?.[0])
  if (live !== undefined && canary !== undefined && Stamp.compare(canary.stamp, live.stamp) > 0) return "canary"
  return Conflicts.of(record).length > 0 ? "conflict" : undefined
}

/** Whether a deploy of the live version needs no move, which would push an older one out of the history.
 *
 * Such a move still overrules a canary, settles a conflict, and beats an earlier deploy through another master. */
export const isRedundant = (
  before: FunctionRecord,
  { epoch, mayBePartitioned, version }: {
    readonly epoch: number
    readonly version: string
    readonly mayBePartitioned: boolean
  }
): boolean => {
  const moves = before.aliases[Manifest.live] ?? []
  const [live] = moves
  if (live?.version !== version || findRival(before) !== undefined) return false

  const mayHaveRival = mayBePartitioned || live.stamp.epoch !== epoch
  return !mayHaveRival ||
    moves.slice(0, maxRepeats).filter((move) => move.version === version).length === maxRepeats
}

/** No manifest has this version. */
const noVersion = "0".repeat(64)

/** Removes an alias by pointing it to an erased version. */
export const removeAlias = (
  before: FunctionRecord,
  { alias, at, stamp }: { readonly alias: string; readonly at: number; readonly stamp: Stamp.Stamp }
): FunctionRecord => {
  const over = before.aliases[alias]?.[0]?.stamp
  return {
    ...erase(before, noVersion, stamp),
    aliases: { [alias]: [{ stamp, version: noVersion, at, ...over && { over } }] }
  }
}

/** Removes a function. The removal is backdated to just after the newest known deploy, so it does not delete a newer
 * deploy made through another master. */
export const remove = (before: FunctionRecord, fresh: Stamp.Stamp, startedAt: number): FunctionRecord => {
  const newest = CatalogState.stampOf({ ...before, erased: [] }) ?? fresh
  const stamp = backdate(before, fresh, Math.max(Stamp.following(newest, "removal"), newest.sequence + 1))
  const removal = CatalogState.removal(before.name, stamp)
  return Stamp.isTimed(stamp)
    ? { ...removal, observed: Removal.observe(before, startedAt), aborted: timeMarkers(stamp, fresh) }
    : removal
}

/** Replaces a version with a tombstone. */
export const erase = ({ name }: FunctionRecord, version: string, stamp: Stamp.Stamp): FunctionRecord => ({
  ...CatalogState.empty(name),
  erased: [{ stamp, version }]
})

/** Extends a change so that the retention limits do not drop the rollback target. The oldest remaining version or
 * alias move is dropped instead. */
export const keepRollbackTarget = (
  before: FunctionRecord,
  change: FunctionRecord,
  fresh: Stamp.Stamp
): FunctionRecord => {
  const history = [...change.aliases[Manifest.live] ?? [], ...before.aliases[Manifest.live] ?? []]
  const versions = [...change.versions, ...before.versions]
    .filter(({ manifest }) => change.erased?.some(({ version }) => version === manifest.version) !== true)
  const aborted = [...change.aborted, ...before.aborted]
  const manifest = CatalogState.previous(
    { ...before, versions, aborted, aliases: { [Manifest.live]: history } },
    Manifest.live
  )
  if (manifest === undefined) return change
  const after = CatalogState.merge(before, change)
  let kept = change
  const oldest = CatalogState.slotsOf(after)[CatalogState.keptVersions - 1]
  if (oldest !== undefined && CatalogState.manifestOf(after, manifest.version) === undefined) {
    // Peers reject a change unless its highest stamp was issued by the current master.
    const isBelow = Stamp.compare(oldest.stamp, CatalogState.stampOf(change) ?? fresh) < 0
    kept = { ...kept, versions: [...kept.versions, { stamp: isBelow ? Stamp.marker(oldest.stamp) : fresh, manifest }] }
  }
  const [last, dropped] = history.slice(Aliases.maxHistory - 1)
  const isForgotten = CatalogState.previous({ ...after, versions }, Manifest.live)?.version !== manifest.version
  if (isForgotten && last !== undefined && dropped?.version === manifest.version) {
    const move = { stamp: Stamp.marker(last.stamp), version: dropped.version, at: dropped.at }
    kept = { ...kept, aliases: { ...kept.aliases, [Manifest.live]: [...kept.aliases[Manifest.live] ?? [], move] } }
  }
  return kept
}
