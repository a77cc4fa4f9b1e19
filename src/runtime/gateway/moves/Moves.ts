/** Moves functions from this node to others: starts the successor, switches the calls, and then stops the old instance.
 * The control plane's `Mover` decides what moves where, and the target's `Warmer` decides when it starts.
 *
 * Invariants: F3 (an old instance finishes its calls), M5 (every wait is bounded). */
import * as Lifecycle from "../../../contract/Lifecycle.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Twins from "../../../contract/protocol/Twins.ts"
import type * as Warm from "../../../contract/protocol/Warm.ts"
import * as Clock from "../../../os/Clock.ts"
import type { Pool } from "../dispatch/Call.ts"
import * as FunctionIndex from "../dispatch/FunctionIndex.ts"
import * as RouteCache from "../dispatch/RouteCache.ts"
import * as Hop from "../forward/Hop.ts"
import * as InstancePolicy from "../instances/InstancePolicy.ts"
import type { Slot } from "../instances/Slot.ts"
import { CanaryCopies } from "./CanaryCopies.ts"
import { Copies, type Options } from "./Copies.ts"
import { Rotations } from "./Rotations.ts"
import { patienceMs, type Request, Warmer } from "./Warmer.ts"
import * as WarmSet from "./WarmSet.ts"

const pollMs = 100
/** How long a successor's route may take to reach the routing table, and an old instance to become idle. */
const switchMs = 3000
/** How long a move for the sake of balance waits for a pause between calls before it begins. */
const pauseMs = 500
/** The master sends each change to all replicas within this time. */
const replicationMs = 200
/** How long a request may wait in the target's queue. */
const queueMs = 120_000
/** A function that a client has called through this node within this time has visitors nearby. */
const visitedMs = 60_000
/** A node uses memory for up to this long before it joins. */
const bootMs = 30_000
/** How long a leaving node gives a request to be delivered, if it does not wait for the response. */
const deliveryMs = 200
/** How often a handler that has never been dormant is asked again, and how long a listing waits for the answers. */
const inspectEveryMs = 20_000
const inspectMs = 500

export class Moves {
  readonly warmer: Warmer
  readonly canaryCopies: CanaryCopies
  readonly copies: Copies
  readonly rotations: Rotations
  readonly #options: Options
  /** The moves whose old instances may stop, by version. */
  readonly #departures = new Map<string, Warm.Move>()
  /** The pinned instances that are stopping. */
  readonly #vacating = new Set<Promise<void>>()
  /** When another node appeared on this machine. */
  #sharedAt: number | undefined
  #twinProgressAt = -Infinity
  /** Identifies the last call to `makeRoomFor` that had an effect. */
  #roomMadeFor: string | undefined

  constructor(options: Options) {
    this.#options = options
    this.warmer = new Warmer(options)
    this.copies = new Copies(options)
    this.rotations = new Rotations(options, this.warmer)
    this.canaryCopies = new CanaryCopies(options, (to, request) => this.send(to, request))
  }

  /** Whether another node runs on this machine, and shares its disk. */
  get hasTwin(): boolean {
    return this.#sharedAt !== undefined
  }

  /** Call it when the members change. */
  onMembers(members: ReadonlyArray<Link.Member>): void {
    const { dispatcher, now, self } = this.#options
    const isShared = Twins.findTwin(members, self) !== undefined
    this.#sharedAt = isShared ? this.#sharedAt ?? now() : undefined
    dispatcher.local.executor.memory?.share(isShared)
  }

  /** Lists the versions that run here or are about to. A leaving node accepts no further moves. It also lists what it
   * has evicted for its successor on this machine, which will have the memory for that. */
  async list(isLeaving: boolean): Promise<ReadonlyArray<Warm.Version>> {
    const { dispatcher: { eviction, pools }, now } = this.#options
    await this.#findDormant()
    const running = [...pools.values()].filter((pool) => pool.slots.length > 0 && pool.stage === "current")
    const displaced = isLeaving && this.#sharedAt !== undefined ? eviction.listDisplaced(this.#sharedAt - bootMs) : []
    const all = [...displaced, ...this.warmer.orphans, ...running.map((pool) => WarmSet.describe(pool, now()))]
    if (isLeaving) this.warmer.close()
    return [...new Map(all.map((warm) => [warm.version, warm])).values()]
  }

