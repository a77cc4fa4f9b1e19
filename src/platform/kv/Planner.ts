/** Chooses the key-value store's holders from the nodes' reports. PURE. */
import * as Order from "effect/Order"
import * as Advice from "./Advice.ts"
import * as CopyState from "./CopyState.ts"
import * as Footprint from "./Footprint.ts"
import * as Layout from "./Layout.ts"
import type { Peer, Reached, Survey } from "./Quorum.ts"
import * as Quorum from "./Quorum.ts"

export interface Change {
  readonly _tag: "Change"
  readonly layout: Layout.Layout
  readonly current: ReadonlyArray<Reached>
  /** The nodes that must all agree to the term. */
  readonly participants: ReadonlyArray<Peer>
  /** How long the primary waits before it copies the whole store to a new holder. */
  readonly fillDelayMs: number
}

export type Plan =
  & {
    readonly wantsMore: boolean
    /** The nodes that a leaving holder must wait for. */
    readonly awaited: ReadonlyArray<string>
  }
  & (
    | Change
    /** `surplus` lists the former holders, once three verified copies supersede theirs. */
    | { readonly _tag: "Keep"; readonly surplus: ReadonlyArray<Reached> }
    | { readonly _tag: "Wait"; readonly obstacle: string }
  )

/** A fill that is quicker than a restart is not worth avoiding. */
const restartMs = 4000
const maxFillDelayMs = 30_000

export const wait = (obstacle: string): Plan => ({ _tag: "Wait", obstacle, wantsMore: true, awaited: [] })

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

const isVerified = ({ verification }: Peer): boolean => verification === undefined

/** Sorts the best primary first. */
const rank = ({ latest, peers, slow }: Survey, current: ReadonlyArray<Reached>): ReadonlyArray<Reached> => {
  const fewestSilentPeers = ascending(({ silent }) => silent.filter((copy) => Layout.includes(peers, copy)).length)
  const withRoomFirst = ascending(({ room }) => room <= 0)
  const stayingFirst = ascending(({ isLeaving }) => isLeaving)
  const fastFirst = ascending(({ node }) => slow.has(node))
  const incumbentFirst = ascending(({ copy }) => copy !== latest?.active[0]?.copy)
  const verifiedFirst = ascending((peer) => !isVerified(peer))
  return current.toSorted(
    Order.combineAll([fewestSilentPeers, withRoomFirst, stayingFirst, fastFirst, verifiedFirst, incumbentFirst])
  )
}

/** Explains why no term can continue from the copies that were reached. */
const findObstacle = (survey: Survey, current: ReadonlyArray<Reached>): string | undefined => {
  const { latest, peers, recovers, running } = survey
  const awaited = Quorum.awaited(survey)
  const isUp = ({ node }: Layout.Seat): boolean => running.has(node)
  const advisePatience = (seats: ReadonlyArray<Layout.Seat>): string =>
    `it is waiting for a response from ${namesOf(seats.filter(isUp))}, which may be busy or still starting; ` +
    `only if \`shoal members\` reports a failure, ${Advice.toResume(namesOf(seats))}`

  // Giving up a node that is running could split the store.
  if (awaited.some(isUp)) return advisePatience(awaited)
  if (awaited.length > 0) {
    return `it is waiting for ${namesOf(awaited)}, which may still be writing behind a network failure; ` +
      Advice.toResume(namesOf(awaited))
  }
  if (latest === undefined || current.length > 0 || recovers) return undefined

  const down = latest.active.filter(({ node }) => !peers.some((peer) => peer.node === node))
  if (down.some(isUp)) return advisePatience(down)
  return down.length > 0
    ? `no complete, current copy is running; ${Advice.toResume(namesOf(down))}`
    : `no complete, current copy is left on ${namesOf(latest.active)}; ${Advice.toResume("a copy's file")}`
}

