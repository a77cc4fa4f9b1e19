/** Tests the lifecycle harness itself. `npm run sim -- lifecycle` runs the scenarios. */
import { assert, describe, it } from "@effect/vitest"
import * as Features from "./Features.ts"
import * as Operator from "./Operator.ts"
import * as Scenario from "./Scenario.ts"
import * as SimDriver from "./SimDriver.ts"

const short: Scenario.Scenario = {
  seed: 7,
  size: 2,
  infrastructure: "processes",
  steps: [
    { op: "deploy", name: "api", via: 0 },
    ...Features.all.map(({ name }) => ({ op: "change", feature: name, choice: 1, via: 1 }) as const),
    { op: "rotate-key" },
    { op: "upgrade" }
  ]
}

describe("the lifecycle harness", () => {
  it("replays a simulated scenario exactly", async () => {
    const [first, second] = [SimDriver.make(short), SimDriver.make(short)]
    for (const driver of [first, second]) assert.isUndefined(await Operator.run(short, driver))
    assert.include(first.logs(), "n2.b")
    assert.strictEqual(first.logs(), second.logs())
  })

  it("notices a function that responds with the wrong code", async () => {
    const driver = SimDriver.make(short)
    const failure = await Operator.run(
      { ...short, steps: short.steps.slice(0, 1) },
      {
        ...driver,
        request: async (machine, request) =>
          request.path.startsWith("/function/api@") ? { status: 200, body: "other" } : driver.request(machine, request)
      }
    )
    assert.strictEqual(failure?.violation.property, "callable")
  })

  it("shrinks a scenario to the steps that make it fail", async () => {
    const { size, steps } = await Scenario.shrink(
      Scenario.smoke,
      async (candidate) => /reboot.* upgrade/.test(candidate.steps.map(({ op }) => op).join(" "))
    )
    assert.strictEqual(size, 1)
    assert.deepStrictEqual(steps, [{ op: "reboot", first: 0, count: 1, crash: false }, { op: "upgrade" }])
  })
})

describe("lifecycle regressions", () => {
  it.each([
    ["acknowledges an abort that the next master commits", 494],
    ["keeps an abort made on an isolated node that lacks the canary's code", 731]
  ])("%s", async (_, seed) => {
    const scenario = Scenario.generateBasic(seed)
    assert.isUndefined(await Operator.run(scenario, SimDriver.make(scenario)))
  })

  it("runs schedules on the last node after a restart, although its seeds have left", async () => {
    const scenario: Scenario.Scenario = {
      seed: 11,
      size: 2,
      infrastructure: "in-place",
      steps: [
        { op: "change", feature: "schedules", choice: 19, via: 8 },
        { op: "leave", first: 2, count: 1 },
        { op: "upgrade" }
      ]
    }
    assert.isUndefined(await Operator.run(scenario, SimDriver.make(scenario)))
  })
})
