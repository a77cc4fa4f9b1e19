/** Runs the real control plane of several nodes on a simulated network, disks and clocks, without the gateway or
 * executor. `ControlFaults` injects faults and `ControlChecks` checks invariants. */
import * as NodeCrypto from "@effect/platform-node/NodeCrypto"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Problems from "../../../src/library/actor/Problems.ts"
import * as ClusterActor from "../../../src/library/cluster/ClusterActor.ts"
import * as ClusterManager from "../../../src/library/cluster/ClusterManager.ts"
import { ClusterRpc } from "../../../src/library/cluster/ClusterRpc.ts"
import * as ClusterServer from "../../../src/library/cluster/ClusterServer.ts"
import * as ControlServer from "../../../src/library/cluster/ControlServer.ts"
import * as ManagerLayer from "../../../src/library/cluster/ManagerLayer.ts"
import type * as ClusterState from "../../../src/library/cluster/state/ClusterState.ts"
import * as NodeMeta from "../../../src/library/cluster/state/NodeMeta.ts"
import * as Store from "../../../src/library/cluster/Store.ts"
import { alwaysCurrent, Trust } from "../../../src/library/cluster/Trust.ts"
import * as Membership from "../../../src/library/membership/Membership.ts"
import { Transport } from "../../../src/library/membership/Transport.ts"
import * as Peers from "../../../src/library/peers/Peers.ts"
import * as PeerServer from "../../../src/library/peers/PeerServer.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import * as SavedMembers from "../../../src/node/storage/SavedMembers.ts"
import * as Catalog from "../../../src/platform/catalog/Catalog.ts"
import * as CatalogHandlers from "../../../src/platform/catalog/CatalogHandlers.ts"
import * as CatalogNode from "../../../src/platform/catalog/CatalogNode.ts"
import { CatalogRpc } from "../../../src/platform/catalog/CatalogRpc.ts"
import * as SimDisk from "../../../src/testing/SimDisk.ts"
import { SimNet } from "../../../src/testing/SimNet.ts"
import { type Skew, World } from "../../../src/testing/World.ts"
import * as NoAssets from "../../platform/catalog/NoAssets.ts"
import * as Doors from "./Doors.ts"

export interface Services {
  readonly membership: Membership.Membership["Service"]
  readonly actor: ClusterActor.ClusterActor["Service"]
  readonly manager: ClusterManager.ClusterManager["Service"]
  readonly catalog: Catalog.Catalog["Service"]
  readonly parts: CatalogNode.CatalogNode["Service"]
  readonly state: ClusterState.ClusterState
}

/** A node's process, from start to exit. */
export interface Process {
  readonly id: Member.MemberId
  readonly ip: string
  readonly bootId: number
  readonly bornAt: number
  readonly skew: Skew
  alive: boolean
  paused: boolean
  /** Callbacks deferred while paused. */
  held: Array<() => void>
  services: Services | undefined
  fiber: Fiber.Fiber<unknown, unknown> | undefined
}

/** The event limit per virtual second. Healthy runs peak at about 1,400. */
const mostEvents = 10_000

export const ipOf = (id: string): string => `10.0.0.${id.slice(1)}`

export class ControlCluster {
  readonly world: World
  readonly net: SimNet
  readonly ids: ReadonlyArray<string>
  /** Each node's latest process, running or not. */
  readonly processes = new Map<string, Process>()
  readonly disks = new Map<string, SimDisk.SimDisk>()
  readonly trace: Array<string> = []
  readonly watcher: Doors.Watcher
  readonly mutant: Doors.Mutant | undefined
  /** When the link between each pair of nodes was last restored. */
  private readonly healedAt = new Map<string, number>()
  /** When each node last started or resumed. */
  private readonly returnedAt = new Map<string, number>()

  constructor(options: {
    readonly seed: number
    readonly nodes: number
    readonly watcher: Doors.Watcher
    readonly mutant?: Doors.Mutant | undefined
  }) {
    this.world = new World({ seed: options.seed, mostEvents })
    this.net = new SimNet(this.world, { latency: [0.2, 2] })
    this.watcher = options.watcher
    this.mutant = options.mutant
    this.ids = Array.from({ length: options.nodes }, (_, i) => `n${i + 1}`)
    for (const id of this.ids) {
      this.disks.set(id, new SimDisk.SimDisk(this.world, Doors.diskOf(options.mutant)))
    }
  }

  /** Includes paused processes. */
  get running(): ReadonlyArray<Process> {
    return [...this.processes.values()].filter(({ alive }) => alive)
  }

  process(id: string): Process | undefined {
    const process = this.processes.get(id)
    return process?.alive === true ? process : undefined
  }