/** Keeps the active holders that can stay, and adds others, preferably on other machines. */
const chooseStaying = (
  { latest, slow }: Survey,
  current: ReadonlyArray<Peer>,
  usable: ReadonlyArray<Peer>
): Array<Peer> => {
  const willing = usable.filter(({ isLeaving }) => !isLeaving)
  const incumbents = willing.filter((peer) =>
    current.includes(peer) || Layout.includes(latest?.active ?? [], peer.copy)
  )
  const [source] = current
  const eligible = willing.filter((peer) =>
    peer.room > (incumbents.includes(peer) ? 0 : Footprint.neededBytes(source, peer))
  )

  // A holder that returns takes its seat back from one that is further behind. Sizes are only estimates, so an incumbent
  // has a head start, and two copies never keep trading a seat.
  const headStart = Footprint.missingBytes(source) / 10
  const costOf = (peer: Peer): number =>
    current.includes(peer)
      ? -Infinity
      : Footprint.missingBytes(source, peer) - (incumbents.includes(peer) ? headStart : 0)
  const challengers = eligible.filter((peer) => !incumbents.includes(peer) && !slow.has(peer.node))
  const keepsSeat = (peer: Peer): boolean =>
    !slow.has(peer.node) && challengers.every((other) => costOf(other) >= costOf(peer))
  const staying = incumbents.filter((peer) => eligible.includes(peer) && keepsSeat(peer)).slice(0, Layout.copies)

  // The other incumbents compete with the spare nodes, and keep their places only if none of those is better.
  const spares = eligible.filter((peer) => !staying.includes(peer))
  const fewestOnItsMachine = ascending(({ host }) => staying.filter((each) => each.host === host).length)
  const fastFirst = ascending(({ node }) => slow.has(node))
  const incumbentFirst = ascending((peer) => !incumbents.includes(peer))
  const withCopyFirst = ascending(({ state }) => state === undefined)
  const bestFirst = Order.combineAll([fewestOnItsMachine, fastFirst, ascending(costOf), incumbentFirst, withCopyFirst])
  while (staying.length < Layout.copies && spares.length > 0) {
    staying.push(...spares.sort(bestFirst).splice(0, 1))
  }

  // A full disk rejects new data, which is better than keeping that data on one disk.
  return staying.length >= 2 ? staying : [...staying, ...incumbents.filter(({ room }) => room <= 0)]
}

interface Holders extends Pick<Plan, "awaited"> {
  /** The holders that the store should end up with. */
  readonly staying: ReadonlyArray<Peer>
  /** Whether they can do without the others, because their copies are complete. */
  readonly isCovered: boolean
  /** The longest of their fills that could be put off, because two complete copies stay. */
  readonly optionalFillMs: number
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

  // In a rolling restart, the previous node is ready before its copy is. If the next one left then, one disk would have
  // the only copy of new writes.
  const coming = [
    ...survey.expected.filter((node) => !survey.peers.some((peer) => peer.node === node)),
    ...diverged.filter((peer) => isConnected(peer) && !peer.isLeaving).map(({ node }) => node)
  ]
  const awaited = staying.length < 2 && current.some(({ isLeaving }) => isLeaving) ? coming : []

  // A holder that is being replaced stays active until its successor has been filled. A slow one would slow down that
  // fill too, so it goes as soon as two complete copies stay.
  const complete = staying.filter(({ copy }) => Layout.includes(current, copy)).length
  // An unverified copy may turn out to lack rows that only a departing one has.
  const hasVerified = staying.some((peer) => Layout.includes(current, peer.copy) && isVerified(peer))
  const isCovered = hasVerified && complete === staying.length && awaited.length === 0
  const isUseful = ({ node, room }: Peer): boolean => room > 0 && (complete < 2 || !survey.slow.has(node))

  // A holder that may be restarting does not wait for a long fill. It leaves two complete copies, as it would among three
  // nodes, and will need far less than its successor.
  const incomplete = staying.filter(({ copy }) => !Layout.includes(current, copy))
  const optionalFillMs = complete < 2 ? 0 : Math.max(0, ...incomplete.map((peer) => Footprint.fillMs(current[0], peer)))
  const isReleased = ({ mayReturn }: Peer): boolean => mayReturn === true && hasVerified && optionalFillMs > restartMs

