/** Keeps functions warm while the cluster changes. It carries out `MovePlanner`'s plans through this node's gateway: when
 * the node stops, returns, evicts a function, or has more than its share. Each node moves only its own functions, so no
 * move depends on the master.
 *
 * Invariants: M5 (a version is offered to at most `maxTargets` nodes, and every request has a timeout). */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Twins from "../../contract/protocol/Twins.ts"
import * as Warm from "../../contract/protocol/Warm.ts"
import * as Background from "../../library/actor/Background.ts"
import type { ClusterView } from "../../library/cluster/state/ClusterView.ts"
import type { Store } from "../../library/cluster/Store.ts"
import * as Bounded from "../../os/Bounded.ts"
import { abridge } from "../../os/text/Phrase.ts"
import type { Connection } from "./LocalGateway.ts"
import * as MovePlanner from "./MovePlanner.ts"
import * as Rebalancing from "./Rebalancing.ts"
import * as SavedWarmSet from "./SavedWarmSet.ts"
import type * as Survey from "./Survey.ts"

/** The longest that a stop waits for its functions to start elsewhere. */
const stopMs = 7000
/** The longest that a node keeps serving its functions while an upgrade waits to replace it. */
const evacuationMs = 120_000
const maxTargets = 3
/** How many nodes a node asks for room at a time. */
const maxSample = 32
/** How long to collect refusals before planning again. */
const replanMs = 100
/** Pausing between relocations limits how often a node polls its peers for load statistics. */
export const relocatePauseMs = 1000
export const fullClusterPauseMs = 10_000
/** How long after a change the warm set is saved, and how often while only its call history changes. */
const saveDelayMs = 3000
const refreshMs = 30_000
const maxCold = 4096
const maxNamed = 10

/** How long a node waits before it restores its saved warm set, in milliseconds. */
export const RestoreDelay = Context.Reference<number | "off">("shoal/placement/RestoreDelay", { defaultValue: () => 0 })

export interface Parts extends Omit<Rebalancing.Parts, "donate"> {
  readonly store: Store["Service"]
  /** Completes once the node knows its functions, and where they run. It `isCutOff` if it has given up waiting for its
   * former peers. */
  readonly ready: Effect.Effect<{ readonly isCutOff: boolean }>
}

export class Mover extends Context.Service<Mover, {
  /** Saves the warm set, and moves it to other nodes. They finish the starts that outlast `stopMs`. */
  readonly handOver: Effect.Effect<void>
  /** Like `handOver`, but waits for slow starts, because the node is still serving calls. */
  readonly evacuate: Effect.Effect<void>
  /** Sends a few functions to a node that has less than its share. Returns how many it has tried to move. */
  readonly donate: (request: Rebalancing.Request) => Effect.Effect<number>
}>()("shoal/placement/Mover") {}

/** State shared by the mover's fibers. */
interface State extends Parts {
  /** The versions that belong to the warm set but do not run here, because they are not restored yet or have been handed
   * over, and when each was described. */
  readonly cold: Map<string, { readonly warm: Warm.Version; readonly at: number }>
  /** How far this node has got with handing over each version. */
  readonly handedOver: Outcomes
  /** Whether the saved set lists any version. */
  hasSaved: boolean
}

type Outcomes = Map<string, Warm.Outcome | "pending">

type Plan = (request: MovePlanner.Request) => ReadonlyArray<Warm.Move>

const rank = (view: ClusterView, gateway: Connection, nodes: Survey.Nodes): ReadonlyArray<MovePlanner.Node> => {
  const releases = new Map(view.members.map(({ id, meta }) => [String(id), meta?.release]))
  return nodes.map((node) => ({
    ...node,
    standing: MovePlanner.standingOf(releases.get(node.id), gateway.index.canaries)
  }))
}

/** Carries out a plan, and plans again for the versions that a node has refused. Returns the nodes that it has surveyed
 * last. */
