/** Enumerates every way to divide up to three holders between two masters. */
import { describe, expect, it } from "@effect/vitest"
import * as Layout from "../../../src/platform/kv/Layout.ts"
import * as Planner from "../../../src/platform/kv/Planner.ts"
import type * as Quorum from "../../../src/platform/kv/Quorum.ts"
import { holder, layout, spare, survey, withEachTiebreaker } from "./Surveys.ts"

const layouts = [layout("a"), layout("ab"), layout("a", "b"), layout("abc"), layout("ab", "c"), layout("a", "bc")]

const sides = ["left", "right", "down"] as const
const fates = ["running", "restarted", "lost", "forgotten"] as const

interface Holder {
  readonly name: string
  readonly side: typeof sides[number]
  readonly fate: typeof fates[number]
}

const divide = ([name, ...rest]: ReadonlyArray<string>): Array<Array<Holder>> =>
  name === undefined
    ? [[]]
    : divide(rest).flatMap((others) => sides.flatMap((side) => fates.map((fate) => [{ name, side, fate }, ...others])))

/** Forgetting a node differs from deleting its copy, so they must not share a name. */
const rename = <A extends Layout.Seat>(seat: A): A => ({ ...seat, node: `node ${seat.node}` })

const surveyOf = (latest: Layout.Layout, holders: ReadonlyArray<Holder>, own: Holder["side"]): Quorum.Survey => {
  const named = (wanted: Holder["fate"]) => holders.filter(({ fate }) => fate === wanted).map(({ name }) => name)
  const peers = holders.filter(({ side }) => side === own).map(({ fate, name }) => {
    if (fate === "lost") return spare(name)
    const isOpenSinceTerm = fate === "running" || fate === "forgotten"
    const lastTerm = Layout.includes(latest.active, name) ? latest : layout("abc", "", latest.term - 1)
    return holder(name, lastTerm, { state: { isOpenSinceTerm } })
  })
  const renamed = { ...latest, active: latest.active.map(rename), absent: latest.absent.map(rename) }
  return survey(renamed, peers.map(rename), { forgotten: new Set(named("forgotten").map((name) => `node ${name}`)) })
}

const proceeds = (survey: Quorum.Survey): boolean => Planner.plan(survey, "y")._tag !== "Wait"

const casesOf = (latest: Layout.Layout) =>
  divide(Layout.holders(latest).map(({ node }) => node)).map((holders) => ({
    latest,
    holders,
    left: proceeds(surveyOf(latest, holders, "left")),
    right: proceeds(surveyOf(latest, holders, "right")),
    onLeft: holders.filter(({ side }) => side === "left")
  }))

const cases = layouts.flatMap(withEachTiebreaker).flatMap(casesOf)

describe("two sides", () => {
  it("never both proceed, even if the operator has forgotten a node", () => {
    expect(cases.filter(({ left, right }) => left && right)).toEqual([])
  })

  it("leave one that proceeds, as long as the active holders run", () => {
    const running = cases.filter(({ holders, latest }) =>
      holders.every(({ fate, name, side }) =>
        !Layout.includes(latest.active, name) || fate === "running" && side !== "down"
      )
    )
    expect(new Set(running.map(({ left, right }) => left !== right))).toEqual(new Set([true]))
  })
})

describe("one side", () => {
  it("proceeds with a running majority of the active holders", () => {
    const majorities = cases.filter(({ latest, onLeft }) => {
      const running = onLeft.filter(({ fate, name }) => fate === "running" && Layout.includes(latest.active, name))
      return 2 * running.length > latest.active.length
    })
    expect(new Set(majorities.map(({ left }) => left))).toEqual(new Set([true]))
  })

  it("never proceeds without an active copy", () => {
    const outdated = cases.filter(({ latest, onLeft }) =>
      !onLeft.some(({ fate, name }) => fate !== "lost" && Layout.includes(latest.active, name))
    )
    expect(new Set(outdated.map(({ left }) => left))).toEqual(new Set([false]))
  })

  it("also needs a majority of a layout that was only proposed", () => {
    const latest = layout("abc")
    const fenced = { state: { promised: 6, proposed: [layout("bde", "", 6)] } }
    const peers = [holder("a", latest), holder("b", latest, fenced)]
    expect(proceeds(survey(latest, peers))).toBe(false)
    expect(proceeds(survey(latest, [...peers, holder("d", layout("d", "", 4), fenced)]))).toBe(true)
  })
})

describe("a former holder's copy", () => {
  it.each([[undefined, 1], [0.5, 0]])("with a verification at %s, is deleted %i times", (verification, count) => {
    const latest = layout("abc")
    const peers = [holder("a", latest), holder("b", latest), holder("c", latest, { verification })]
    const plan = Planner.plan(survey(latest, [...peers, holder("d", layout("abd", "", 4))]), "y")
    expect(plan._tag === "Keep" && plan.surplus.length).toBe(count)
  })
})
