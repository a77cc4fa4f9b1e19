/** Runs one plan and collects its measurements and invariant violations. PURE.
 *
 * Invariants: M4 (views converge after the last fault), M5 (queues drain), M8 (no broadcast is lost silently). */
import * as Result from "effect/Result"
import * as Params from "../../library/swim/Params.ts"
import type * as Codec from "../../library/wire/Codec.ts"
import { Delivery } from "./Delivery.ts"
import { Invariants, type Violation } from "./Invariants.ts"
import { Measures, type Point, type Samples } from "./Measures.ts"
import * as Plan from "./Plan.ts"
import { type Identity, Simulation, type Step } from "./Simulation.ts"

export type { Id, Invariants, Violation } from "./Invariants.ts"

/** Options for a `Trial`. */
export interface Options {
  readonly plan: Plan.Plan
  /** Returns each member's identity. Defaults to the names n0, n1, ... with addresses in 10.0.0.0/8. */
  readonly identity?: ((index: number) => Identity) | undefined
  /** Default: `Codec.binary`. */
  readonly codec?: Codec.Codec | undefined
  /** Encodes and decodes every datagram instead of only computing its size. Defaults to false. */
  readonly bytes?: boolean | undefined
  /** The envelope overhead in bytes. Defaults to that of an unencrypted envelope. */
  readonly envelope?: number | undefined
  /** Checks invariants at every step, and waits for queues to drain after views converge. Defaults to true. */
  readonly check?: boolean | undefined
  /** Replaces `Swim.step`, for example to verify that a checker catches a protocol bug. */
  readonly step?: Step | undefined
  /** Stops at the first violation. Defaults to false. */
  readonly stopAtViolation?: boolean | undefined
  /** Milliseconds between view comparisons. Defaults to 100. */
  readonly every?: number | undefined
}

/** The results of one run. */
export interface Outcome {
  readonly plan: Plan.Plan
  /** Propagation times in virtual milliseconds, keyed by names such as `join.all` and `crash.first`. */
  readonly samples: Samples
  /** How many times a healthy member was declared dead. `falseDeathViews` counts the same events, but once for each
   * member that saw the healthy member as dead. */
  readonly falseDeaths: number
  readonly falseDeathViews: number
  readonly suspicions: number
  /** The total uptime of all members, in virtual hours. */
  readonly memberHours: number
  /** This field and the next two are average send rates per member. `bytesPerSecond` includes IP and UDP headers. */
  readonly packetsPerSecond: number
  readonly bytesPerSecond: number
  readonly streamBytesPerSecond: number
  /** The length of the run, in virtual milliseconds. */
  readonly lasted: number
  /** Convergence over time. */
  readonly points: ReadonlyArray<Point>
  /** Empty if every invariant held. */
  readonly violations: ReadonlyArray<Violation>
  /** Counts of rejected messages, by reason. `undelivered` does the same for dropped datagrams. */
  readonly rejected: ReadonlyArray<readonly [string, number]>
  readonly undelivered: ReadonlyArray<readonly [string, number]>
  /** The total number of protocol steps. */
  readonly steps: number
  /** A hash of every step. Identical runs have the same trace (M7). */
  readonly trace: number
}

/** When the convergence history reaches this length, every second point is dropped. */
const maxPoints = 2000

/** A simulation run that can be advanced incrementally. To run a whole plan in a single call, use `run`. */
export class Trial {
  readonly simulation: Simulation
  readonly measures: Measures
  readonly invariants: Invariants
  /** The deadline for convergence (M4), in virtual milliseconds. */
  readonly bound: number
  private readonly plan: Plan.Plan
  private readonly delivery: Delivery
  private readonly every: number
  private readonly lastFault: number
  /** When the plan ends and the wait for convergence begins. */
  private readonly over: number
  private readonly stopAtViolation: boolean
  private readonly drains: boolean
  private readonly points: Array<Point> = []
  private memberMs = 0
  private turns = 0
  private convergedSince = -1
  private finished = false
  private keep = 1
  private sampleCount = 0

  /** Throws if the plan is invalid. Validate it first with `Plan.problem`. */
  constructor(options: Options) {
    const { plan } = options
    const params = Result.getOrThrow(Plan.params(plan))
    this.plan = plan
    this.every = options.every ?? 100
    this.stopAtViolation = options.stopAtViolation ?? false
    this.drains = options.check ?? true
    this.measures = new Measures(plan)
    this.invariants = new Invariants(params.datagramBudget)
    this.delivery = new Delivery((what) => this.invariants.violate("M8", what))
    const checks = plan.delivers === true ? [this.invariants, this.delivery] : [this.invariants]
    this.simulation = new Simulation({
      plan,
      params,
      identity: options.identity,
      codec: options.codec,
      bytes: options.bytes,
      envelope: options.envelope,
      step: options.step,
      observers: options.check === false ? [this.measures] : [...checks, this.measures]
    })
    this.measures.attach(this.simulation)
    this.invariants.attach(this.simulation)
    this.delivery.attach(this.simulation)
    this.lastFault = Math.max(0, ...plan.actions.map(({ at }) => at))
    this.over = Math.max(plan.duration, this.lastFault)
    // M4 allows time for two attempts to contact failed members and three state exchanges, plus 25% for jitter.
    const n = Plan.size(plan)
    this.bound = this.over +
      (2 * params.pushPullInterval + 3 * Params.pushPullEvery(params, n)) * 1.25
  }