const carryOut = Effect.fnUntraced(function*(
  { gateway, survey, view }: Parts,
  warm: ReadonlyArray<Warm.Version>,
  options: {
    readonly plan: Plan
    readonly key: string
    readonly include?: Survey.Sample["include"]
    /** Receives each version's latest outcome, or `pending` once it has been offered to a node. */
    readonly outcomes?: Outcomes
  }
) {
  const { include = [], key, outcomes, plan } = options
  const results = yield* Queue.bounded<{ readonly move: Warm.Move; readonly outcome: Warm.Outcome }>(warm.length)
  const tried = new Map<string, ReadonlyArray<string>>()
  let nodes: Survey.Nodes = []
  let pending = 0
  for (let todo = warm;;) {
    if (todo.length > 0) {
      const current = yield* view
      const { self } = current
      const isEnough = (found: Survey.Nodes) => MovePlanner.isEnough(found, todo)
      const twin = Twins.findTwin(current.members, self)?.id
      nodes = yield* survey.sample({ key, include: [twin, ...include], isEnough, limit: maxSample })
      for (const move of plan({ self, nodes: rank(current, gateway, nodes), warm: todo, tried })) {
        pending++
        outcomes?.set(move.warm.version, "pending")
        const report = (outcome: Warm.Outcome) => Queue.offer(results, { move, outcome })
        yield* Effect.forkChild(Effect.flatMap(gateway.move(move), report), { startImmediately: true })
      }
    }
    if (pending === 0) return nodes
    const first = yield* Queue.take(results)
    if (first.outcome === "refused" || first.outcome === "failed") yield* Effect.sleep(replanMs)
    const ended = [first, ...yield* Queue.clear(results)]
    pending -= ended.length
    todo = ended.flatMap(({ move, outcome }) => {
      const targets = [...tried.get(move.warm.version) ?? [], move.to]
      tried.set(move.warm.version, targets)
      // A version that does not load on two nodes is unlikely to load on a third.
      const isOver = outcome === "warm" || outcome === "skipped" || (outcome === "failed" && targets.length > 1)
      outcomes?.set(move.warm.version, outcome)
      return isOver || targets.length >= maxTargets ? [] : [move.warm]
    })
  }
})

const remember = Effect.fnUntraced(function*({ cold }: State, versions: ReadonlyArray<Warm.Version>) {
  const at = yield* Clock.currentTimeMillis
  for (const warm of versions) Bounded.set(cold, warm.version, { warm, at }, maxCold)
})

/** Lists the versions that are warm here, or should be. Returns undefined if the gateway does not respond. */
const list = Effect.fnUntraced(function*({ cold, gateway }: State) {
  const running = yield* gateway.warmSet
  if (running === undefined) return undefined
  const now = yield* Clock.currentTimeMillis
  for (const { version } of running) cold.delete(version)
  const waiting = Array.from(cold.values(), ({ at, warm }) => ({
    ...warm,
    history: Warm.age(warm.history, Math.max(0, now - at))
  }))
  return [...running, ...waiting]
})

const save = Effect.fnUntraced(function*(state: State, versions: ReadonlyArray<Warm.Version>, lagMs = 0) {
  const isNeeded = state.hasSaved || versions.length > 0
  state.hasSaved = true // The write may be interrupted.
  if (isNeeded) yield* SavedWarmSet.save(state.store, versions, lagMs)
  state.hasSaved = versions.length > 0
})

/** Logs the result of a plan, and names some of the functions that stay cold. */
const report = (message: string, warm: ReadonlyArray<Warm.Version>, outcomes: Outcomes): Effect.Effect<void> => {
  const { failed = [], pending = [], refused = [], skipped = [], warm: ready = [] } = Object.groupBy(
    warm,
    ({ version }) => outcomes.get(version) ?? "refused"
  )
  const name = (some: ReadonlyArray<Warm.Version>) => abridge(some.map((each) => each.name), maxNamed)
  return Effect.annotateLogs(Effect.logInfo(message), {
    functions: warm.length,
    ready: ready.length,
    ...pending.length > 0 && { stillStarting: pending.length },
    ...skipped.length > 0 && { notAwaited: skipped.length },
    ...refused.length > 0 && { noRoom: name(refused) },
    ...failed.length > 0 && { failedToStart: name(failed) }
  })
}

const handOver = Effect.fnUntraced(function*(state: State, withinMs: number) {
  const { gateway, handedOver } = state
  gateway.evacuate()
  const all = yield* list(state)
  if (all === undefined) return
  // The saved set must also have what an earlier call has moved away, in case the other nodes stop too.
  yield* remember(state, all)
  const isDone = (version: string) => handedOver.get(version) === "warm" || handedOver.get(version) === "skipped"
  const warm = all.filter(({ mobility, version }) => mobility !== "pinned" && !isDone(version))
  const { members, self } = yield* state.view
  const hasPeers = members.some(({ id, status }) => id !== self && status === "alive")
  const moving = warm.length > 0 && hasPeers
    ? Effect.timeoutOption(
      carryOut(state, warm, { plan: MovePlanner.handOver, key: self, outcomes: handedOver }),
      withinMs
    )
    : Effect.void
  yield* Effect.all([save(state, all), moving], { concurrency: 2 })
  if (warm.length > 0 && hasPeers) yield* report("handed over warm functions", warm, handedOver)
})

