/** Chooses the key-value store's holders from the nodes' reports. PURE. */
import * as Order from "effect/Order"
import * as CopyState from "./CopyState.ts"
import * as Layout from "./Layout.ts"
import * as Quorum from "./Quorum.ts"
import type { Peer, Reached, Survey } from "./Quorum.ts"

export interface Change {
  readonly _tag: "Change"
  readonly layout: Layout.Layout
  readonly current: ReadonlyArray<Reached>
  /** The nodes that must all agree to the term. */
  readonly participants: ReadonlyArray<Peer>
}

export type Plan =
  & { readonly wantsMore: boolean }
  & (
    | Change
    /** `surplus` lists the former holders, once three complete copies supersede theirs. */
    | { readonly _tag: "Keep"; readonly surplus: ReadonlyArray<Reached> }
    | { readonly _tag: "Wait"; readonly obstacle: string }
  )

/** A new holder needs this much room beyond the data, so that it is not dropped again at once. */
const headroomBytes = 16 * 1024 * 1024

export const wait = (obstacle: string): Plan => ({ _tag: "Wait", obstacle, wantsMore: true })

const toSeat = ({ copy, node }: Layout.Seat): Layout.Seat => ({ copy, node })

const namesOf = (seats: ReadonlyArray<Layout.Seat>): string =>
  [...new Set(seats.map(({ node }) => node))].sort().join(", ")

export const historyOf = (current: ReadonlyArray<CopyState.CopyState>): CopyState.History => {
  const [best] = current.toSorted(CopyState.compare)
  return best === undefined
    ? CopyState.noHistory
    : CopyState.historyOf(best, current.some(({ isOpenSinceTerm }) => isOpenSinceTerm))
}

const ascending = (measure: (peer: Peer) => number | boolean): Order.Order<Peer> =>
  Order.mapInput(Order.Number, (peer) => Number(measure(peer)))

/** Sorts the best primary first. */
const rank = ({ latest, peers }: Survey, current: ReadonlyArray<Reached>): ReadonlyArray<Reached> => {
  const fewestSilentPeers = ascending(({ silent }) => silent.filter((copy) => Layout.includes(peers, copy)).length)
  const withRoomFirst = ascending(({ room }) => room <= 0)
  const stayingFirst = ascending(({ isLeaving }) => isLeaving)
  const incumbentFirst = ascending(({ copy }) => copy !== latest?.active[0]?.copy)
  return current.toSorted(Order.combineAll([fewestSilentPeers, withRoomFirst, stayingFirst, incumbentFirst]))
}

/** Explains why no term can continue from the copies that were reached. */
const findObstacle = (survey: Survey, current: ReadonlyArray<Reached>): string | undefined => {
  const { latest, peers, recovers } = survey
  const awaited = Quorum.awaited(survey)
  if (awaited.length > 0) {
    return `it is waiting for ${namesOf(awaited)}; if a node is gone for good, run \`shoal forget NAME\``
  }
  if (latest === undefined || current.length > 0 || recovers) return undefined

  const down = latest.active.filter(({ node }) => !peers.some((peer) => peer.node === node))
  const cause = down.length > 0
    ? `no complete, current copy is running; start ${namesOf(down)}`
    : `no complete, current copy is left on ${namesOf(latest.active)}; bring one back`
  return `${cause}, or accept the loss with \`shoal kv recover\``
}

/** Keeps the active holders that can stay, and adds others, preferably on other machines. */
const chooseStaying = ({ latest }: Survey, current: ReadonlyArray<Peer>, usable: ReadonlyArray<Peer>): Array<Peer> => {
  const willing = usable.filter(({ isLeaving }) => !isLeaving)
  const incumbents = willing.filter((peer) =>
    current.includes(peer) || Layout.includes(latest?.active ?? [], peer.copy)
  )
  const staying = incumbents.filter(({ room }) => room > 0).slice(0, Layout.copies)

  const spares = willing.filter((peer) =>
    !incumbents.includes(peer) && peer.room > 2 * Math.max(0, (current[0]?.bytes ?? 0) - peer.bytes) + headroomBytes
  )
  const fewestOnItsMachine = ascending(({ host }) => staying.filter((each) => each.host === host).length)
  const withCopyFirst = ascending(({ state }) => state === undefined)
  while (staying.length < Layout.copies && spares.length > 0) {
    staying.push(...spares.sort(Order.combine(fewestOnItsMachine, withCopyFirst)).splice(0, 1))
  }

  // A full disk rejects new data, which is better than keeping that data on one disk.
  return staying.length >= 2 ? staying : [...staying, ...incumbents.filter(({ room }) => room <= 0)]
}

