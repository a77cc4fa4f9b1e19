/** Simulates election members with independent clocks, and checks safety at every step of the leader's work. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Leader from "../../../../src/library/cluster/Leader.ts"
import * as Membership from "../../../../src/library/membership/Membership.ts"
import { SimNet } from "../../../../src/testing/SimNet.ts"
import { TestProcess } from "../../../../src/testing/TestProcess.ts"
import { type Skew, World } from "../../../../src/testing/World.ts"

export interface Process extends TestProcess {
  readonly name: string
  readonly ip: string
  readonly skew: Skew
  /** Set while its work is running. */
  active: number | undefined
  /** Steps since it resumed, or `Infinity` if it was never paused. */
  steps: number
  fiber: Fiber.Fiber<unknown, unknown> | undefined
  /** Leaves the cluster without stopping the work. */
  leave: Effect.Effect<void>
}

export interface Step {
  readonly at: number
  readonly name: string
  readonly fence: number
}

export type Rule = (self: LeaderWorld, process: Process, fence: number) => string | undefined

/** Allows one leader at a time, except for a single fenced step after a pause. */
export const alone: Rule = ({ highest, processes }, process, fence) => {
  const other = [...processes.values()].find((other) =>
    other !== process && other.state === "running" && other.active !== undefined && other.steps > 1
  )
  if (other === undefined) return undefined
  if (process.steps > 1) return `${process.name} and ${other.name} lead at once`
  return fence < highest ? undefined : `${process.name} goes on as a former leader with the highest fence`
}

/** Leaves before shutdown, as an embedded member does. */
const goodbye = (process: Process) =>
  Layer.effect(
    Membership.Membership,
    Effect.tap(Membership.Membership, ({ leave }) => {
      process.leave = leave
      return Effect.addFinalizer(() => leave)
    })
  )

export class LeaderWorld {
  readonly world: World
  readonly net: SimNet
  readonly processes = new Map<string, Process>()
  readonly steps: Array<Step> = []
  readonly violations: Array<string> = []
  readonly logs: Array<string> = []
  highest = 0
  private starts = 0
  private readonly options: {
    readonly leader: (name: string) => Layer.Layer<Leader.Leader, Leader.InvalidVoters, Membership.Membership>
    readonly rules?: ReadonlyArray<Rule>
  }

  constructor(seed: number, options: LeaderWorld["options"]) {
    this.world = new World({ seed })
    this.net = new SimNet(this.world)
    this.options = options
  }

  process(name: string): Process {
    const process = this.processes.get(name)
    if (process === undefined) throw new Error(`no process ${name}`)
    return process
  }

  /** `options.name` overrides the member name. */
  start(
    name: string,
    options: { readonly skew?: Skew; readonly join?: ReadonlyArray<string>; readonly name?: string } = {}
  ): Process {
    const ip = this.processes.get(name)?.ip ?? `10.0.0.${this.processes.size + 1}`
    const join = options.join ?? [...this.processes.values()].map((other) => other.ip).filter((other) => other !== ip)
    const process: Process = Object.assign(new TestProcess(this.world), {
      name,
      ip,
      skew: options.skew ?? { rate: 1, offset: 0 },
      active: undefined,
      steps: Infinity,
      fiber: undefined,
      leave: Effect.void
    })
    this.processes.set(name, process)
    const layer = Leader.layerRun("report", (term) => this.work(process, term)).pipe(
      Layer.provide(this.options.leader(name)),
      Layer.provide(goodbye(process)),
      Layer.provide(
        Membership.layer({ name: options.name ?? name, bind: `${ip}:7946`, join: join.map((other) => `${other}:7946`) })
      ),
      Layer.provide(this.net.layer(ip)),
      Layer.provideMerge(Logger.layer([this.logger(process)]))
    )
    process.fiber = this.world.fork(
      Effect.provideService(Layer.launch(layer), Clock.Clock, this.clock(process)),
      { seed: `${this.world.seed} ${name} ${this.starts++}` }
    )
    return process
  }

  /** Simulates `kill -9`. */
  kill(name: string): void {
    const process = this.process(name)
    process.end()
    this.net.kill(process.ip)
  }

  /** Simulates a graceful shutdown. */
  close(name: string): void {
    this.process(name).fiber?.interruptUnsafe()
  }

  /** Leaves the cluster without closing the layers. */
  leave(name: string): void {
    const process = this.process(name)
    if (process.state === "running") this.world.fork(process.leave)
  }

  pause(name: string): void {
    const process = this.process(name)
    if (process.state !== "running") return
    process.pause()
    this.net.pause(process.ip)
  }

  resume(name: string): void {
    const process = this.process(name)
    if (process.state !== "paused") return
    process.steps = 0
    process.resume()
    this.net.resume(process.ip)
  }

  partition(...groups: ReadonlyArray<ReadonlyArray<string>>): void {
    this.net.partition(...groups.map((group) => group.map((name) => this.process(name).ip)))
  }

  runFor(seconds: number): void {
    this.world.runFor(seconds * 1000)
  }

  /** Lists the leaders since `from`, in seconds. */
  leaders(from = 0): Array<string> {
    return this.steps.filter(({ at }) => at >= from * 1000).map(({ name }) => name)
      .filter((name, i, all) => name !== all[i - 1])
  }

  private work(process: Process, { fence }: Leader.Term) {
    const step = Effect.sync(() => {
      process.steps++
      for (const rule of this.options.rules ?? []) {
        const broken = rule(this, process, fence)
        if (broken !== undefined) this.violations.push(`${(this.world.now / 1000).toFixed(3)} s: ${broken}`)
      }
      this.highest = Math.max(this.highest, fence)
      this.steps.push({ at: this.world.now, name: process.name, fence })
    })
    const begin = Effect.sync(() => {
      process.active = fence
      if (fence > this.highest) return
      this.violations.push(`${(this.world.now / 1000).toFixed(3)} s: the fence of ${process.name} does not rise`)
    })
    return begin.pipe(
      Effect.andThen(Effect.forever(Effect.andThen(step, Effect.sleep("100 millis")))),
      Effect.ensuring(Effect.sync(() => {
        process.active = undefined
      }))
    )
  }

  private logger(process: Process) {
    return Logger.make(({ fiber, message }) => {
      const notes = JSON.stringify(fiber.getRef(References.CurrentLogAnnotations))
      this.logs.push(`${(this.world.now / 1000).toFixed(3)} ${process.name} ${String(message)} ${notes}`)
    })
  }

  /** A process clock whose timers stop during a pause. Only its monotonic time drifts. */
  private clock(process: Process): Clock.Clock {
    const wall = () => Math.floor(this.world.epoch + this.world.now + process.skew.offset)
    const clock = this.world.clock(process.skew, process.gate)
    return Object.assign(clock, { currentTimeMillisUnsafe: wall, currentTimeMillis: Effect.sync(wall) })
  }
}
