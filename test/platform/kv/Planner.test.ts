import { describe, expect, it } from "@effect/vitest"
import * as Planner from "../../../src/platform/kv/Planner.ts"
import type * as Quorum from "../../../src/platform/kv/Quorum.ts"
import { holder, layout, spare, survey } from "./Surveys.ts"

const sized = (mebibytes: number) => ({ bytes: 0.8 * mebibytes * 2 ** 20, fileBytes: mebibytes * 2 ** 20 })
const large = sized(160)

/** The next term's active holders and its delay in seconds, or else the kind of plan. */
const outcome = (all: Quorum.Survey): string => {
  const plan = Planner.plan(all, "y")
  if (plan._tag !== "Change") return plan._tag
  return `${plan.layout.active.map(({ node }) => node).sort().join("")} after ${plan.fillDelayMs / 1000}`
}

const three = layout("abc")
const pair = (size = large) => [holder("a", three, size), holder("b", three, size)]

describe("a spare node", () => {
  it("is seated at once, but copies a large store only after its predecessor has had time to restart", () => {
    expect(outcome(survey(three, [...pair(), spare("d")]))).toBe("abd after 20")
    expect(outcome(survey(three, [...pair(sized(1000)), spare("d")]))).toBe("abd after 30")
  })

  it("does not wait if the store is small, one copy is left, or its predecessor will not return", () => {
    const alone = holder("a", layout("ab", "c"), large)
    expect([
      outcome(survey(three, [...pair(sized(20)), spare("d")])),
      outcome(survey(layout("ab", "c"), [alone, spare("d")])),
      outcome(survey(three, [...pair(), spare("d")], { forgotten: new Set("c") })),
      outcome(survey(three, [...pair(), holder("c", three, { ...large, room: 0 }), spare("d")]))
    ]).toEqual(["abd after 0", "ad after 0", "abd after 0", "abd after 0"])
  })

  it.each([[177, "abd after 20"], [175, "ab after 0"]])(
    "with room for %i MiB of a 160 MiB file gives %s",
    (room, next) => {
      expect(outcome(survey(three, [...pair(), spare("d", { room: room * 2 ** 20 })]))).toBe(next)
    }
  )
})

describe("a holder that returns", () => {
  const replaced = layout("abd", "", 6)
  const filling = (mebibytes: number) => holder("d", replaced, { ...sized(mebibytes), state: { history: undefined } })
  const withSpare = (other: Quorum.Peer) =>
    outcome(
      survey(replaced, [holder("a", replaced, large), holder("b", replaced, large), holder("c", three, large), other])
    )

  it("takes its seat back from a spare that is further behind", () =>
    expect(withSpare(filling(100))).toBe("abc after 0"))

  it("leaves it to one that is complete, or nearly so", () => {
    expect([withSpare(holder("d", replaced, sized(100))), withSpare(filling(150))]).toEqual(["Keep", "Keep"])
  })
})

describe("a holder that stops", () => {
  const stopping = (size: typeof large, mayReturn = true) => holder("c", three, { ...size, isLeaving: true, mayReturn })

  it("leaves two complete copies instead of waiting for a long fill", () => {
    expect(outcome(survey(three, [...pair(), stopping(large), spare("d")]))).toBe("abd after 20")
  })

  it("waits if it was removed, the fill is short, or the copies that stay are too few or unverified", () => {
    const unverified = pair().map((peer) => ({ ...peer, verification: 0.5 }))
    const leaving = holder("b", three, { ...large, isLeaving: true, mayReturn: true })
    expect([
      [...pair(), stopping(large, false)],
      [...pair(sized(20)), stopping(sized(20))],
      [holder("a", three, large), leaving, stopping(large)],
      [...unverified, stopping(large)]
    ].map((peers) => outcome(survey(three, [...peers, spare("d")])))).toEqual(Array(4).fill("abcd after 0"))
  })
})