interface Holders {
  /** The holders that the store should end up with. */
  readonly staying: ReadonlyArray<Peer>
  /** Whether they can do without the others, because their copies are complete. */
  readonly isCovered: boolean
  /** The holders of the next term, with the primary first. */
  readonly active: ReadonlyArray<Peer>
  /** The copies with writes that the current ones lack, and those among them that the primary can reach. */
  readonly diverged: ReadonlyArray<Peer>
  readonly mergeable: ReadonlyArray<Peer>
}

const chooseHolders = (survey: Survey, current: ReadonlyArray<Reached>): Holders => {
  const history = historyOf(current.map(({ state }) => state))
  const diverged = Quorum.copiesIn(survey).filter((peer) =>
    !current.includes(peer) && !CopyState.supersedes(history, peer.state)
  )

  // The master may reach a node that the primary cannot. Filling a diverged copy would erase its writes.
  const isConnected = ({ copy }: Peer): boolean => current[0]?.silent.includes(copy) !== true
  const usable = [...new Set([...current, ...survey.peers])].filter((peer) =>
    isConnected(peer) && !Layout.includes(diverged, peer.copy)
  )
  const staying = chooseStaying(survey, current, usable)

  // A holder that is being replaced stays active until its successor has been filled.
  const isCovered = staying.length > 0 && staying.every(({ copy }) => Layout.includes(current, copy))
  const departing = isCovered ? [] : current.filter((peer, index) => index === 0 || peer.room > 0)
  const active = usable.filter((peer) => staying.includes(peer) || Layout.includes(departing, peer.copy))
  return { staying, isCovered, active, diverged, mergeable: diverged.filter(isConnected) }
}

const findLackOfRoom = ({ active, diverged, mergeable }: Holders): string | undefined => {
  if (active.length === 0) return "no node has room for it; free some disk space"

  const full = active.filter(({ room }) => room <= 0)
  if (mergeable.length === 0 || full.length === 0) return undefined
  return `the copy on ${namesOf(diverged)} must be merged; free some disk space on ${namesOf(full)}`
}

const nextLayout = (
  survey: Survey,
  current: ReadonlyArray<Reached>,
  { active, mergeable }: Holders,
  nonce: string
): Layout.Layout => {
  const { latest, peers } = survey

  // A holder that failed keeps its vote until it is replaced. One that leaves gives it up, so that a cluster can shrink.
  const absent = (latest === undefined ? [] : Layout.holders(latest)).filter((seat) =>
    !Layout.includes(active, seat.copy) && !Quorum.isForgotten(survey, seat) && !Quorum.isLost(survey, seat) &&
    !peers.some(({ copy, isLeaving }) => copy === seat.copy && isLeaving)
  )

  const term = 1 + Math.max(latest?.term ?? 0, ...peers.map(({ state }) => state?.promised ?? 0))
  return {
    term,
    id: `${term}-${nonce}`,
    bases: [...new Set(current.flatMap(({ state }) => state.layout?.id ?? []))],
    active: active.map(toSeat),
    absent: absent.slice(0, Math.max(0, Layout.copies - active.length)),
    diverged: mergeable.map(toSeat)
  }
}

/** Whether the latest term still accepts writes. A fence, a failed batch or a reopened file ends it. */
const isRunning = ({ latest, peers }: Survey): boolean =>
  latest !== undefined && peers.every(({ copy, isStalled, state }) => {
    if (!Layout.includes(Layout.holders(latest), copy)) return true
    if (isStalled || (state?.promised ?? 0) > latest.term) return false
    return !Layout.includes(latest.active, copy) || (state?.isOpenSinceTerm === true && state.layout?.id === latest.id)
  })

/** `nonce` makes the term's ID unique. */
export const plan = (survey: Survey, nonce: string): Plan => {
  const { latest, peers } = survey
  const current = rank(survey, Quorum.current(survey))
  const holders = chooseHolders(survey, current)
  const obstacle = findObstacle(survey, current) ?? findLackOfRoom(holders)
  if (obstacle !== undefined) return wait(obstacle)

  const { diverged, isCovered, staying } = holders
  const layout = nextLayout(survey, current, holders, nonce)
  const wantsMore = staying.filter(({ room }) => room > 0).length < Layout.copies

  if (latest !== undefined && Layout.signature(latest) === Layout.signature(layout) && isRunning(survey)) {
    const isSafe = isCovered && staying.length === Layout.copies && diverged.length === 0
    const former = Quorum.copiesIn(survey).filter((peer) => !current.includes(peer) && !peer.isLeaving)
    return { _tag: "Keep", wantsMore, surplus: isSafe ? former : [] }
  }

  const involved = [...[layout, ...Quorum.layouts(survey)].flatMap(Layout.holders), ...layout.diverged, ...current]
  const participants = peers.filter(({ copy }) => Layout.includes(involved, copy))
  return { _tag: "Change", wantsMore, layout, current, participants }
}
