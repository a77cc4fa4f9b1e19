import { assert, describe, it } from "@effect/vitest"
import * as Experiment from "../../../src/testing/simulator/Experiment.ts"
import type * as Plan from "../../../src/testing/simulator/Plan.ts"
import * as Scenarios from "../../../src/testing/simulator/Scenarios.ts"
import * as Trial from "../../../src/testing/simulator/Trial.ts"
import { type Mutant, mutants } from "./Mutants.ts"

/** A small plan that must converge. */
const planOf = (name: string, seed: number): Plan.Plan => {
  const scenario = Scenarios.find(name)
  assert.isDefined(scenario)
  const plan = scenario.plan({ seed, nodes: 8, count: name === "flood" ? 8 : undefined })
  return { ...plan, untilKnown: false, converges: true, duration: Math.min(plan.duration, 120_000) }
}

/** Collects the invariants violated across all seeds. */
const broken = (mutant: Pick<Mutant, "scenario" | "from" | "seeds">, step: Mutant["step"] | undefined): Set<string> => {
  const found = new Set<string>()
  const { from = 1, seeds } = mutant
  for (let seed = from; seed < from + seeds; seed++) {
    const plan = planOf(mutant.scenario, seed)
    const run = (): Trial.Outcome => Trial.run({ plan, step: step?.(), stopAtViolation: true })
    const outcome = run()
    for (const { invariant } of outcome.violations) found.add(invariant)
    if (seed === 1 && run().trace !== outcome.trace) found.add("M7")
  }
  return found
}

/** Narrows a mutant's seeds to the first one that exposes it. */
const search = ({ breaks, scenario, seeds, step }: Mutant, from: number) => {
  const candidates = Array.from({ length: seeds }, (_, i) => ({ scenario, from: from + i, seeds: 1 }))
  return candidates.find((one) => broken(one, step).has(breaks)) ?? assert.fail(`no seed violates ${breaks}`)
}

describe("Invariants", () => {
  for (const mutant of mutants) {
    it(`detects an ${mutant.breaks} violation by a member that ${mutant.how}`, () => {
      const runs = mutant.from === undefined ? mutant : search(mutant, mutant.from)
      assert.deepStrictEqual([...broken(runs, undefined)], [], "the machine itself holds it in the same runs")
      assert.include([...broken(runs, mutant.step)], mutant.breaks)
    })
  }

  it("detects nondeterminism by repeating runs (M7)", () => {
    const mutant = mutants.find(({ breaks }) => breaks === "M7")
    assert.isDefined(mutant)
    const experiment = new Experiment.Experiment({
      plan: (seed) => planOf("crash", seed),
      seed: 1,
      runs: 2,
      repeatEvery: 1,
      step: mutant.step()
    })
    while (!experiment.advance()) continue
    assert.strictEqual(experiment.series.failures[0]?.violations[0]?.invariant, "M7")
  })
})
