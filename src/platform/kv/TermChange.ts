/** Starts a term: fences the copies, gives the current ones the same last batch, and installs the layout. The master can
 * fail at any step, and the next review starts over.
 *
 * Invariants: K2 (a term starts only after a majority of the last term's holders have stopped accepting its writes). */
import * as Effect from "effect/Effect"
import * as CopyState from "./CopyState.ts"
import { type KvError, stale } from "./KvSchemas.ts"
import * as Layout from "./Layout.ts"
import * as Planner from "./Planner.ts"
import type { Peer } from "./Quorum.ts"
import type { StoreView } from "./StoreView.ts"

export interface Options {
  /** The active copies that may be serving reads, but cannot be fenced. */
  readonly unfenced: ReadonlyArray<string>
  /** The store's time minus this node's monotonic time. */
  readonly offset: number
}

interface Fenced extends Layout.Seat {
  readonly state: CopyState.CopyState
}

const all = { concurrency: "unbounded" } as const
/** Leaves time for a lease to expire. */
const limit = { timeoutMs: 6000 }

/** Returns the copies that end up equal to the first. */
const equalize = Effect.fnUntraced(function*(store: StoreView, term: string, current: ReadonlyArray<Fenced>) {
  const [best] = current
  const isEqual = ({ state }: Fenced): boolean => state.sequence === best?.state.sequence
  if (best === undefined || current.every(isEqual)) return current
  const batch = yield* store.call(best.node, (peer) => peer.KvLastBatch({}), limit)
  return yield* Effect.filter(
    current,
    (each) =>
      isEqual(each) ? Effect.succeed(true) : store.call(each.node, (peer) => peer.KvCatchUp({ term, batch }), limit),
    all
  )
})

export const run = Effect.fnUntraced(function*(
  store: StoreView,
  { current, fillDelayMs, layout: proposed, participants }: Planner.Change,
  { offset, unfenced }: Options
): Effect.fn.Return<Layout.Layout, KvError> {
  const voters = store.known === undefined ? [] : Layout.holders(store.known)
  const prepare = ({ copy, node, state }: Peer): Effect.Effect<Fenced, KvError> => {
    const over = state?.promised ?? 0
    const payload = { layout: proposed, copy, over, unfenced: Layout.includes(voters, copy) ? unfenced : [] }
    return Effect.map(store.call(node, (peer) => peer.KvPrepare(payload), limit), (state) => ({ copy, node, state }))
  }

  // 1. Fence the copies. The running term continues while new holders create their files.
  const added = yield* Effect.forEach(participants.filter(({ state }) => state === undefined), prepare, all)
  const fenced = [
    ...added,
    ...yield* Effect.forEach(participants.filter(({ state }) => state !== undefined), prepare, all)
  ]

  // The plan rests on the survey, which another master may have overtaken.
  const hasMoved = fenced.some(({ copy, state }) =>
    state.layout?.id !== participants.find((each) => each.copy === copy)?.state?.layout?.id
  )
  if (hasMoved) return yield* stale("another master has started a term")

  // 2. Share the last batch. It may have reached only some copies, and a read may already have returned it.
  const sources = fenced.filter(({ copy }) => Layout.includes(current, copy)).sort((a, b) =>
    CopyState.compare(a.state, b.state)
  )
  const history = Planner.historyOf(sources.map(({ state }) => state))
  const sequence = sources[0]?.state.sequence ?? 0
  const equal = current.length === 0 ? proposed.active : yield* equalize(store, proposed.id, sources)
  const [primary, ...complete] = proposed.active.filter(({ copy }) => Layout.includes(equal, copy))
  const incomplete = proposed.active.filter(({ copy }) => !Layout.includes(equal, copy))

  // An incomplete copy is overwritten, so it must have no acknowledged write of its own.
  const isSafe = fenced.every(({ copy, state }) =>
    !Layout.includes(incomplete, copy) || CopyState.supersedes(history, state)
  )
  if (primary === undefined || !isSafe) return yield* stale("a copy has changed since the survey")

  // 3. Install the layout.
  const layout = { ...proposed, active: [primary, ...complete, ...incomplete] }
  const now = (): number => store.now() + offset
  const install = (seats: ReadonlyArray<Layout.Seat>, history?: CopyState.History) =>
    Effect.forEach(
      seats,
      ({ node }) =>
        store.call(node, (peer) => peer.KvInstall({ layout, sequence, history, fillDelayMs, now: now() }), limit),
      all
    )
  // The primary starts at once, so the others must be ready.
  yield* install(complete, history)
  yield* install(incomplete)
  yield* install([primary], history)
  return layout
})
