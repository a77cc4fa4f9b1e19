/** Injects a defect into every background loop of the production assembly. */
import { describe, expect, it } from "vitest"
import { Defects } from "../lifecycle/Defects.ts"
import * as Faults from "../lifecycle/Faults.ts"
import * as Operator from "../lifecycle/Operator.ts"
import * as Scenario from "../lifecycle/Scenario.ts"
import * as SimDriver from "../lifecycle/SimDriver.ts"
import * as VolumeOperator from "../lifecycle/VolumeOperator.ts"
import { Watched } from "./Watched.ts"

describe("a defect in a background loop", () => {
  it("is logged and reported, and the loop resumes", () => {
    using fleet = new Watched(1, ["shop"])
    fleet.deploy(1, "mail", "mail", { options: { runtime: "process", processes: { worker: { count: 1 } } } })
    // Let the tasks of a new node finish.
    fleet.world.runFor(600_000)
    const loops = fleet.defects.running
    expect(loops).toEqual(expect.arrayContaining(["alert delivery", "heartbeat", "job repair", "minimum instances"]))
    expect(loops).toContain("process worker of mail")
    for (const name of new Set(loops)) {
      fleet.log.length = 0
      fleet.defects.inject(name)
      fleet.world.runFor(500)
      expect(fleet.log.join("\n")).toContain(`Error a background task failed; restarting it {"task":"${name}"`)
      expect(fleet.doctor()).toMatch(new RegExp(`^warn internal: .*"${name}" failed`, "m"))
      fleet.world.runFor(302_000)
      expect(fleet.defects.running, name).toEqual(loops)
    }
    expect(fleet.doctor()).not.toContain("internal")
    fleet.traffic(180, 2, "shop/500")
    expect(fleet.take()).toEqual([expect.stringMatching(/^FAILED calls: .* shop/)])
  })

  it.each([
    { loop: "schedules", scenario: Scenario.generate(1) },
    { loop: "volume upkeep", scenario: VolumeOperator.generate(1) },
    { loop: "certificate renewal", scenario: Faults.generate(1) }
  ])("leaves every feature working in a scenario with $loop", async ({ loop, scenario }) => {
    const defects = new Defects()
    const driver = SimDriver.make(scenario, defects)
    const failed = new Set<string>()
    const failure = await Operator.run(scenario, driver, () => {
      for (const name of defects.running) {
        // A task may have ended with its parent.
        if (failed.has(name) || !defects.running.includes(name)) continue
        failed.add(name)
        defects.inject(name)
        void driver.sleep(1100)
      }
    })
    expect(failure?.violation).toBeUndefined()
    expect(failed).toContain(loop)
    for (const name of failed) expect(driver.logs().includes(`"task":"${name}"`), name).toBe(true)
  })
})
