import { describe, expect, it } from "vitest"
import * as Absences from "../../../../src/platform/health/doctor/Absences.ts"

/** Each step lasts 45 seconds, and lists the members. `-` marks one that has left, and `!` one that has failed. */
const warnings = (...steps: ReadonlyArray<string>) => {
  let state = Absences.initial
  return steps.map((step, at) => {
    const members = step.split(" ").map((text) => ({
      id: text.replace(/^[-!]/, ""),
      bootId: 1,
      meta: {},
      status: text.startsWith("-") ? "left" : text.startsWith("!") ? "dead" : "alive"
    }))
    state = Absences.observe(state, members as never, at * 45_000)
    return Absences.examine(state, at * 45_000, () => false).map(({ subject }) => subject).join("+") || "."
  }).join(" ")
}

describe("Absences", () => {
  it("warns about each node that stays away for a minute, until it returns", () => {
    expect(warnings("a b c", "a -b c", "a -b -c", "a -b -c", "a -b -c", "a b -c", "a b c")).toBe(". . . b b+c c .")
  })

  it("ignores a restart, a node that failed and was forgotten, and one that left before this node started", () => {
    expect(warnings("a b c -d", "a -b !c -d", "a b -c -d", "a b -c -d", "a b -c -d")).toBe(". . . . .")
  })

  it("ignores nodes that are replaced under other names, in either order", () => {
    expect(warnings("a b c", "a b c d", "a -b c d", "a -b -c d", ...Array(3).fill("a -b -c d e"))).toBe(". . . . . . .")
  })
})