  const isNeeded = (peer: Peer, index: number): boolean => !isReleased(peer) && (index === 0 || isUseful(peer))
  const departing = isCovered ? [] : current.filter(isNeeded)
  const kept = usable.filter((peer) => staying.includes(peer) || Layout.includes(departing, peer.copy))

  // The store's first write may come from a task that finishes while every node is stopping.
  const founders = survey.latest === undefined && current.length === 0
    ? usable.filter((peer) => peer.room > Footprint.neededBytes(undefined, peer)).slice(0, Layout.copies)
    : []
  const active = kept.length > 0 ? kept : founders
  return { staying, awaited, isCovered, optionalFillMs, active, diverged, mergeable: diverged.filter(isConnected) }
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

  // A holder that failed keeps its seat until it is replaced. One that leaves gives it up, so that a cluster can shrink.
  const absent = (latest === undefined ? [] : Layout.holders(latest)).filter((seat) =>
    !Layout.includes(active, seat.copy) && !Quorum.isForgotten(survey, seat) && !Quorum.isLost(survey, seat) &&
    !peers.some(({ copy, isLeaving }) => copy === seat.copy && isLeaving)
  )

  // Moving the tiebreaker takes a new term, so it does not follow every change in the ranking.
  const tiebreaker = active.find(({ copy }) => copy === latest?.tiebreaker && Layout.includes(current, copy)) ??
    active[0]

  const term = 1 + Math.max(latest?.term ?? 0, ...peers.map(({ state }) => state?.promised ?? 0))
  return {
    term,
    id: `${term}-${nonce}`,
    bases: [...new Set(current.flatMap(({ state }) => state.layout?.id ?? []))],
    active: active.map(toSeat),
    absent: absent.slice(0, Math.max(0, Layout.copies - active.length)),
    diverged: mergeable.map(toSeat),
    tiebreaker: tiebreaker?.copy
  }
}

/** Gives a holder that has just gone the time to restart. Waiting for as long as the fill would take at most doubles the
 * time with two complete copies. The new holder syncs every write meanwhile. */
const chooseFillDelay = (survey: Survey, { active, optionalFillMs }: Holders): number => {
  const mayReturn = (seat: Layout.Seat): boolean => {
    const peer = survey.peers.find(({ node }) => node === seat.node)
    return peer === undefined ? !Quorum.isForgotten(survey, seat) : peer.mayReturn === true
  }
  const isAwaited = survey.latest?.active.some((seat) => !Layout.includes(active, seat.copy) && mayReturn(seat))
  return isAwaited === true && optionalFillMs > restartMs ? Math.min(optionalFillMs, maxFillDelayMs) : 0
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

  const { awaited, diverged, isCovered, staying } = holders
  const layout = nextLayout(survey, current, holders, nonce)
  const wantsMore = staying.filter(({ node, room }) => room > 0 && !survey.slow.has(node)).length < Layout.copies

  if (latest !== undefined && Layout.signature(latest) === Layout.signature(layout) && isRunning(survey)) {
    const isSafe = isCovered && staying.filter(isVerified).length === Layout.copies && diverged.length === 0
    const former = Quorum.copiesIn(survey).filter((peer) => !current.includes(peer) && !peer.isLeaving)
    return { _tag: "Keep", wantsMore, awaited, surplus: isSafe ? former : [] }
  }

  const involved = [...[layout, ...Quorum.layouts(survey)].flatMap(Layout.holders), ...layout.diverged, ...current]
  const participants = peers.filter(({ copy }) => Layout.includes(involved, copy))
  const fillDelayMs = chooseFillDelay(survey, holders)
  return { _tag: "Change", wantsMore, awaited, layout, current, participants, fillDelayMs }
}
