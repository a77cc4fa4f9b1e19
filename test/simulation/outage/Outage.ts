/** Cuts a minority of the members off once, and watches the members of the larger side. */
import * as Params from "../../../src/library/swim/Params.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as Plan from "../../../src/testing/simulator/Plan.ts"
import * as Scenarios from "../../../src/testing/simulator/Scenarios.ts"
import { type Observer, Simulation, type Step } from "../../../src/testing/simulator/Simulation.ts"
import * as Releases from "../network/Releases.ts"

export interface Options {
  readonly seed: number
  readonly size: number
  /** The number of members that are cut off. */
  readonly cut: number
  /** The share of packets that every link loses, from 0 to 1. */
  readonly loss?: number | undefined
  readonly minority?: Releases.Release | undefined
  readonly majority?: Releases.Release | undefined
}

const before = 15_000
/** Long enough for the longest suspicion among 100 members to expire. */
const after = 60_000

/** From 3 to 60 seconds. Short outages are the more likely, because they end while the verdicts are still being gossiped. */
export const lengthOf = (random: Prng.Prng): number => Math.round(3000 * 20 ** Prng.float(random))

/** Returns the violations, each of which names its property in brackets. */
export const run = (options: Options): ReadonlyArray<string> => {
  const { cut, majority = Releases.current, minority = Releases.current, seed, size } = options
  const random = Prng.make(seed)
  const zone = Scenarios.sample(random, cut, size)
  const zoneNames = new Set(zone.map((index) => `n${index}`))
  const length = lengthOf(random)
  const plan: Plan.Plan = {
    name: "outage",
    seed,
    nodes: size,
    profile: "lan",
    settings: "shoal",
    params: {},
    network: { ...Plan.calm, loss: options.loss ?? Plan.calm.loss },
    actions: [{ _tag: "Partition", at: before, groups: [zone] }, { _tag: "Heal", at: before + length }],
    duration: before + length + after,
    untilKnown: false,
    converges: false,
    anomalous: zone
  }

  const violations: Array<string> = []
  const report = (violation: string) =>
    void violations.push(`${cut} of ${size} cut off for ${length} ms, seed ${seed}: ${violation}`)
  const onEvent: Observer["onEvent"] = ({ id }, event) => {
    if (event._tag !== "Failed" || zoneNames.has(id) || zoneNames.has(event.member.id)) return
    report(`[accurate] ${id} reported ${event.member.id} as failed`)
  }
  const step: Step = (swim, input, out) =>
    (zoneNames.has(swim.self.id) ? minority : majority).Swim.step(swim, input, out)

  const simulation = new Simulation({ plan, params: Params.lan, step, observers: [{ onEvent }] })
  simulation.run(plan.duration)
  if (!simulation.isConverged()) report("[heals] the views still differ a minute after the outage")
  return violations
}
