/** Decides whether the copies that the master has reached may start a term, and which of them are current. PURE.
 *
 * This is dynamic voting: a new term needs a majority of the last term's holders, and of each layout that was proposed
 * since. Of two holders, the tiebreaker counts as one. Any two such majorities share a copy, so two masters cannot both
 * succeed. Only a recovery overrides this, and a later term merges the copies if both sides then wrote.
 *
 * Invariants: K2 (a term starts only after a majority of the last term's holders have stopped accepting its writes). */
import * as CopyState from "./CopyState.ts"
import type { Report } from "./KvSchemas.ts"
import * as Layout from "./Layout.ts"
import * as Majority from "./Majority.ts"

/** A node that responded and can use its disk. If it has no copy yet, `copy` is the ID that it would get. */
export interface Peer extends Report, Layout.Seat {
  readonly host: string
}

export type Reached = Peer & { readonly state: CopyState.CopyState }

export interface Survey {
  readonly latest: Layout.Layout | undefined
  readonly peers: ReadonlyArray<Peer>
  /** The nodes that the operator has forgotten, and the copies that were deleted. */
  readonly forgotten: ReadonlySet<string>
  readonly recovers: boolean
  /** The nodes that gossip has not given up. */
  readonly running: ReadonlySet<string>
  /** The running nodes that could not answer properly, but should be able to hold a copy soon. */
  readonly expected: ReadonlyArray<string>
  /** The nodes that have lately been far slower than the other holders. */
  readonly slow: ReadonlySet<string>
}

export const copiesIn = ({ peers }: Survey): ReadonlyArray<Reached> =>
  peers.filter((peer): peer is Reached => peer.state !== undefined).sort((a, b) => CopyState.compare(a.state, b.state))

/** Whether the store may continue as if a copy had never existed. */
const isGivenUp = ({ forgotten, peers, recovers }: Survey, { copy }: Layout.Seat): boolean =>
  !Layout.includes(peers, copy) && (recovers || forgotten.has(copy))

/** Whether a copy need not keep its seat. It keeps its vote, because a forgotten node may still be running. */
export const isForgotten = (survey: Survey, seat: Layout.Seat): boolean =>
  isGivenUp(survey, seat) || (!Layout.includes(survey.peers, seat.copy) && survey.forgotten.has(seat.node))

/** Whether a copy's node has responded without it. */
export const isLost = ({ peers }: Survey, { copy, node }: Layout.Seat): boolean =>
  !Layout.includes(peers, copy) && peers.some((peer) => peer.node === node)

/** The latest layout, and the later ones that may have taken effect. */
export const layouts = (survey: Survey): ReadonlyArray<Layout.Layout> => {
  const { latest } = survey
  const copies = copiesIn(survey)
  const first = latest ? [latest] : copies.flatMap(({ state }) => state.proposed)
  const found = new Map(first.map((layout) => [layout.id, layout]))

  // The loop also visits the layouts that it adds, because their holders may have agreed to later ones.
  for (const layout of found.values()) {
    for (const { state } of copies.filter(({ copy }) => Layout.includes(Layout.holders(layout), copy))) {
      for (const each of state.proposed) if (Layout.isLater(each, latest)) found.set(each.id, each)
    }
  }
  return [...found.values()]
}

/** The active copies of the latest term. One that agreed to the term but never started it also counts, because the term
 * then acknowledged nothing. */
export const activeIn = (survey: Survey): ReadonlyArray<Reached> => {
  const { latest } = survey
  return copiesIn(survey).filter(({ copy, state: { layout, promised } }) =>
    latest !== undefined && Layout.includes(latest.active, copy) &&
    (layout?.id === latest.id || (latest.bases.includes(layout?.id ?? "") && promised >= latest.term))
  )
}

/** The holders that the store has to wait for. */
export const awaited = (survey: Survey): ReadonlyArray<Layout.Seat> => {
  const survivors = activeIn(survey).filter(({ state }) => state.isOpenSinceTerm)
  const isReached = ({ copy }: Layout.Seat): boolean => Layout.includes(survey.peers, copy)
  const voteOf = (seat: Layout.Seat): Majority.Vote => {
    if (isReached(seat)) return "present"
    return isGivenUp(survey, seat) ? "excused" : "missing"
  }

  return layouts(survey).flatMap((layout) => {
    const { hasQuorum, missing } = Majority.count(layout, voteOf)
    const isMissing = ({ copy }: Layout.Seat): boolean => Layout.includes(missing, copy)

    // A holder that has restarted may have an older file, as from a disk's snapshot, so it wins no tie.
    const isInformed = survivors.length > 0 ||
      layout.active.filter(isReached).length > layout.active.filter(isMissing).length
    if (hasQuorum && isInformed) return []

    // A lost copy may have voted before it vanished, so it counts against the majority. But it will never return.
    return missing.filter((seat) => !isLost(survey, seat))
  })
}

/** The complete copies that the next term continues from. An outdated one qualifies only if the operator has given up
 * the others. */
export const current = (survey: Survey): ReadonlyArray<Reached> => {
  const isComplete = ({ state }: Reached): boolean => CopyState.isComplete(state)
  const active = activeIn(survey).filter(isComplete)
  if (active.length > 0) return active
  if (survey.recovers) return copiesIn(survey).slice(0, 1)
  const missing = survey.latest?.active.filter(({ copy }) => !Layout.includes(survey.peers, copy)) ?? []
  const isLeftAlone = missing.length > 0 && missing.every((seat) => isGivenUp(survey, seat))
  return isLeftAlone ? copiesIn(survey).filter(isComplete).slice(0, 1) : []
}
