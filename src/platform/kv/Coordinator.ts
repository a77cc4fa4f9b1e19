/** Reviews the holders on the master: surveys the nodes, and carries out the `Planner`'s decision. */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Result from "effect/Result"
import * as Batcher from "../../library/actor/Batcher.ts"
import { sequenceAt } from "../../library/cluster/state/HybridClock.ts"
import * as Bounded from "../../os/Bounded.ts"
import { median } from "./Contacts.ts"
import { isComplete } from "./CopyState.ts"
import * as Founding from "./Founding.ts"
import type { Handlers } from "./KvRpc.ts"
import { KvError, type Report, type Review, stale, type Status } from "./KvSchemas.ts"
import * as KvStatus from "./KvStatus.ts"
import * as Latencies from "./Latencies.ts"
import * as Layout from "./Layout.ts"
import * as Planner from "./Planner.ts"
import * as Quorum from "./Quorum.ts"
import * as StoreView from "./StoreView.ts"
import * as TermChange from "./TermChange.ts"
import * as Triage from "./Triage.ts"

/** A report's times are converted to offsets from this node's monotonic clock. */
type Responses = Map<string, Result.Result<Report, KvError>>

interface Memory {
  readonly forgotten: Set<string>
  /** The nodes that have said that they have a copy. */
  readonly callers: Set<string>
  /** When each slow node was last measured. */
  readonly slow: Map<string, number>
}

/** A holder that is silent for this long is left out. */
const surveyTimeoutMs = 4000
const suspectTimeoutMs = 2000
const suspectPollMs = 100
const salvageTimeoutMs = 600_000
const redialMs = 500
const candidatesPerRound = 6
const maxSurveyed = 24
const maxRemembered = 64
const maxChanges = 3
/** How long a node that was replaced for being slow stays the last choice. */
const slowForMs = 3_600_000

const randomId = Effect.map(Random.nextIntBetween(0, 36 ** 8), (number) => number.toString(36))

/** Ends the wait for a node early once gossip or the election has lost it too. */
const giveUp = Effect.fnUntraced(function*(store: StoreView.StoreView, node: string): Effect.fn.Return<never, KvError> {
  yield* Effect.sleep(suspectTimeoutMs)
  while (node !== store.view.lost && StoreView.isAlive(store.view, node)) yield* Effect.sleep(suspectPollMs)
  return yield* new KvError({ reason: "unreachable", message: `cannot reach ${node}: timed out` })
})

const ask = (store: StoreView.StoreView, responses: Responses, node: string, began: number): Effect.Effect<unknown> =>
  store.call(node, (peer) => peer.KvReport({}), { timeoutMs: surveyTimeoutMs, confirmsExit: true }).pipe(
    Effect.raceFirst(giveUp(store, node)),
    // A crash first closes the connection. Only a new one can reveal the exit, which spares the wait for a timeout.
    Effect.retry({ times: 2, while: ({ reason }) => reason === "unreachable" && store.now() < began + redialMs }),
    Effect.map(({ storeTime, wallTime, ...report }) => {
      store.learn(report.known)
      return { ...report, wallTime: wallTime - store.now(), storeTime: storeTime && storeTime - store.now() }
    }),
    Effect.result,
    Effect.map((response) => responses.set(node, response))
  )

const reportsIn = (responses: Responses): ReadonlyArray<Report & { readonly node: string }> =>
  [...responses].flatMap(([node, response]) => Result.isSuccess(response) ? [{ ...response.success, node }] : [])

/** If two nodes have the same copy, one is a clone, and gets a new ID. */
const toPeers = (
  { known, view }: StoreView.StoreView,
  responses: Responses,
  nonce: string
): ReadonlyArray<Quorum.Peer> => {
  const reports = reportsIn(responses).filter(({ condition, failure }) =>
    failure === undefined || condition === "stalled"
  )
  return reports.map((report, i) => {
    const same = reports.filter(({ state }) => state !== undefined && state.copy === report.state?.copy)
    const owner = same.find(({ node }) => known?.active.some((seat) => seat.node === node)) ?? same[0]
    const host = view.members.find(({ id }) => id === report.node)?.address.host ?? ""
    return { ...report, host, copy: owner === report && report.state ? report.state.copy : `${nonce}${i}` }
  })
}

/** The nodes that may have a copy, apart from those that would only time out. */
const holdersToAsk = (
  { self, view }: StoreView.StoreView,
  survey: Quorum.Survey,
  { callers }: Memory
): ReadonlyArray<string> => {
  const layouts = Quorum.layouts(survey)
  const named = (seats: ReadonlyArray<Layout.Seat>, id: string): boolean => seats.some(({ node }) => node === id)
  const needed = layouts.flatMap(({ active, diverged }) => [...active, ...diverged])
  return view.members.filter(({ id, status }) =>
    ((callers.has(id) || named(needed, id)) && (status !== "dead" || id === self)) ||
    (status === "alive" && named(layouts.flatMap(Layout.holders), id))
  ).map(({ id }) => id)
}

