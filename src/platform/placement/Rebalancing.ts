/** Spreads functions onto a node that has just joined or restarted. The new node asks for them, so that a large cluster
 * does not descend on it all at once, and it stops asking for good after a fixed number of passes.
 *
 * Invariants: M5 (a round surveys one sample, and each function moves at most once). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import type { Connection } from "./LocalGateway.ts"
import * as MovePlanner from "./MovePlanner.ts"
import type * as Survey from "./Survey.ts"

export interface Request {
  readonly receiver: string
  /** See `MovePlanner.Donation`. */
  readonly joinedMs: number
}

export interface Parts {
  readonly view: Effect.Effect<ClusterView>
  readonly gateway: Connection
  readonly survey: Survey.Survey
  /** Calls `donate` on another node. Returns 0 if it does not respond. */
  readonly askDonor: (id: string, request: Request) => Effect.Effect<number>
  readonly donate: (request: Request) => Effect.Effect<number>
}

export const donate = Effect.fnUntraced(function*(
  { gateway, survey, view }: Omit<Parts, "donate">,
  { joinedMs, receiver: id }: Request
) {
  const { self } = yield* view
  const nodes = gateway.index.canaries === undefined ? yield* survey.only([self, id]) : []
  const donor = nodes.find((node) => node.id === self)
  const receiver = nodes.find((node) => node.id === id)
  if (donor === undefined || receiver === undefined) return 0
  const moves = MovePlanner.donate({ donor, receiver, joinedMs, warm: (yield* gateway.warmSet) ?? [] })
  yield* Effect.forEach(moves, (move) => gateway.move(move), { concurrency: "unbounded", discard: true })
  return moves.length
})

/** Surveys a sample, and the nodes that also run the functions which this node has merely taken in. */
const look = Effect.fnUntraced(function*({ gateway, survey, view }: Parts, key: string) {
  const unsettled = ((yield* gateway.warmSet) ?? []).filter(({ settledMs }) => settledMs === undefined)
  const hosts = yield* Effect.forEach(unsettled, ({ version }) => survey.locate(version), { concurrency: 8 })
  const nodes = yield* survey.sample({ key, include: hosts.flat(), isEnough: () => true })
  // A node that an upgrade has started is not eligible to be master, and gets only a canary's calls, until it has proved
  // itself.
  const { members, self } = yield* view
  const own = members.find(({ id }) => id === self)?.meta
  const isPeer = (id: string) =>
    own?.eligible !== false || members.some((_) => _.id === id && _.meta?.release === own.release)
  return nodes.filter(({ id }) => isPeer(id))
})

/** The pause between rounds while a node is short of CPU, because each move costs a start. */
const shortagePauseMs = 30_000

/** Runs rounds until the sample has nothing more to move. Returns the number of attempted moves. */
const settle = Effect.fnUntraced(function*(parts: Parts, key: string, joinedMs: Effect.Effect<number>) {
  const { self } = yield* parts.view
  const exhausted = new Set<string>()
  const nameOf = ({ donor, receiver }: MovePlanner.Transfer): string => `${donor} ${receiver}`
  let total = 0
  while (parts.gateway.index.canaries === undefined) {
    const nodes = yield* look(parts, key)
    const open = MovePlanner.transfers(nodes, self).filter((each) => !exhausted.has(nameOf(each)))
    if (open.length === 0) break
    yield* Effect.forEach(
      MovePlanner.pace(open),
      Effect.fnUntraced(function*(transfer) {
        const request = { receiver: transfer.receiver, joinedMs: yield* joinedMs }
        const moved = yield* transfer.donor === self ? parts.donate(request) : parts.askDonor(transfer.donor, request)
        if (moved === 0) exhausted.add(nameOf(transfer))
        total += moved
      }),
      { concurrency: "unbounded" }
    )
    const isShortOfCpu = nodes.some(({ cpuShortage }) => cpuShortage !== undefined)
    yield* Effect.sleep(isShortOfCpu ? shortagePauseMs : MovePlanner.roundPauseMs)
  }
  return total
})

/** Begins once `ready` completes. An upgrade that is in progress replaces nodes, so rebalancing waits for its end. */
export const run = Effect.fnUntraced(function*(parts: Parts, ready: Effect.Effect<void>) {
  const { gateway } = parts
  const monotonicMs = Effect.map(Clock.monotonicTimeNanos, (nanos) => Number(nanos) / 1e6)
  const joinedAt = yield* monotonicMs
  const joinedMs = Effect.map(monotonicMs, (now) => now - joinedAt)
  yield* ready
  if (!gateway.index.hasFunctions) return
  const { bootId } = yield* parts.view
  let total = 0
  let pass = 0
  while (pass < MovePlanner.passPausesMs.length) {
    yield* Effect.sleep(MovePlanner.passPausesMs[pass] ?? 0)
    const wasUpgrading = gateway.index.canaries !== undefined
    yield* gateway.index.hasNoUpgrade.await
    if (wasUpgrading) pass = 0
    total += yield* settle(parts, `${bootId} ${pass}`, joinedMs)
    pass = gateway.index.canaries === undefined ? pass + 1 : 0
  }
  if (total > 0) yield* Effect.annotateLogs(Effect.logInfo("finished rebalancing functions"), { attempts: total })
})