  disk(id: string): SimDisk.SimDisk {
    const disk = this.disks.get(id)
    if (disk === undefined) throw new Error(`no disk ${id}`)
    return disk
  }

  start(id: string, skew: Skew = { rate: 1, offset: 0 }): Process {
    const first = !this.processes.has(id)
    const process: Process = {
      id: Member.id(id),
      ip: ipOf(id),
      bootId: 1 + Math.floor(this.world.random() * 2 ** 40),
      bornAt: this.world.now,
      skew,
      alive: true,
      paused: false,
      held: [],
      services: undefined,
      fiber: undefined
    }
    // The first node has no seeds.
    const join = first && this.processes.size === 0 ? [] : this.ids.filter((other) => other !== id)
    this.processes.set(id, process)
    this.returnedAt.set(id, this.world.now)
    process.fiber = this.world.fork(
      Effect.scoped(this.program(process, join.map((other) => `${ipOf(other)}:7946`))).pipe(
        Effect.tapCause((cause) =>
          Effect.sync(() => {
            if (process.alive && !Cause.hasInterruptsOnly(cause)) this.watcher.ended(process, Cause.pretty(cause))
          })
        ),
        Effect.provide([Layer.succeed(Trust, alwaysCurrent), Problems.layer]),
        Effect.provideService(Clock.Clock, this.clock(process))
      ),
      { seed: `${this.world.seed} ${id} ${process.bootId}` }
    )
    return process
  }

  /** Kills the process like `kill -9`. Unsynced writes survive. */
  kill(id: string): void {
    const process = this.process(id)
    if (process === undefined) return
    process.alive = false
    process.held = []
    this.net.kill(process.ip)
    this.watcher.died(process)
  }

  powerLoss(id: string): void {
    const process = this.process(id)
    if (process !== undefined) {
      process.alive = false
      process.held = []
      this.net.vanish(process.ip)
      this.watcher.died(process)
    }
    this.disk(id).powerLoss()
  }

  pause(id: string): void {
    const process = this.process(id)
    if (process === undefined || process.paused) return
    process.paused = true
    this.net.pause(process.ip)
  }

  resume(id: string): void {
    const process = this.process(id)
    if (process?.paused !== true) return
    process.paused = false
    this.returnedAt.set(id, this.world.now)
    const { held } = process
    process.held = []
    for (const run of held) gate(process)(run)
    this.net.resume(process.ip)
  }

  partition(...groups: ReadonlyArray<ReadonlyArray<string>>): void {
    this.net.partition(...groups.map((group) => group.map(ipOf)))
  }

  /** Restores every link. */
  heal(): void {
    for (const from of this.ids) {
      for (const to of this.ids) if (this.isCut(from, to)) this.healedAt.set(`${from} ${to}`, this.world.now)
    }
    this.net.heal()
  }

  /** Whether a node has been cut off from a peer at any time since `since`: by the network, or because either of them
   * was paused or down. */
  wasCutOff(id: string, peer: string, since: number): boolean {
    const wasAway = (node: string) => this.process(node)?.paused !== false || (this.returnedAt.get(node) ?? 0) >= since
    return this.isCut(id, peer) || (this.healedAt.get(`${id} ${peer}`) ?? -Infinity) >= since ||
      [id, peer].some(wasAway)
  }

  private isCut(a: string, b: string): boolean {
    return this.net.isCut(ipOf(a), ipOf(b)) || this.net.isCut(ipOf(b), ipOf(a))
  }

  /** Forks an effect inside a process. */
  fork<A, E>(process: Process, effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    return this.world.fork(
      effect.pipe(Effect.provide(this.log(process)), Effect.provideService(Clock.Clock, this.clock(process)))
    )
  }

  /** Runs an effect to completion, or returns `undefined` after `millis`. */
  run<A, E>(process: Process, effect: Effect.Effect<A, E>, millis = 10_000): Exit.Exit<A, E> | undefined {
    return this.world.join(this.fork(process, effect), millis)
  }

  /** A skewed clock whose timers do not fire while the process is paused. */
  private clock(process: Process): Clock.Clock {
    const { world } = this
    const pass = gate(process)
    return Object.assign(world.clock(process.skew), {
      sleep: (duration: Duration.Duration) =>
        Effect.callback<void>((resume) => {
          const millis = Duration.toMillis(duration)
          if (millis === Infinity) return
          let due = true
          const cancel = world.after(millis / process.skew.rate, () =>
            pass(() => {
              if (due) resume(Effect.void)
            }))
          return Effect.sync(() => {
            due = false
            cancel()
          })
        })
    })
  }

