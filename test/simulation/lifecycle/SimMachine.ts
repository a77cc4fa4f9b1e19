/** A simulated machine: its disk, its node process, and the infrastructure that replaces that process during an upgrade. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as Random from "effect/Random"
import * as References from "effect/References"
import * as Schedule from "effect/Schedule"
import * as Background from "../../../src/library/actor/Background.ts"
import type { ClusterManager } from "../../../src/library/cluster/ClusterManager.ts"
import * as NodeKeyring from "../../../src/library/cluster/keys/NodeKeyring.ts"
import { Store } from "../../../src/library/cluster/Store.ts"
import { Transport } from "../../../src/library/membership/Transport.ts"
import * as Notifier from "../../../src/platform/health/alerts/Notifier.ts"
import type * as Facts from "../../../src/platform/health/doctor/Facts.ts"
import { type Probes, Probing } from "../../../src/platform/health/doctor/LinkProbe.ts"
import type { Kv } from "../../../src/platform/kv/Kv.ts"
import { Infrastructure, InfrastructureError, type Launch } from "../../../src/platform/upgrade/Infrastructure.ts"
import { ReleaseSource } from "../../../src/platform/upgrade/ReleaseSource.ts"
import type { KvRouter } from "../../../src/runtime/gateway/kv/KvRouter.ts"
import type { SimNet } from "../../../src/testing/SimNet.ts"
import { TestProcess } from "../../../src/testing/TestProcess.ts"
import type { Skew } from "../../../src/testing/World.ts"
import type { Authority } from "./Authority.ts"
import type { Defects } from "./Defects.ts"
import type { DiskCondition, Image, Request, Response, Run } from "./Driver.ts"
import type { Scenario } from "./Scenario.ts"
import type * as SimJobs from "./SimJobs.ts"
import * as SimNode from "./SimNode.ts"
import { SimStorage } from "./SimStorage.ts"
import type * as SimTls from "./SimTls.ts"

/** Everything the machines of one cluster share. */
export interface Environment {
  readonly net: SimNet
  readonly infrastructure: Scenario["infrastructure"]
  readonly source: ReleaseSource["Service"]
  readonly brokenVersions: ReadonlySet<string>
  /** Connects a node to the shared database, if there is one. */
  readonly connect: ReturnType<typeof SimJobs.makeDatabase> | undefined
  readonly authority: Authority | undefined
  readonly servers: Map<string, SimTls.Server>
  /** How far all wall clocks have been advanced. */
  clockOffset: number
  readonly log: { push(line: string): void }
  readonly runs: Array<Run>
  readonly defects: Defects
  /** Receives the notifications. */
  readonly webhook?: Array<string>
  /** The addresses whose public port other machines cannot reach. */
  readonly firewalled?: ReadonlySet<string>
}

interface Process {
  readonly runtime: TestProcess
  readonly shutdown: Deferred.Deferred<void>
  readonly launch: string | undefined
  kvRouter?: KvRouter
  handler?: SimNode.Handler
  services?: Context.Context<ClusterManager | Kv>
}

/** A name, address and data directory. Upgrades that start a second process alternate between a machine's two slots. */
interface Slot {
  readonly name: string
  readonly ip: string
  readonly storage: SimStorage
  process?: Process | undefined
  /** Starts once the slot is free. */
  pending?: Launch | undefined
}

const startupMs = 300

export const addressesOf = (machine: number): readonly [string, string] => [
  `10.${machine >> 8}.0.${machine & 255}`,
  `10.${machine >> 8}.1.${machine & 255}`
]

const probesOf = (storage: SimStorage, machine: SimMachine, { firewalled }: Environment): Probes => ({
  accepts: () => Effect.sync(() => machine.reachesPorts),
  visit: (visits) => Effect.sync(() => visits.map(({ address }) => firewalled?.has(address) ? "timeout" : null)),
  machine: Effect.sync(() => ({
    disk: { folder: "data", free: storage.freeBytes },
    descriptors: { limit: Infinity, open: undefined },
    memory: 2 ** 32,
    ...machine.readings
  })).pipe(Effect.repeat({ while: () => machine.isDiskStuck, schedule: Schedule.spaced("1 second") }))
})

