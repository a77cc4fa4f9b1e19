/** Chooses the key-value store's holders from the nodes' reports. PURE. */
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
  return best === undefined ? CopyState.noHistory : CopyState.historyOf(best, current.some(({ isWarm }) => isWarm))
}

/** Sorts the best primary first. */
const rank = ({ latest, peers }: Survey, current: ReadonlyArray<Reached>): ReadonlyArray<Reached> => {
  const cost = ({ copy, isLeaving, room, silent }: Peer): number =>
    8 * silent.filter((each) => Layout.includes(peers, each)).length + 4 * Number(room <= 0) + 2 * Number(isLeaving) +
    Number(copy !== latest?.active[0]?.copy)
  return current.toSorted((a, b) => cost(a) - cost(b))
}

/** Keeps the active holders that can stay, and adds others, preferably on other machines. */
const chooseStaying = ({ latest }: Survey, current: ReadonlyArray<Peer>, usable: ReadonlyArray<Peer>): Array<Peer> => {
  const willing = usable.filter(({ isLeaving }) => !isLeaving)
  const incumbents = willing.filter((peer) =>
    current.includes(peer) || Layout.includes(latest?.active ?? [], peer.copy)
  )
  const staying = incumbents.filter(({ room }) => room > 0).slice(0, Layout.copies)
  const cost = ({ host, state }: Peer): number =>
    2 * staying.filter((each) => each.host === host).length + Number(state === undefined)
  const spares = willing.filter((peer) =>
    !incumbents.includes(peer) && peer.room > 2 * Math.max(0, (current[0]?.bytes ?? 0) - peer.bytes) + headroomBytes
  )
  while (staying.length < Layout.copies && spares.length > 0) {
    staying.push(...spares.sort((a, b) => cost(a) - cost(b)).splice(0, 1))
  }
  return staying.length >= 2 ? staying : [...staying, ...incumbents.filter(({ room }) => room <= 0)]
}

const isRunning = ({ latest, peers }: Survey): boolean =>
  latest !== undefined && peers.every(({ copy, isStalled, state }) => {
    if (!Layout.includes(Layout.holders(latest), copy)) return true
    if (isStalled || (state?.promised ?? 0) > latest.term) return false
    return !Layout.includes(latest.active, copy) || (state?.isWarm === true && state.layout?.id === latest.id)
  })

/** `nonce` makes the term's ID unique. */
export const plan = (survey: Survey, nonce: string): Plan => {
  const { latest, peers } = survey
  const awaited = Quorum.awaited(survey)
  if (awaited.length > 0) {
    return wait(`it is waiting for ${namesOf(awaited)}; if a node is gone for good, run \`shoal forget NAME\``)
  }
  const current = rank(survey, Quorum.current(survey))
  if (latest !== undefined && current.length === 0 && !survey.recovers) {
    const down = latest.active.filter(({ node }) => !peers.some((peer) => peer.node === node))
    const cause = down.length > 0
      ? `no complete, current copy is running; start ${namesOf(down)}`
      : `no complete, current copy is left on ${namesOf(latest.active)}; bring one back`
    return wait(`${cause}, or accept the loss with \`shoal kv recover\``)
  }
  const history = historyOf(current.map(({ state }) => state))
  const others = Quorum.copiesIn(survey).filter((peer) => !current.includes(peer))
  const diverged = others.filter(({ state }) => !CopyState.supersedes(history, state))
  const isConnected = ({ copy }: Peer): boolean => current[0]?.silent.includes(copy) !== true
  const usable = [...new Set([...current, ...peers])].filter((_) =>
    isConnected(_) && !Layout.includes(diverged, _.copy)
  )
  const staying = chooseStaying(survey, current, usable)
  const isCovered = staying.length > 0 && staying.every(({ copy }) => Layout.includes(current, copy))
  const departing = current.filter((peer, i) => !isCovered && isConnected(peer) && (i === 0 || peer.room > 0))
  const active = usable.filter((peer) => staying.includes(peer) || Layout.includes(departing, peer.copy))
  if (active.length === 0) return wait("no node has room for it; free some disk space")
  const full = diverged.some(isConnected) ? active.filter(({ room }) => room <= 0) : []
  if (full.length > 0) {
    return wait(`the copy on ${namesOf(diverged)} must be merged; free some disk space on ${namesOf(full)}`)
  }
  const absent = (latest === undefined ? [] : Layout.holders(latest)).filter((seat) =>
    !Layout.includes(active, seat.copy) && !Quorum.isForgotten(survey, seat) && !Quorum.isLost(survey, seat) &&
    !peers.some(({ copy, isLeaving }) => copy === seat.copy && isLeaving)
  )
  const term = 1 + Math.max(latest?.term ?? 0, ...peers.map(({ state }) => state?.promised ?? 0))
  const layout: Layout.Layout = {
    term,
    id: `${term}-${nonce}`,
    bases: [...new Set(current.flatMap(({ state }) => state.layout?.id ?? []))],
    active: active.map(toSeat),
    absent: absent.slice(0, Math.max(0, Layout.copies - active.length)),
    diverged: diverged.filter(isConnected).map(toSeat)
  }
  const wantsMore = staying.filter(({ room }) => room > 0).length < Layout.copies
  if (latest !== undefined && Layout.signature(latest) === Layout.signature(layout) && isRunning(survey)) {
    const isSafe = isCovered && staying.length === Layout.copies && diverged.length === 0
    return { _tag: "Keep", wantsMore, surplus: isSafe ? others.filter(({ isLeaving }) => !isLeaving) : [] }
  }
  const involved = [...[layout, ...Quorum.layouts(survey)].flatMap(Layout.holders), ...layout.diverged, ...current]
  const participants = peers.filter(({ copy }) => Layout.includes(involved, copy))
  return { _tag: "Change", wantsMore, layout, current, participants }
}