  /** Whether the run is over. */
  get done(): boolean {
    return this.finished
  }

  /** Measures how well the members' views currently agree. */
  look(): Point {
    return this.measures.look()
  }

  /** Advances by about `slice` virtual milliseconds. Returns true when the run is complete. */
  advance(slice: number): boolean {
    const until = this.simulation.now + slice
    // Compare views at fixed virtual times, so that the value of `slice` cannot affect the result (M7).
    while (!this.finished && this.simulation.now < until) this.turn(++this.turns * this.every)
    return this.finished
  }

  private turn(until: number): void {
    const { simulation } = this
    const began = simulation.now
    const running = simulation.running
    try {
      simulation.run(until)
    } catch (defect) {
      // The protocol throws when it detects an invariant violation itself.
      const what = defect instanceof Error ? defect.message : "defect"
      this.invariants.violate(idOf(what), what)
      this.finished = true
    }
    this.memberMs += (simulation.now - began) * running
    this.note()
    if (this.stopAtViolation && this.invariants.violations.length > 0) return this.end()
    const { converges, untilKnown } = this.plan
    if (untilKnown && simulation.now > this.lastFault && this.measures.settled) {
      this.measures.sample("known", this.measures.lastKnown - this.lastFault)
      this.end()
    } else if (simulation.now >= this.over) this.onOver(converges)
  }

  private note(): void {
    if (this.sampleCount++ % this.keep !== 0) return
    this.points.push(this.measures.look())
    if (this.points.length < maxPoints) return
    this.keep *= 2
    for (let i = 0; i * 2 < this.points.length; i++) {
      const point = this.points[i * 2]
      if (point !== undefined) this.points[i] = point
    }
    this.points.length = Math.ceil(this.points.length / 2)
  }

  private onOver(converges: boolean): void {
    const { simulation } = this
    if (!converges) {
      const { unfinished } = this.measures
      if (this.plan.untilKnown && unfinished > 0) {
        this.invariants.violate("M4", `${unfinished} changes did not reach every member`)
      }
      return this.end()
    }
    const isConverged = simulation.isConverged()
    if (!isConverged) this.convergedSince = -1
    else if (this.convergedSince < 0) this.convergedSince = simulation.now
    const missing = isConverged ? this.delivery.missing() : undefined
    if (isConverged && missing === undefined && (!this.drains || this.queued() === 0)) {
      this.measures.sample("converged", this.convergedSince - this.over)
      return this.end()
    }
    if (simulation.now < this.bound) return
    const { agreed, views } = this.look()
    if (!isConverged) {
      const share = (100 * agreed).toFixed(1)
      this.invariants.violate(
        "M4",
        `${views} different views remain ${this.seconds()} after the last fault; ${share}% of members agree`
      )
    } else if (missing !== undefined) this.invariants.violate("M8", missing)
    else {
      this.invariants.violate("M5", `${this.queued()} messages are still queued ${this.seconds()} after the last fault`)
    }
    this.end()
  }

  private seconds(): string {
    return `${((this.simulation.now - this.over) / 1000).toFixed(1)} s`
  }

  private queued(): number {
    let sum = 0
    for (const { left, swim, up } of this.simulation.nodes) {
      if (up && !left && swim !== undefined) sum += swim.updates.byKey.size + swim.broadcasts.byKey.size
    }
    return sum
  }

  private end(): void {
    this.finished = true
  }

  /** Returns the results so far. */
  outcome(): Outcome {
    const { measures, memberMs, simulation } = this
    const total = (of: (node: Simulation["nodes"][number]) => number): number =>
      simulation.nodes.reduce((sum, node) => sum + of(node), 0)
    const perSecond = (count: number): number => memberMs === 0 ? 0 : count / (memberMs / 1000)
    return {
      plan: this.plan,
      samples: measures.samples,
      falseDeaths: measures.falseDeaths,
      falseDeathViews: measures.falseDeathViews,
      suspicions: measures.suspicions,
      memberHours: memberMs / 3_600_000,
      packetsPerSecond: perSecond(total((node) => node.packets)),
      bytesPerSecond: perSecond(total((node) => node.bytes)),
      streamBytesPerSecond: perSecond(total((node) => node.streamBytes)),
      lasted: simulation.now,
      points: this.points,
      violations: this.invariants.violations,
      rejected: [...simulation.rejected],
      undelivered: [...simulation.undelivered],
      steps: simulation.steps,
      trace: simulation.trace
    }
  }
}

const idOf = (what: string): Violation["invariant"] => {
  const id = what.slice(0, 2)
  return id === "M1" || id === "M2" || id === "M3" || id === "M4" || id === "M5" || id === "M6" ? id : "M5"
}

/** Runs a plan to completion. Throws if the plan is invalid, so validate it first with `Plan.problem`. */
export const run = (options: Options): Outcome => {
  const trial = new Trial(options)
  while (!trial.advance(60_000)) continue
  return trial.outcome()
}