export class SimMachine {
  readonly skew: Skew
  /** Both slots use the same volumes. */
  readonly volumes: SimStorage
  reachesDatabase = true
  /** Whether new connections to other nodes get through. */
  reachesPorts = true
  hasPublicListener = false
  /** Whether the check of the disk hangs. */
  isDiskStuck = false
  readonly settings: Record<string, string> = {}
  /** Replaces what the operating system reports. */
  readings: Partial<Facts.Machine> = {}
  readonly #environment: Environment
  readonly #machine: number
  #image: Image
  readonly #slots: readonly [Slot, Slot]
  readonly #launches = new Set<string>()
  /** Receives requests, and starts again after a reboot. */
  #active: { readonly slot: Slot; readonly version: string }
  #seeds: ReadonlyArray<string> = []

  constructor(machine: number, image: Image, environment: Environment) {
    const { world } = environment.net
    // Slow disks stand in for large bundles: they keep the window open in which a copy is incomplete.
    const latency = world.random() < 0.5 ? [0.1, 1] as const : [5, 40] as const
    const slot = (name: string, ip: string): Slot => ({ name, ip, storage: new SimStorage(world, latency) })
    const [first, second] = addressesOf(machine)
    this.#slots = [slot(image.name ?? `n${machine}`, first), slot(`n${machine}.b`, second)]
    this.#active = { slot: this.#slots[0], version: image.version }
    this.volumes = new SimStorage(world, latency)
    this.#environment = environment
    this.#image = image
    this.#machine = machine
    this.skew = { rate: 1, offset: environment.clockOffset }
  }

  get storage(): SimStorage {
    return this.#active.slot.storage
  }

  get storages(): ReadonlyArray<SimStorage> {
    return this.#slots.map(({ storage }) => storage)
  }

  setDisk(condition: DiskCondition): void {
    for (const { storage } of this.#slots) storage.condition = condition
  }

  configureKey(key: string): void {
    this.#image = { ...this.#image, key }
  }

  get isRunning(): boolean {
    return this.#slots.some(({ process }) => process !== undefined)
  }

  start(peers: ReadonlyArray<number>): void {
    this.#seeds = peers.flatMap(addressesOf)
    this.#spawn(this.#active.slot, this.#active.version, undefined)
  }

  stop(): void {
    for (const slot of this.#slots) this.#terminate(slot)
  }

  crash(): void {
    for (const slot of this.#slots) {
      slot.pending = undefined
      this.#kill(slot)
      slot.storage.disk.powerLoss()
    }
    this.volumes.disk.powerLoss()
  }

  /** Suspends the node's process, as a machine without a free CPU does. */
  setPaused(isPaused: boolean): void {
    for (const { ip, process } of this.#slots) {
      process?.runtime[isPaused ? "pause" : "resume"]()
      this.#environment.net[isPaused ? "pause" : "resume"](ip)
    }
  }

  hasBundle(digest: string): boolean {
    return this.storage.disk.paths(`bundles/${digest}`).length > 0
  }

  request(request: Request): Fiber.Fiber<Response> | undefined {
    const { process } = this.#active.slot
    return process?.handler && this.#fork(process, process.handler(request))
  }

  get kvRouter(): KvRouter | undefined {
    return this.#active.slot.process?.kvRouter
  }

  /** Runs the code of an application that embeds the node. */
  embed<A, E>(effect: Effect.Effect<A, E, ClusterManager | Kv>): Fiber.Fiber<A, E> | undefined {
    const { process } = this.#active.slot
    return process?.services && this.#fork(process, Effect.provideContext(effect, process.services))
  }

  #fork<A, E>({ runtime: { context, gate, scheduler } }: Process, effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    const clock = this.#environment.net.world.clock(this.skew, gate)
    return Effect.runForkWith(Context.add(context, Clock.Clock, clock))(effect, { scheduler })
  }

  #terminate(slot: Slot): void {
    slot.pending = undefined
    if (slot.process !== undefined) Deferred.doneUnsafe(slot.process.shutdown, Exit.void)
  }