  /** Only a handler that has been dormant may start again after its idle timeout. */
  async #findDormant(): Promise<void> {
    const { dispatcher: { pools }, now } = this.#options
    const unknown = [...pools.values()].flatMap((pool) => pool.allowsLingering ? pool.slots : [])
      .filter((slot) => !slot.wasDormant && slot.inflight === 0 && now() - slot.inspectedAt >= inspectEveryMs)
    if (unknown.length === 0) return
    for (const slot of unknown) slot.inspectedAt = now()
    const answers = Promise.all(unknown.map((slot) => slot.inspect()))
    await Promise.race([answers, Clock.sleep(this.#options, inspectMs, { ref: false })])
  }

  /** Accepts a move from a peer. */
  receive(request: Request, from: Link.NodeRef): Promise<Warm.Outcome> {
    const { now, routes } = this.#options
    const { manifest: { version }, reason } = request
    // Two nodes that send each other the same version must not both stop it.
    this.#departures.delete(version)
    // Calls that arrive during the start go to the old instance at once.
    if (reason === "handover" || reason === "balance") RouteCache.add(routes, version, from, now())
    return this.warmer.warm({ ...request, from: from.id })
  }

  async move(move: Warm.Move): Promise<Warm.Outcome> {
    const { dispatcher, metrics } = this.#options
    const manifest = dispatcher.functions.versions.get(move.warm.version)
    const isCurrent = manifest !== undefined && FunctionIndex.stageOf(dispatcher.functions, manifest) === "current"
    if (!isCurrent) return "skipped"
    this.#departures.set(manifest.version, move)
    const outcome = await this.#move(dispatcher.pool(manifest), move)
    if (this.#departures.get(manifest.version) === move) this.#departures.delete(manifest.version)
    metrics.move(move.reason, outcome)
    return outcome
  }

  async #move(pool: Pool, move: Warm.Move): Promise<Warm.Outcome> {
    const { dispatcher, now } = this.#options
    const { instances, reason } = move
    const to = pool.isPinned ? dispatcher.sticky.ownerOf(pool)?.id : move.to
    if (reason === "balance") pool.settledAt = now() // Whatever the outcome, it is not tried again.
    if (to === undefined) return "skipped"
    if (reason === "balance" && !await this.#poll(() => this.#isFree(pool, to), pauseMs)) return "skipped"
    const history = pool.slots.length > 0 ? WarmSet.historyOf(pool, now()) : move.warm.history
    if (reason === "handover") this.makeRoomFor(to, reason)
    const sent = this.send(to, { manifest: pool.manifest, instances, reason, history })
    const outcome = await (this.#isTwin(to) ? this.#awaitTwin(pool, sent) : sent)
    if (outcome !== "warm" || pool.slots.length === 0 || reason === "restore") return outcome
    const isRegistered = await this.#poll(() => this.#isRegistered(pool, to))
    await Clock.sleep(this.#options, replicationMs)
    const mayStop = isRegistered && InstancePolicy.admitStop("handover", pool, "active") === "stop" &&
      await this.#poll(async () => reason === "balance" ? this.#isFree(pool, to) : pool.queue.size === 0)
    if (!this.#isReachable(to)) return "refused"
    if (!mayStop || this.#departures.get(pool.manifest.version) !== move) {
      return reason === "balance"
        ? "skipped"
        : outcome
    }
    for (const slot of pool.slots.slice()) void pool.retire(slot, `moved to ${to}`)
    return outcome
  }

  /** Asks a node to start a version, and resolves once it has. */
  send(to: string, request: Request): Promise<Warm.Outcome> {
    const { now, peers, routes, self, setTimer } = this.#options
    const { history, instances, manifest: { options, version }, reason } = request
    if (to === self || reason === "rotation") return this.warmer.warm(request)
    const node = peers.find(to)
    if (node === undefined) return Promise.resolve("refused")
    return new Promise((done) =>
      peers.open(node, Hop.encodePrewarm({ version, count: instances, move: { reason, history } }), (stream) => {
        if (stream === undefined) return done("refused")
        const cancelTimer = setTimer(queueMs + Lifecycle.checkMs(options), () => {
          stream.cancel()
          done("refused")
        }, { ref: false })
        const settle = (outcome: Warm.Outcome): void => {
          cancelTimer()
          if (outcome === "warm") RouteCache.add(routes, version, node, now())
          done(outcome)
        }
        stream.onEnd = () => settle("warm")
        stream.onError = (code) => settle(Hop.readPrewarmCode(code))
        stream.onCancel = () => settle("refused")
        stream.end()
      })
    )
  }

  /** Frees some memory for a node that replaces this one on the same machine, and has no instance to evict. */
  makeRoomFor(node: string, reason: Warm.Reason): void {
    const { dispatcher, peers } = this.#options
    const key = `${peers.find(node)?.bootId} ${reason}`
    if (this.#roomMadeFor === key || !this.#isTwin(node)) return
    this.#roomMadeFor = key
    void dispatcher.eviction.freeShare()
  }

  /** Stops a pinned instance whose function now belongs on the node `to`, and then starts it there. */
  vacate(pool: Pool, slot: Slot, to: string): void {
    const { dispatcher, metrics, now } = this.#options
    const history = WarmSet.historyOf(pool, now())
    const vacating = pool.stopIfIdle(slot, "replaced by another instance").then(async (hasStopped) => {
      if (!hasStopped || pool.slots.length > 0) return
      dispatcher.local.log("info", "moving a function to the node that it is pinned to", {
        function: pool.manifest.name,
        node: to
      })
      const sent = this.send(to, { manifest: pool.manifest, instances: 1, reason: "handover", history })
      void sent.then((outcome) => metrics.move("handover", outcome))
      await Promise.race([sent, Clock.sleep(this.#options, deliveryMs)])
    })
    this.#vacating.add(vacating)
    void vacating.then(() => this.#vacating.delete(vacating))
  }

  /** Resolves once the pinned instances that are stopping have been handed over. */
  async awaitVacated(): Promise<void> {
    await Promise.all(this.#vacating)
  }

  #isTwin(node: string): boolean {
    const { self } = this.#options
    return node !== self && Twins.machineOf(node) === Twins.machineOf(self)
  }

  /** A successor on this machine may lack the memory until this node has exited, and keeps the request until then. So this
   * node waits only while it has an instance to serve calls with, and its successor makes progress. */
  async #awaitTwin(pool: Pool, sent: Promise<Warm.Outcome>): Promise<Warm.Outcome> {
    const { dispatcher: { local: { executor } }, now } = this.#options
    const stallMs = (): number =>
      patienceMs + Lifecycle.startupMs(pool.manifest.options) +
      (executor.cpuShortage === undefined ? 0 : Lifecycle.maxCpuWaitMs)
    this.#twinProgressAt = now()
    do {
      const outcome = await Promise.race([sent, Clock.sleep(this.#options, deliveryMs)])
      if (outcome === "warm") this.#twinProgressAt = now()
      if (outcome !== undefined) return outcome
    } while (pool.slots.length > 0 && now() - this.#twinProgressAt < stallMs())
    return "skipped"
  }

  /** Whether a move for the sake of balance would cost nothing. */
  async #isFree(pool: Pool, to: string): Promise<boolean> {
    const { now, peers } = this.#options
    const isNearVisitors = pool.locality.isWanted(peers.distanceMs(to)) && now() - pool.balancer.calledAt < visitedMs
    const isUnused = () => pool.queue.size + pool.starting === 0 && !pool.isHeld(now())
    if (pool.slots.length === 0 || isNearVisitors || !isUnused()) return false
    const countCalls = () => pool.slots.reduce((sum, { calls }) => sum + calls, 0)
    const before = countCalls()
    const activities = await Promise.all(pool.slots.map((slot) => slot.inspect()))
    return isUnused() && countCalls() === before &&
      activities.every((activity) => InstancePolicy.admitStop("balance", pool, activity) === "stop")
  }

  /** Once the routing table lists the successor, no lookup can find the version without an instance. */
  async #isRegistered({ manifest: { version } }: Pool, to: string): Promise<boolean> {
    const { dispatcher: { local: { link } }, locateMs } = this.#options
    const found = await link.ask("locate", version, locateMs)
    if (found?.lease === "granted") link.notify("leaseEnd", version)
    return found?.lease === "none" && found.nodes.some(({ id }) => id === to)
  }

  #isReachable(id: string): boolean {
    const { peers } = this.#options
    const node = peers.find(id)
    return node !== undefined && peers.load(node) >= 0
  }

  #poll(holds: () => Promise<boolean>, withinMs = switchMs): Promise<boolean> {
    return Clock.poll(this.#options, holds, { everyMs: pollMs, withinMs })
  }
}