  private readonly log = (process: Process) =>
    Logger.layer([Logger.make(({ fiber, logLevel, message }) => {
      if (!process.alive) return
      const notes = fiber.getRef(References.CurrentLogAnnotations)
      const line = `${logLevel} ${String(message)} ${JSON.stringify(notes)}`
      this.trace.push(`${this.world.now.toFixed(1)} ${process.id} ${line}`)
      if (logLevel === "Error" || logLevel === "Fatal") this.watcher.complained(process, line)
    })])

  private program(process: Process, join: ReadonlyArray<string>) {
    const { id, bootId, ip } = process
    const { mutant, watcher } = this
    let epoch = 0
    const self: Peers.Self = { id, bootId, label: "sim", epoch: Effect.sync(() => epoch) }
    const address = (port: number) => `${ip}:${port}`
    const metadata = NodeMeta.encode({
      http: address(8080),
      rpc: address(7000),
      data: address(7001),
      release: "1",
      eligible: true,
      tags: {}
    })
    const disk = Doors.storeOf(this.disk(id).store(gate(process)), { process, mutant, watcher })
    const make = Effect.gen({ self: this }, function*() {
      const base = Context.make(Store.Store, disk).pipe(
        Context.add(Transport, this.net.transport(ip)),
        Context.merge(yield* Layer.build(Layer.fresh(NodeCrypto.layerDigest)))
      )
      const accepting = yield* Layer.build(PeerServer.layer({ self, bind: { host: ip, port: 7000 } })).pipe(
        Effect.provideContext(base)
      )
      const known = yield* Effect.provideContext(SavedMembers.load, base)
      const below = yield* Layer.build(
        ClusterActor.layer({
          joining: join.length > 0 || known?.living === true,
          onEpoch: (next) => {
            epoch = next
          }
        }).pipe(
          Layer.provideMerge(Layer.merge(
            Doors.membership(
              Membership.layer({
                name: id,
                label: "sim",
                bind: address(7946),
                join,
                bootId,
                restore: known?.bytes,
                ...(metadata === undefined ? {} : { metadata })
              }),
              { process, mutant, watcher }
            ),
            Peers.layer(self)
          ))
        )
      ).pipe(Effect.provideContext(base))
      const bare = Context.get(below, ClusterActor.ClusterActor)
      const state = yield* bare.read((current) => current)
      watcher.born(process, state)
      const doors: Doors.Doors = { process, actor: bare, state, mutant, watcher }
      const actor = Doors.actor(doors)
      const managers = yield* Layer.build(ManagerLayer.layerActor).pipe(
        Effect.provideContext(Context.make(ClusterActor.ClusterActor, actor))
      )
      const manager = Doors.manager(Context.get(managers, ClusterManager.ClusterManager), doors)
      const guarded = Context.merge(Context.merge(base, below), accepting).pipe(
        Context.add(ClusterManager.ClusterManager, manager),
        Context.add(ClusterActor.ClusterActor, actor)
      )
      const above = yield* Layer.build(
        Layer.mergeAll(serve(mutant), Catalog.layer).pipe(Layer.provideMerge(catalogNode))
      )
        .pipe(Effect.provideContext(guarded))
      Doors.stamps(Context.get(above, CatalogNode.CatalogNode).recordStore, mutant)
      const membership = Context.get(below, Membership.Membership)
      yield* Effect.provideContext(SavedMembers.savePeriodically(membership), base).pipe(Effect.forkScoped)
      process.services = {
        membership,
        actor,
        manager,
        catalog: Context.get(above, Catalog.Catalog),
        parts: Context.get(above, CatalogNode.CatalogNode),
        state
      }
      yield* Effect.forkScoped(Effect.andThen(membership.ready, Effect.sync(() => watcher.ready(process))))
      return yield* membership.conflict
    })
    return Effect.provide(make, this.log(process))
  }
}

/** Defers callbacks while the process is paused, and drops them once it is dead. */
export const gate = (process: Process): SimDisk.Gate => (run) => {
  if (!process.alive) return
  if (process.paused) process.held.push(run)
  else run()
}

/** A catalog that holds only functions. */
const catalogNode = Layer.provide(CatalogNode.layer, [
  NoAssets.layer,
  Layer.succeed(CatalogNode.AwaitCopies, () => Effect.void),
  Layer.succeed(CatalogNode.Joining, false),
  Layer.succeed(CatalogNode.Kinds, []),
  Layer.succeed(CatalogNode.Spare, undefined)
])

const serve = (mutant: Doors.Mutant | undefined) =>
  ControlServer.layer(
    ClusterRpc.merge(CatalogRpc),
    Layer.mergeAll(ClusterServer.layer, CatalogHandlers.layer, Doors.catalogHandlers(mutant))
  )
