/** Builds the master's surveys for tests. A copy has the name of its node. */
import * as CopyState from "../../../src/platform/kv/CopyState.ts"
import type * as Layout from "../../../src/platform/kv/Layout.ts"
import type * as Quorum from "../../../src/platform/kv/Quorum.ts"

const seats = (names: string) => names.split("").map((name) => ({ copy: name, node: name }))

export const layout = (active: string, absent = "", term = 5): Layout.Layout => ({
  term,
  id: `${term}-x`,
  bases: [`${term - 1}-x`],
  active: seats(active),
  absent: seats(absent),
  diverged: [],
  tiebreaker: active.slice(0, 1)
})

/** Also includes a layout that names none, as an earlier release may have stored it. */
export const withEachTiebreaker = ({ tiebreaker: _, ...rest }: Layout.Layout): ReadonlyArray<Layout.Layout> => [
  rest,
  ...rest.active.map(({ copy }) => ({ ...rest, tiebreaker: copy }))
]

/** A node without a copy. */
export const spare = (name: string, report?: Partial<Quorum.Peer>): Quorum.Peer => ({
  copy: `new ${name}`,
  node: name,
  host: name,
  bytes: 0,
  maxBytes: 2 ** 30,
  room: 2 ** 34,
  conflicts: 0,
  isLeaving: false,
  isStalled: false,
  exited: [],
  silent: [],
  wallTime: 0,
  ...report
})

/** A complete copy that has been active since its term began. */
export const holder = (
  name: string,
  layout: Layout.Layout,
  { state, ...report }: Partial<Omit<Quorum.Peer, "state">> & { state?: Partial<CopyState.CopyState> } = {}
): Quorum.Peer => ({
  ...spare(name, { copy: name, ...report }),
  state: {
    copy: name,
    promised: layout.term,
    proposed: [],
    layout,
    sequence: layout.term,
    history: { ...CopyState.noHistory, marks: layout.bases },
    isOpenSinceTerm: true,
    ...state
  }
})

export const survey = (
  latest: Layout.Layout,
  peers: ReadonlyArray<Quorum.Peer>,
  rest?: Partial<Quorum.Survey>
): Quorum.Survey => ({
  latest,
  peers,
  forgotten: new Set(),
  recovers: false,
  running: new Set(),
  expected: [],
  slow: new Set(),
  ...rest
})