/** Lists one node of each new machine first. */
const candidatesToAsk = (
  { view }: StoreView.StoreView,
  { peers }: Quorum.Survey,
  responses: Responses
): ReadonlyArray<string> => {
  const hosts = new Set(peers.filter(({ isLeaving }) => !isLeaving).map(({ host }) => host))
  const nodes = StoreView.candidates(view).filter(({ id }) => !responses.has(id))
  const distinct = nodes.filter(({ address: { host } }) => !hosts.has(host) && hosts.add(host))
  return [...new Set([...distinct, ...nodes])].slice(0, candidatesPerRound).map(({ id }) => id)
}

/** Updates the slow nodes from the primary's report. A new term has no measurements at first, so they are remembered. */
const trackSlow = ({ slow }: Memory, responses: Responses, now: number): ReadonlySet<string> => {
  const latencies = reportsIn(responses).find((report) => report.latencies !== undefined)?.latencies ?? []
  for (const [node, measuredAt] of slow) {
    if (now > measuredAt + slowForMs || latencies.some((latency) => latency.node === node)) slow.delete(node)
  }

  const found = Latencies.findSlow(latencies)
  if (found !== undefined) Bounded.set(slow, found, now, maxRemembered)
  return new Set(slow.keys())
}

/** A store's only holder does not respond while it verifies its file. */
const isExpected = (response: Result.Result<Report, KvError> | undefined): boolean =>
  response !== undefined && Result.match(response, {
    onSuccess: ({ condition, isLeaving }) => condition !== undefined && !isLeaving,
    onFailure: ({ reason }) => reason === "unreachable"
  })

/** Asks more nodes until the plan needs no others. Each response can reveal a later layout, with other holders. */
const decide = Effect.fnUntraced(function*(store: StoreView.StoreView, memory: Memory, recovers: boolean) {
  const responses: Responses = new Map()
  const nonce = yield* randomId
  let hasAskedAgain = false
  while (true) {
    // A node that is busy verifying its file is easily suspected for a moment, and is then not asked.
    const suspects = store.view.members.filter(({ meta, status }) => meta !== undefined && status === "suspect").map((
      { id }
    ) => id)
    const running = [...StoreView.candidates(store.view).map(({ id }) => id), ...suspects]
    const all: Quorum.Survey = {
      latest: store.known,
      peers: toPeers(store, responses, nonce),
      forgotten: memory.forgotten,
      recovers,
      running: new Set(running),
      expected: running.filter((node) =>
        responses.has(node) ? isExpected(responses.get(node)) : suspects.includes(node)
      ),
      slow: trackSlow(memory, responses, store.now())
    }
    const hasResponded = (node: string): boolean => responses.get(node)?._tag === "Success"
    const mayPlan = store.known !== undefined || recovers || Founding.mayCreate(store, hasResponded)
    const electors = mayPlan ? [] : Founding.electors(store).filter((node) => !hasResponded(node))
    const { plan, survey } = mayPlan
      ? Triage.decide(all, nonce)
      : { survey: all, plan: Planner.wait(Founding.describeWait(electors)) }

    const holders = [
      ...new Set([...holdersToAsk(store, survey, memory), ...electors.filter((node) => all.running.has(node))])
    ].filter((node) => !responses.has(node))
    const wantsCandidates = holders.length === 0 && plan.wantsMore && responses.size < maxSurveyed
    let nodes = wantsCandidates ? candidatesToAsk(store, survey, responses) : holders
    if (nodes.length === 0 && plan._tag === "Wait" && !hasAskedAgain) {
      // If another master has started a term during the survey, the earlier reports make its copies look outdated.
      hasAskedAgain = true
      nodes = reportsIn(responses).filter(({ state }) => state && Layout.isLater(store.known, state.layout))
        .map(({ node }) => node)
    }
    if (nodes.length === 0) return { plan, survey, responses }

    const began = store.now()
    yield* Effect.forEach(nodes, (node) => ask(store, responses, node, began), {
      concurrency: "unbounded",
      discard: true
    })
    // A pause makes healthy nodes time out, and outdates the other responses.
    if (store.now() > began + 1.25 * surveyTimeoutMs) return yield* stale("the master was paused")
  }
})

/** The store's time continues if a holder has kept running. Otherwise, a clock that is behind the last write loses a tie. */
const clockOf = (
  store: StoreView.StoreView,
  { current }: Planner.Change,
  peers: ReadonlyArray<Quorum.Peer>
): number => {
  const clocks = peers.map(({ wallTime }) => wallTime)
  const plausible = clocks.filter((offset) => sequenceAt(store.now() + offset) >= (current[0]?.state.sequence ?? 0))
  return median(current.flatMap(({ storeTime }) => storeTime ?? [])) ??
    median(clocks.length === 2 && plausible.length === 1 ? plausible : clocks) ?? 0
}

