import { describe, expect, it } from "vitest"
import { Slot } from "../../../../src/runtime/gateway/instances/Slot.ts"
import * as Calls from "../../executor/Calls.ts"
import * as Fakes from "../Fakes.ts"

describe("a silent instance", () => {
  it.each([{ isDoomed: false, action: "reroute" }, { isDoomed: true, action: "kill" }])(
    "gets ten seconds before a $action while the node is short of CPU",
    ({ action, isDoomed }) => {
      const slot = new Slot(new Fakes.FakeInstance(Calls.spec("app"), "app-0", () => {}), 0)
      slot.expectAnswer(0, isDoomed)
      expect([slot.diagnose(9000), slot.diagnose(9000, true), slot.diagnose(10_000, true)]).toEqual([
        action,
        "none",
        action
      ])
    }
  )
})
