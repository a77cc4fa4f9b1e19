/** Runs scenarios until one fails, then shrinks it and prints how to replay it. */
import { isDeepStrictEqual } from "node:util"
import * as Summary from "../../tools/Summary.ts"
import * as Conditions from "./Conditions.ts"
import type { Driver } from "./Driver.ts"
import * as Faults from "./Faults.ts"
import * as Operator from "./Operator.ts"
import * as Scenario from "./Scenario.ts"
import * as VolumeOperator from "./VolumeOperator.ts"

export interface Options {
  readonly makeDriver: (scenario: Scenario.Scenario) => Driver
  /** Real runs are too slow and too variable to shrink. */
  readonly real: boolean
  /** Prints every step, and the nodes' logs after a failure. */
  readonly verbose: boolean
  readonly keepGoing: boolean
}

/** The generator of each type of scenario that `--only` accepts. */
export const generators = new Map<string, (seed: number) => Scenario.Scenario>([
  ["routine", Scenario.generate],
  ["volumes", VolumeOperator.generate],
  ["conditions", Conditions.generate],
  ["faults", Faults.generate],
  ...Faults.kinds.map((kind) => [kind, (seed: number) => Faults.generate(seed, kind)] as const)
])

const progressEveryMs = 5000

const describe = ({ infrastructure, seed, size }: Scenario.Scenario): string =>
  `seed ${seed} (size ${size}, ${infrastructure})`

/** Runs a scenario, and tells `onStep` about each step with its time and whether the driver has to skip it. */
export const play = (
  scenario: Scenario.Scenario,
  { makeDriver }: Pick<Options, "makeDriver">,
  onStep?: (step: Scenario.Step, ms: number, isSkipped: boolean) => void
): Promise<Operator.Failure | undefined> => {
  if (Conditions.includes(scenario)) return Conditions.run(scenario, (step, ms) => onStep?.(step, ms, false))
  const driver = makeDriver(scenario)
  const isSkipped = (step: Scenario.Step) => step.op === "fault" && driver.hardware?.supports(step) !== true
  return Operator.run(scenario, driver, (step) => onStep?.(step, driver.now(), isSkipped(step)))
}

const report = async (scenario: Scenario.Scenario, failure: Operator.Failure, options: Options): Promise<void> => {
  let { violation } = failure
  let smallest: Scenario.Scenario = { ...scenario, steps: scenario.steps.slice(0, failure.steps) }
  const command = `npm run sim -- lifecycle ${options.real ? "--real " : ""}--verbose`
  if (options.verbose) console.log(failure.logs)
  console.log(`FAILED [${violation.property}] ${describe(scenario)}, step ${failure.steps}: ${violation.message}`)
  const { seed } = scenario
  const [type] = generators.entries().find(([, generate]) => isDeepStrictEqual(scenario, generate(seed))) ?? []
  if (type !== undefined) console.log(`Replay: ${command} --only ${type} --seed ${seed}`)
  if (options.keepGoing) return
  if (!options.real && !options.verbose) {
    console.log("Shrinking...")
    smallest = await Scenario.shrink(smallest, async (candidate) => {
      const result = await play(candidate, options)
      if (result?.violation.property !== violation.property) return false
      violation = result.violation
      return true
    })
    console.log([describe(smallest), ...smallest.steps.map(Scenario.formatStep), violation.message].join("\n  "))
  }
  console.log(`Replay these steps: ${command} --scenario '${JSON.stringify(smallest)}'`)
}

/** Returns whether every scenario passed. */
export const run = async (scenarios: Iterable<Scenario.Scenario>, options: Options): Promise<boolean> => {
  const counts = { passed: 0, failed: 0, skipped: 0 }
  const showsSteps = options.real || options.verbose
  const injected: Array<Faults.Kind> = []
  let reportedAt = performance.now()
  for (const scenario of scenarios) {
    if (showsSteps || performance.now() - reportedAt > progressEveryMs) {
      reportedAt = performance.now()
      console.log(`${describe(scenario)}; ${counts.passed} passed in ${Math.round(reportedAt / 1000)} s`)
    }
    const failure = await play(scenario, options, (step, ms, isSkipped) => {
      if (step.op === "fault" && !isSkipped) injected.push(step.kind)
      const text = `${isSkipped ? "(not supported) " : ""}${Scenario.formatStep(step)}`
      if (showsSteps) console.log(`${(ms / 1000).toFixed(1).padStart(7)} s  ${text}`)
    })
    counts[failure === undefined ? "passed" : "failed"]++
    if (failure === undefined) continue
    await report(scenario, failure, options)
    // A real cluster that cannot even be set up would fail the same way for every seed.
    if (!options.keepGoing || (options.real && failure.steps === 0 && failure.violation.property === "defect")) break
  }
  const tally = Faults.kinds.map((kind) => `${injected.filter((each) => each === kind).length} ${kind}`)
  if (injected.length > 0) console.log(`Faults: ${tally.join(", ")}`)
  console.log(Summary.render(counts))
  return counts.failed === 0
}
