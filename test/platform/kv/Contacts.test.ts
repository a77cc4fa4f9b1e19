/** Enumerates what a holder can know about its peers, and compares its lease with the terms that they could start. */
import { describe, expect, it } from "@effect/vitest"
import { Contacts, leaseMs } from "../../../src/platform/kv/Contacts.ts"
import * as Layout from "../../../src/platform/kv/Layout.ts"
import * as Quorum from "../../../src/platform/kv/Quorum.ts"
import { holder, layout, survey } from "./Surveys.ts"

const responses = ["Answered", "Gone", "Silent"] as const
type Responses = ReadonlyArray<readonly [node: string, response: typeof responses[number]]>

const combine = ([node, ...rest]: ReadonlyArray<string>): Array<Responses> =>
  node === undefined ? [[]] : combine(rest).flatMap((others) => responses.map((tag) => [[node, tag], ...others]))

/** The holder `a` got an answer from every peer, and then the same response each second, until those leases expired. */
const hasLease = (latest: Layout.Layout, peers: Responses): boolean => {
  const contacts = new Contacts(0)
  const answer = { _tag: "Answered", promised: latest.term, offset: 0, isVerified: true } as const
  for (let now = 0; now <= leaseMs; now += 1000) {
    for (const [node, _tag] of peers) {
      contacts.record({ copy: node, node }, now === 0 || _tag === "Answered" ? answer : { _tag }, { askedAt: now, now })
    }
  }
  return contacts.leaseEnd({ layout: latest, own: "a" }, leaseMs) > leaseMs
}

/** Whether the peers that do not answer `a` could start a term, if they all run and believe that the rest have exited. */
const isOutvoted = (latest: Layout.Layout, peers: Responses): boolean => {
  const hidden = peers.filter(([, response]) => response !== "Answered").map(([node]) => node)
  const exited = Layout.holders(latest).map(({ copy }) => copy).filter((copy) => !hidden.includes(copy))
  return Quorum.awaited(survey(latest, hidden.map((node) => holder(node, latest, { exited })))).length === 0
}

describe("a read lease", () => {
  it("rules out a later term if the layout has a tiebreaker", () => {
    const cases = [layout("ab"), layout("ab", "c"), layout("abc"), layout("abcd")]
      .flatMap((each) => each.active.map(({ copy }) => ({ ...each, tiebreaker: copy })))
      .flatMap((latest) =>
        combine(Layout.holders(latest).slice(1).map(({ node }) => node)).map((peers) => ({ latest, peers }))
      )
    const leased = cases.filter(({ latest, peers }) => hasLease(latest, peers))

    expect(leased.length).toBeGreaterThan(0)
    expect(leased.filter(({ latest, peers }) => isOutvoted(latest, peers))).toEqual([])
  })

  it("outlasts the exits of the other holders only without a tiebreaker", () => {
    const peers: Responses = [["b", "Gone"], ["c", "Gone"]]
    expect(hasLease(layout("abc"), peers)).toBe(true)
    expect(hasLease({ ...layout("abc"), tiebreaker: "a" }, peers)).toBe(false)
  })
})