const restore = Effect.fnUntraced(function*(state: State) {
  const { cold, store } = state
  // A stop at this point must not overwrite the file with an empty set.
  const saved = yield* Effect.uninterruptible(Effect.tap(SavedWarmSet.load(store), (_) => remember(state, _)))
  state.hasSaved = saved.length > 0
  const delayMs = yield* RestoreDelay
  if (delayMs === "off") cold.clear()
  else if (delayMs > 0) yield* Effect.sleep(delayMs)
  const { isCutOff } = yield* state.ready
  const { members, self } = yield* state.view
  // A node that replaces another on the same machine inherits that one's functions instead.
  if (Twins.findTwin(members, self) !== undefined) cold.clear()
  // The only instance of a pinned function may be running on a peer that this node cannot reach.
  const warm = ((yield* list(state)) ?? []).filter((_) => cold.has(_.version) && !(isCutOff && _.mobility === "pinned"))
  const outcomes: Outcomes = new Map()
  if (warm.length > 0) yield* carryOut(state, warm, { plan: MovePlanner.restore, key: self, outcomes })
  cold.clear()
  const offered = warm.filter(({ version }) => outcomes.has(version) && outcomes.get(version) !== "skipped")
  if (offered.length > 0) yield* report("warmed up functions after a restart", offered, outcomes)
  if (saved.length > 0) state.gateway.warmSetChanged.openUnsafe()
})

/** Saves the warm set soon after it changes. A node without instances has no timer. */
const keepSaved = Effect.fnUntraced(function*(state: State) {
  const { warmSetChanged } = state.gateway
  let saved: string | undefined
  while (true) {
    yield* state.hasSaved ? Effect.timeoutOption(warmSetChanged.await, refreshMs) : warmSetChanged.await
    yield* Effect.sleep(saveDelayMs)
    warmSetChanged.closeUnsafe()
    const all = yield* list(state)
    const summary = all?.map(({ history, isExpired, version }) =>
      `${version} ${history.uses} ${history.isDormant} ${isExpired}`
    ).join()
    if (all === undefined || summary === saved) continue
    yield* save(state, all, refreshMs + saveDelayMs)
    saved = summary
  }
})

/** Starts the functions that this node evicts on nodes with room. Otherwise, a full node would keep evicting functions
 * and causing cold starts while other nodes sat idle. */
const relocateEvicted = Effect.fnUntraced(function*(state: State) {
  const { gateway, survey } = state
  let key: string = (yield* state.view).self
  while (true) {
    yield* gateway.hasEvicted.await
    const warm = [...gateway.evicted.values()]
    gateway.evicted.clear()
    gateway.hasEvicted.closeUnsafe()
    const { self } = yield* state.view
    const hosts = yield* Effect.forEach(warm, ({ version }) => survey.locate(version), { concurrency: 8 })
    const nodes = yield* carryOut(state, warm, { plan: MovePlanner.relocate, key, include: hosts.flat() })
    const others = nodes.filter(({ id }) => id !== self)
    // Keep a sample for as long as it has room, because its connections are open.
    if (!MovePlanner.isEnough(others, warm)) key = `${self} ${yield* Random.nextInt}`
    yield* Effect.sleep(others.every(({ isFull }) => isFull) ? fullClusterPauseMs : relocatePauseMs)
  }
})

export const make = Effect.fnUntraced(function*(parts: Parts): Effect.fn.Return<Mover["Service"], never, Scope.Scope> {
  const state: State = { ...parts, cold: new Map(), handedOver: new Map(), hasSaved: false }
  const donating = yield* Semaphore.make(1)
  const donate: Mover["Service"]["donate"] = (request) => donating.withPermit(Rebalancing.donate(parts, request))
  const hasRestored = Latch.makeUnsafe()
  const routine = yield* Effect.all([
    Background.once("warm set restore", Effect.ensuring(restore(state), hasRestored.open)),
    Background.fork("warm set saving", hasRestored.whenOpen(keepSaved(state)), { wake: parts.gateway.warmSetChanged }),
    Background.fork("rebalancing", Rebalancing.run({ ...parts, donate }, hasRestored.await)),
    Background.fork("relocation of evicted functions", relocateEvicted(state))
  ])
  const leave = (withinMs: number) => Effect.andThen(Fiber.interruptAll(routine), handOver(state, withinMs))
  const evacuation = Latch.makeUnsafe()
  const evacuating = yield* Background.once("evacuation", evacuation.whenOpen(leave(evacuationMs)))
  return {
    donate,
    evacuate: Effect.gen(function*() {
      const { members, self } = yield* parts.view
      const release = members.find(({ id }) => id === self)?.meta?.release
      // In a rollback, calls already avoid this node.
      if (MovePlanner.standingOf(release, parts.gateway.index.canaries) === "avoided") return
      yield* Effect.andThen(evacuation.open, Fiber.await(evacuating))
    }),
    handOver: Effect.andThen(Fiber.interrupt(evacuating), leave(stopMs))
  }
})