  #kill(slot: Slot): void {
    slot.process?.runtime.end()
    slot.process = undefined
    this.#environment.net.kill(slot.ip)
    this.#environment.servers.delete(slot.ip)
  }

  #spawn(slot: Slot, version: string, launch: string | undefined): void {
    const { authority, connect, log, net, net: { world }, runs, servers, source } = this.#environment
    const { ip, name, storage } = slot
    const process: Process = { runtime: new TestProcess(world), shutdown: Deferred.makeUnsafe(), launch }
    const record = (text: string) => log.push(`${(world.now / 1000).toFixed(3)} ${name} ${text}`)
    const logger = Logger.make(({ fiber, logLevel, message }) =>
      record(`${logLevel} ${String(message)} ${JSON.stringify(fiber.getRef(References.CurrentLogAnnotations))}`)
    )
    const predecessor = this.#active.slot
    const kv = storage.kv.attach(world, process.runtime.gate, this.skew)
    const node = SimNode.run({
      name,
      ip,
      version,
      launch,
      authority,
      image: this.#image,
      settings: this.settings,
      volumes: this.volumes.store(process.runtime.gate),
      kv: kv.layer,
      tls: { ip, net, servers },
      jobs: {
        table: storage.jobs,
        database: connect?.(() => !this.reachesDatabase),
        onRun: (job) => runs.push({ id: job.id, name: job.function, machine: this.#machine })
      },
      seeds: predecessor === slot ? this.#seeds : [predecessor.ip, ...this.#seeds],
      shutdown: process.shutdown,
      listeners: () => this.hasPublicListener ? { public: { host: "", port: 80 } } : {},
      onListening: (handler, services, link) =>
        void Object.assign(process, { handler, services, kvRouter: kv.route(link) }),
      onTakeover: () => void (this.#active = { slot, version })
    })
    const store = storage.store(process.runtime.gate)
    const inheritKeys = predecessor.storage.disk.store().read(NodeKeyring.path).pipe(
      Effect.flatMap((file) => Effect.fromOption(file)),
      Effect.flatMap((bytes) => store.replace(NodeKeyring.path, bytes))
    )
    const main = Effect.sleep(startupMs * (1 + world.random())).pipe(
      Effect.andThen(predecessor === slot ? Effect.void : inheritKeys),
      Effect.andThen(node),
      Effect.provideContext(
        Context.make(Store, store).pipe(
          Context.add(Transport, net.transport(ip)),
          Context.add(Probing, probesOf(storage, this, this.#environment)),
          Context.add(
            Notifier.Http,
            ({ body }) =>
              Effect.sync(() => {
                this.#environment.webhook?.push(body as string)
                return { status: 200, body: "" }
              })
          ),
          Context.add(Background.Fault, this.#environment.defects.await),
          Context.add(ReleaseSource, source),
          Context.add(Infrastructure, this.#infrastructure(slot)),
          Context.add(Logger.CurrentLoggers, new Set([logger])),
          Context.add(Metric.MetricRegistry, new Map())
        )
      ),
      Random.withSeed(`${world.random()}`)
    )
    slot.process = process
    this.#fork(process, main).addObserver((exit) => {
      record(Exit.isSuccess(exit) ? "exited" : `failed: ${Cause.pretty(exit.cause)}`)
      this.#kill(slot)
      this.#launchPending(slot)
    })
  }

  #launchPending(slot: Slot): void {
    const { pending, process } = slot
    if (pending === undefined || process !== undefined) return
    slot.pending = undefined
    if (slot !== this.#active.slot) slot.storage.wipe()
    this.#spawn(slot, pending.installed.release.version, pending.id)
  }

  #infrastructure(own: Slot): Infrastructure["Service"] {
    const { brokenVersions, infrastructure } = this.#environment
    const isInPlace = infrastructure === "in-place"
    const target = isInPlace ? own : this.#slots[own === this.#slots[0] ? 1 : 0]
    const slotOf = (id: string) =>
      this.#slots.find(({ pending, process }) => pending?.id === id || process?.launch === id)
    return Infrastructure.of({
      name: infrastructure,
      by: "node",
      successor: (name) => isInPlace ? name : name.endsWith(".b") ? name.slice(0, -2) : `${name}.b`,
      launch: (launch) =>
        Effect.suspend(() => {
          const isBroken = brokenVersions.has(launch.installed.release.version)
          // An in-place upgrade tries the program before giving up its process.
          if (isBroken && isInPlace) {
            return Effect.fail(new InfrastructureError({ reason: "refused", message: "broken" }))
          }
          if (!isBroken && !this.#launches.has(launch.id)) target.pending = launch
          this.#launches.add(launch.id)
          return Effect.sync(() => this.#launchPending(target))
        }),
      list: Effect.sync(() => [...this.#launches].map((id) => ({ id, state: slotOf(id) ? "running" : "ended" }))),
      end: (id) =>
        Effect.sync(() => {
          const slot = slotOf(id)
          if (slot !== undefined && !isInPlace) this.#terminate(slot)
        })
    })
  }
}
