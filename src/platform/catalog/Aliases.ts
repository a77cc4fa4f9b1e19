/** Aliases are movable names for versions, such as `live`. PURE.
 *
 * Each alias has a bounded history of moves, and the move with the highest stamp is current. When two moves are
 * concurrent, the loser stays in the history. */
import * as Schema from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import { compare as compareStamps, isSameWrite, isTimed, marker, Stamp } from "./Stamp.ts"

export { compareStamps, Stamp }

/** Identifies an access token. */
export const Token = Schema.Struct({ id: Schema.String, name: Schema.String })
export type Token = typeof Token.Type

export const Move = Schema.Struct({
  stamp: Stamp,
  version: Manifest.Digest,
  /** Unix time in milliseconds. */
  at: Schema.Finite,
  /** The move that this one replaced. If two moves replaced the same move, they were concurrent. */
  over: Schema.optionalKey(Stamp),
  /** The access token that made the move. It is not part of the digest. */
  by: Schema.optionalKey(Token)
})
export type Move = typeof Move.Type

/** Sorted by descending stamp. A record never stores an empty history. */
export type History = ReadonlyArray<Move>

/** The alias that points to the canary of the latest rollout. */
export const rollout = "rollout"

/** Maximum moves retained per alias. */
export const maxHistory = 32

const compareMoves = (a: Move, b: Move): number =>
  compareStamps(b.stamp, a.stamp) || (a.version < b.version ? -1 : a.version > b.version ? 1 : 0) || a.at - b.at ||
  (a.over === undefined ? b.over === undefined ? 0 : -1 : b.over === undefined ? 1 : compareStamps(a.over, b.over))

const isDuplicate = (a: Move, b: Move): boolean =>
  isTimed(a.stamp) ? isSameWrite(a.stamp, b.stamp) : compareMoves(a, b) === 0

/** Merges two histories. Keeps the newest `maxHistory` moves whose stamps are higher than `removed`. */
export const merge = (a: History, b: History, removed: Stamp | undefined): History => {
  const all = [...a, ...b].filter((move) => removed === undefined || compareStamps(move.stamp, removed) > 0)
  return all.sort(compareMoves).filter((move, i) => i === 0 || !isDuplicate(all[i - 1] ?? move, move))
    .slice(0, maxHistory)
}

/** Returns the marker of a redeploy: a move that returns to an earlier version without being a rollback. It is stored in
 * the record's `aborted` list, which is part of the digest, so that nodes agree on the previous version. */
export const redeployMarker = (stamp: Stamp): Stamp => marker({ ...stamp, master: `${stamp.master}\tredeploy` })

export const isRedeploy = ({ stamp }: Move, markers: ReadonlyArray<Stamp>): boolean => {
  const wanted = redeployMarker(stamp)
  return markers.some((each) => isSameWrite(each, wanted))
}

/** Returns the stack of versions that successive rollbacks would visit, with the current version last. A return to an
 * earlier version pops all later versions off the stack, unless it was a redeploy. */
export const rollbackStack = <M extends Pick<Move, "version">>(
  history: ReadonlyArray<M>,
  wasRedeploy: (move: M) => boolean
): ReadonlyArray<string> => {
  const versions: Array<string> = []
  for (const move of history.toReversed()) {
    const at = versions.lastIndexOf(move.version)
    if (at === -1 || wasRedeploy(move)) versions.push(move.version)
    else versions.length = at + 1
  }
  return versions
}

/** Selects a version by alias or by a unique prefix. */
export type Reference =
  | { readonly _tag: "Alias"; readonly alias: string }
  | { readonly _tag: "Version"; readonly prefix: string }

const isAlias = Schema.is(Manifest.Alias)
const versionPrefix = /^[0-9a-f]{6,64}$/

/** Parses `alias`, `:alias` or `@version` (at least six hex digits). An empty or missing reference means `live`. */
export const parse = (reference: string | undefined): Reference | undefined => {
  if (reference === undefined || reference === "") return { _tag: "Alias", alias: Manifest.live }
  if (reference.startsWith("@")) {
    const prefix = reference.slice(1)
    return versionPrefix.test(prefix) ? { _tag: "Version", prefix } : undefined
  }
  const alias = reference.startsWith(":") ? reference.slice(1) : reference
  return isAlias(alias) ? { _tag: "Alias", alias } : undefined
}
