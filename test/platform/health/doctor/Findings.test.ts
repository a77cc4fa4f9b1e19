import { describe, expect, it } from "vitest"
import * as Check from "../../../../src/platform/health/doctor/Check.ts"
import * as Findings from "../../../../src/platform/health/doctor/Findings.ts"

const full = Check.failure("disk", "disk", "the disk is full", "Free up space.")
const failing = (name: string) =>
  Check.about(name, Check.failure("calls", name, `calls to ${name} fail`, `See ${name}.`))

describe("Findings", () => {
  it("replaces a check's summary with the problems of every node", () => {
    const reported = [...Check.reportedBy("a", [full]), ...Check.reportedBy("b", [{ ...full, isWarning: true }])]
    expect(Findings.of([Check.pass("disk", "fine"), Check.pass("clock", "fine"), ...reported])).toEqual([
      { check: "clock", isWell: true, text: "fine", remedy: null },
      { check: "disk", isWell: false, text: "a: the disk is full; b: the disk is full", remedy: "Free up space." }
    ])
  })

  it("reports a function once, however many nodes and versions have its problem", () => {
    const shop = failing("shop")
    expect(Findings.of([{ ...shop, isWarning: true }, shop, ...Check.reportedBy("a", [shop])])).toEqual([
      { check: "calls", isWell: false, text: "calls to shop fail", remedy: "See shop.", function: "shop" }
    ])
  })

  it("names ten of 500 failing functions, and counts the rest", () => {
    const findings = Findings.of([...Array.from({ length: 500 }, (_, at) => failing(`f${at}`)), full])
    expect(findings.map(({ check }) => check)).toEqual([...Array(10).fill("calls"), "disk", "calls"])
    expect(findings.at(-1)).toMatchObject({
      isWell: false,
      text: "the same check also reports f10, f11, f12 and 487 more"
    })
  })
})