/** Has the holders that set their files aside rescue the intact rows. */
const salvage = (store: StoreView.StoreView): Effect.Effect<unknown, KvError> =>
  Effect.forEach(
    store.known?.active.filter(({ node }) => StoreView.isAlive(store.view, node)) ?? [],
    ({ node }) =>
      Effect.flatMap(
        randomId,
        (copy) => store.call(node, (peer) => peer.KvSalvage({ copy }), { timeoutMs: salvageTimeoutMs })
      ),
    { concurrency: "unbounded" }
  )

const change = Effect.fnUntraced(
  function*(store: StoreView.StoreView, plan: Planner.Change, survey: Quorum.Survey) {
    const { latest, peers } = survey

    // A silent holder may still be serving reads, so the new term must outwait its lease.
    const unfenced = (latest?.active ?? [])
      .filter((seat) => !Layout.includes(peers, seat.copy) && !Quorum.isLost(survey, seat)).map(({ copy }) => copy)
    const layout = yield* TermChange.run(store, plan, { unfenced, offset: clockOf(store, plan, peers) })
    store.learn(layout)

    const isContinued = latest === undefined || Quorum.activeIn(survey).some(({ state }) => isComplete(state))
    yield* Effect.annotateLogs(
      isContinued
        ? Effect.logInfo("the key-value store has new holders")
        : Effect.logWarning("the key-value store continues without its latest copy, and may lack writes"),
      { term: layout.term, holders: layout.active.map(({ node }) => node).join() }
    )
  }
)

const pass = Effect.fnUntraced(function*(
  store: StoreView.StoreView,
  memory: Memory,
  reviews: ReadonlyArray<Review>
): Effect.fn.Return<Status, KvError> {
  const creates = reviews.some((review) => review.creates)
  const recovers = reviews.some((review) => review.recovers)
  const rescue = recovers ? yield* Effect.result(salvage(store)) : undefined
  if (rescue?._tag === "Failure") {
    return { ...KvStatus.unused, obstacle: `${rescue.failure.message}; fix that or stop the node, and try again` }
  }

  // Each change is followed by another survey, so that the status describes the new term.
  for (let changes = 0; changes < maxChanges && StoreView.isCoordinator(store.view); changes++) {
    if (store.known === undefined && !creates && memory.callers.size === 0) return KvStatus.unused
    const { plan, responses, survey } = yield* decide(store, memory, recovers)
    for (const node of responses.keys()) {
      if (!survey.peers.some((peer) => peer.node === node && peer.state !== undefined)) memory.callers.delete(node)
    }
    if (plan._tag === "Change") {
      yield* change(store, plan, survey)
      continue
    }

    // A forgotten node that responds is a holder like any other.
    for (const { node } of survey.peers) memory.forgotten.delete(node)
    for (const { node, state } of plan._tag === "Keep" ? plan.surplus : []) {
      yield* store.call(node, (peer) => peer.KvDiscard({ copy: state.copy, over: state.promised }), {
        timeoutMs: surveyTimeoutMs
      })
    }

    return KvStatus.make(survey, plan, reportsIn(responses))
  }
  return yield* stale()
})

/** Each response comes from a pass that began after the request. */
export const make = (
  store: StoreView.StoreView,
  publish: (status: Status) => Effect.Effect<void>
): Handlers["KvReview"] => {
  const memory: Memory = { forgotten: new Set(), callers: new Set(), slow: new Map() }
  const passes = Batcher.make({
    run: (reviews: ReadonlyArray<Review>) =>
      pass(store, memory, reviews).pipe(
        Effect.tap(publish),
        Effect.tapError(({ message: cause }) =>
          Effect.annotateLogs(Effect.logDebug("a key-value review failed"), { cause })
        ),
        Effect.tapDefect((defect) => Effect.logError("a background task failed", defect)),
        Effect.map((status) => reviews.map(() => status))
      ),
    sizeOf: () => 1024,
    overflow: stale,
    fork: store.fork
  })
  return ({ after, review }) =>
    Effect.suspend(() => {
      if (!StoreView.isCoordinator(store.view)) return stale(`${store.self} is not the master`)
      if (review.from !== undefined) Bounded.trim(memory.callers.add(review.from), maxRemembered)
      if (review.forget !== undefined) Bounded.trim(memory.forgotten.add(review.forget), maxRemembered)
      if (after === undefined) return passes.submit(review)

      // The caller only needs a later layout, which may come before the pass ends.
      const isLater = (store.known?.term ?? 0) > after
      const redirect = Effect.flatMap(
        isLater ? Effect.void : store.superseded(store.known),
        () => new KvError({ reason: "stale", message: "its holders have changed", layout: store.known })
      )
      return Effect.raceFirst(passes.submit(review), redirect)
    })
}
