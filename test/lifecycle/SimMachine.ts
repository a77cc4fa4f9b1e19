/** A simulated machine: its disk, its node process, and the infrastructure that replaces that process during an upgrade. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import * as Random from "effect/Random"
import * as References from "effect/References"
import * as NodeKeyring from "../../src/cluster/keys/NodeKeyring.ts"
import { Store } from "../../src/cluster/Store.ts"
import * as JobTable from "../../src/jobs/store/JobTable.ts"
import { Transport } from "../../src/membership/Transport.ts"
import { SimDisk } from "../../src/testing/SimDisk.ts"
import type { SimNet } from "../../src/testing/SimNet.ts"
import { TestProcess } from "../../src/testing/TestProcess.ts"
import { Infrastructure, InfrastructureError, type Launch } from "../../src/upgrade/Infrastructure.ts"
import { ReleaseSource } from "../../src/upgrade/ReleaseSource.ts"
import type { Image, Request, Response } from "./Driver.ts"
import type { Scenario } from "./Scenario.ts"
import * as SimNode from "./SimNode.ts"

/** Everything the machines of one cluster share. */
export interface Environment {
  readonly net: SimNet
  readonly infrastructure: Scenario["infrastructure"]
  readonly source: ReleaseSource["Service"]
  readonly brokenVersions: ReadonlySet<string>
  readonly log: Array<string>
}

interface Process {
  readonly runtime: TestProcess
  readonly shutdown: Deferred.Deferred<void>
  readonly launch: string | undefined
  handler?: SimNode.Handler
}

/** A name, address and data directory. Upgrades that start a second process alternate between a machine's two slots. */
interface Slot {
  readonly name: string
  readonly ip: string
  readonly disk: SimDisk
  jobs: JobTable.JobTable
  process?: Process | undefined
  /** Starts once the slot is free. */
  pending?: Launch | undefined
}

const startupMs = 300

export const addressesOf = (machine: number): readonly [string, string] => [`10.0.0.${machine}`, `10.0.1.${machine}`]

export class SimMachine {
  readonly #environment: Environment
  readonly #image: Image
  readonly #slots: readonly [Slot, Slot]
  readonly #launches = new Set<string>()
  /** Receives requests, and starts again after a reboot. */
  #active: { readonly slot: Slot; readonly version: string }
  #seeds: ReadonlyArray<string> = []

  constructor(machine: number, image: Image, environment: Environment) {
    const { world } = environment.net
    // Slow disks stand in for large bundles: they keep the window open in which a copy is incomplete.
    const latency = world.random() < 0.5 ? [0.1, 1] as const : [5, 40] as const
    const slot = (name: string, ip: string): Slot => ({
      name,
      ip,
      disk: new SimDisk(world, { latency }),
      jobs: JobTable.makeMemory()
    })
    const [first, second] = addressesOf(machine)
    this.#slots = [slot(`n${machine}`, first), slot(`n${machine}.b`, second)]
    this.#active = { slot: this.#slots[0], version: image.version }
    this.#environment = environment
    this.#image = image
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
      slot.disk.powerLoss()
    }
  }

  hasBundle(digest: string): boolean {
    return this.#active.slot.disk.paths(`bundles/${digest}`).length > 0
  }

  request(request: Request): Fiber.Fiber<Response> | undefined {
    const { process } = this.#active.slot
    return process?.handler && this.#fork(process, process.handler(request))
  }

  #fork<A, E>({ runtime: { context, scheduler } }: Process, effect: Effect.Effect<A, E>): Fiber.Fiber<A, E> {
    return Effect.runForkWith(context)(effect, { scheduler })
  }

  #terminate(slot: Slot): void {
    slot.pending = undefined
    if (slot.process !== undefined) Deferred.doneUnsafe(slot.process.shutdown, Exit.void)
  }

  #kill(slot: Slot): void {
    slot.process?.runtime.end()
    slot.process = undefined
    this.#environment.net.kill(slot.ip)
  }

  #spawn(slot: Slot, version: string, launch: string | undefined): void {
    const { log, net, net: { world }, source } = this.#environment
    const { disk, ip, name } = slot
    const process: Process = { runtime: new TestProcess(world), shutdown: Deferred.makeUnsafe(), launch }
    const record = (text: string) => log.push(`${(world.now / 1000).toFixed(3)} ${name} ${text}`)
    const logger = Logger.make(({ fiber, logLevel, message }) =>
      record(`${logLevel} ${String(message)} ${JSON.stringify(fiber.getRef(References.CurrentLogAnnotations))}`)
    )
    const predecessor = this.#active.slot
    const node = SimNode.run({
      name,
      ip,
      version,
      launch,
      image: this.#image,
      jobs: slot.jobs,
      seeds: predecessor === slot ? this.#seeds : [predecessor.ip, ...this.#seeds],
      shutdown: process.shutdown,
      onListening: (handler) => void (process.handler = handler),
      onTakeover: () => void (this.#active = { slot, version })
    })
    const store = disk.store(process.runtime.gate)
    const inheritKeys = predecessor.disk.store().read(NodeKeyring.path).pipe(
      Effect.flatMap((file) => Effect.fromOption(file)),
      Effect.flatMap((bytes) => store.replace(NodeKeyring.path, bytes))
    )
    const main = Effect.sleep(startupMs * (1 + world.random())).pipe(
      Effect.andThen(predecessor === slot ? Effect.void : inheritKeys),
      Effect.andThen(node),
      Effect.provideContext(
        Context.make(Store, store).pipe(
          // Keys seal simulated datagrams, but simulated streams have no TLS.
          Context.add(Transport, { ...net.transport(ip), secured: true }),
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
    if (slot !== this.#active.slot) {
      slot.disk.wipe()
      slot.jobs = JobTable.makeMemory()
    }
    this.#spawn(slot, pending.installed.program.version, pending.id)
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
          const isBroken = brokenVersions.has(launch.installed.program.version)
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
