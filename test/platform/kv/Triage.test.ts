import { describe, expect, it } from "@effect/vitest"
import type * as Quorum from "../../../src/platform/kv/Quorum.ts"
import * as Triage from "../../../src/platform/kv/Triage.ts"
import { holder, layout, spare, survey } from "./Surveys.ts"

/** The next term's active holders, or else the kind of plan. */
const outcome = (all: Quorum.Survey): string => {
  const { plan } = Triage.decide(all, "y")
  return plan._tag === "Change" ? plan.layout.active.map(({ node }) => node).join("") : plan._tag
}

const three = layout("abc")
const earlier = layout("abcd", "", 4)
const leaving = { isLeaving: true }
const resting = { condition: "resting" } as const
const stalled = { condition: "stalled" } as const

describe("a leaving holder", () => {
  const two = layout("ab")
  const peers = [holder("a", two), holder("b", two, leaving)]

  it("stays until a running node has a second complete copy", () => {
    expect(outcome(survey(two, peers, { expected: ["c"] }))).toBe("Keep")
    expect(outcome(survey(two, [...peers, holder("c", earlier)]))).toBe("abc")
    expect(outcome(survey(three, [holder("a", three), holder("b", three, leaving), holder("c", three)]))).toBe("ac")
  })

  it("does not wait if there is no such node", () => expect(outcome(survey(two, peers))).toBe("a"))

  it("waits for a disk that has timed out to pass its probe", () => {
    expect(outcome(survey(two, [...peers, holder("c", earlier, resting)], { expected: ["c"] }))).toBe("Keep")
  })
})

describe("a disk that has timed out", () => {
  const without = layout("ab", "c")
  const sick = holder("c", earlier, resting)

  it("is dropped, and stays out", () => {
    expect(outcome(survey(three, [holder("a", three), holder("b", three), holder("c", three, stalled)]))).toBe("ab")
    expect(outcome(survey(without, [holder("a", without), holder("b", without), sick]))).toBe("Keep")
  })

  it("returns if the store needs its vote, or the other disks are no better", () => {
    expect(outcome(survey(three, [holder("a", three), holder("c", three, resting)]))).toBe("ac")
    expect(outcome(survey(without, [holder("a", without, resting), holder("b", without, resting), sick]))).toBe("abc")
  })

  it("keeps the term if the store cannot do without it, but justifies no change and no deletion", () => {
    const peers = [holder("a", three, stalled), holder("b", three, stalled), holder("c", three), holder("d", earlier)]
    expect(Triage.decide(survey(three, peers), "y").plan).toMatchObject({ _tag: "Keep", surplus: [] })
    expect(outcome(survey(three, peers.slice(1)))).toBe("Wait")
  })
})

describe("a slow holder", () => {
  const peers = ["a", "b", "c"].map((name) => holder(name, three))

  it.each([
    ["gives way to a spare node", spare("d"), "a", "bcd"],
    ["stays if the spare is on another holder's machine", spare("d", { host: "b" }), "a", "Keep"],
    ["stays if the spare was slow too", spare("d"), "ad", "Keep"]
  ])("%s", (_, other, slow, expected) => {
    expect(outcome(survey(three, [...peers, other], { slow: new Set(slow) }))).toBe(expected)
  })
})
