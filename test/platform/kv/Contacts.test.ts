/** Enumerates what a holder can know about its peers, and compares its lease with the terms that they could start. */
import { describe, expect, it } from "@effect/vitest"
import { Contacts, leaseMs } from "../../../src/platform/kv/Contacts.ts"
import * as Layout from "../../../src/platform/kv/Layout.ts"
import * as Quorum from "../../../src/platform/kv/Quorum.ts"
import { holder, layout, survey, withEachTiebreaker } from "./Surveys.ts"

const responses = ["Answered", "Gone", "Silent"] as const
type Responses = ReadonlyArray<readonly [node: string, response: typeof responses[number]]>

const combine = ([node, ...rest]: ReadonlyArray<string>): Array<Responses> =>
  node === undefined ? [[]] : combine(rest).flatMap((others) => responses.map((tag) => [[node, tag], ...others]))

/** The holder `a` got an answer from every peer, and then the same response each second, until those leases expired. */
const hasLease = (latest: Layout.Layout, peers: Responses): boolean => {
  const contacts = new Contacts(0)
  const answer = { _tag: "Answered", promised: latest.term, offset: 0, isVerified: true, leaseMs } as const
  for (let now = 0; now <= leaseMs; now += 1000) {
    for (const [node, _tag] of peers) {
      contacts.record({ copy: node, node }, now === 0 || _tag === "Answered" ? answer : { _tag }, { askedAt: now, now })
    }
  }
  return contacts.leaseEnd({ layout: latest, own: "a" }, leaseMs) > leaseMs
}

/** Whether the peers that do not answer `a` could start a term, if they all run. */
const isOutvoted = (latest: Layout.Layout, peers: Responses): boolean => {
  const hidden = peers.filter(([, response]) => response !== "Answered").map(([node]) => node)
  return Quorum.awaited(survey(latest, hidden.map((node) => holder(node, latest)))).length === 0
}

describe("a read lease", () => {
  it("rules out a later term", () => {
    const cases = [layout("ab"), layout("ab", "c"), layout("abc"), layout("abcd")]
      .flatMap(withEachTiebreaker)
      .flatMap((latest) =>
        combine(Layout.holders(latest).slice(1).map(({ node }) => node)).map((peers) => ({ latest, peers }))
      )
    const leased = cases.filter(({ latest, peers }) => hasLease(latest, peers))

    expect(leased.length).toBeGreaterThan(0)
    expect(leased.filter(({ latest, peers }) => isOutvoted(latest, peers))).toEqual([])
  })

  it("is short only while it is renewed in time", () => {
    const contacts = new Contacts(0)
    const answer = { _tag: "Answered", promised: 1, offset: 0, isVerified: true, leaseMs } as const
    const wanted = Array.from({ length: 80 }, (_, second) => {
      const askedAt = 1000 * second
      contacts.record({ copy: "b", node: "b" }, answer, { askedAt, now: askedAt + (second === 40 ? 200 : 2) })
      return contacts.wantedLeaseMs(askedAt + 500)
    })
    expect([29, 30, 39, 40, 69, 70].map((second) => wanted[second])).toEqual([3000, 1300, 1300, 3000, 3000, 1300])
  })

  it("is not cut short by a shorter one, whose response may be lost", () => {
    const contacts = new Contacts(0)
    contacts.grant({ copy: "b" }, 1, 10_000)
    contacts.grant({ copy: "b", leaseMs: 1300 }, 1, 11_000)
    expect(contacts.revoke({ copies: ["b"], term: 2 })).toBe(13_000)
  })

  it("does not outlast the exits of the other holders", () => {
    expect(hasLease(layout("abc"), [["b", "Gone"], ["c", "Gone"]])).toBe(false)
    expect(hasLease(layout("abc"), [["b", "Gone"], ["c", "Answered"]])).toBe(true)
  })
})

describe("a revocation", () => {
  const latest = layout("ab")
  const revocation = { copies: ["b"], term: latest.term + 1 }

  /** Whether `b` gets a lease from the response to a ping. */
  const leases = (grantor: Contacts, now: number): boolean => {
    const caller = new Contacts(0)
    const promised = grantor.grant({ copy: "b" }, latest.term, now)
    caller.record(
      { copy: "a", node: "a" },
      { _tag: "Answered", promised, offset: 0, isVerified: true, leaseMs },
      { askedAt: now, now }
    )
    return caller.hasLease({ layout: latest, own: "b" }, now)
  }

  it("lets the last lease expire, and grants no other until it is restored", () => {
    const contacts = new Contacts(0)
    expect(leases(contacts, 5000)).toBe(true)
    expect(contacts.revoke(revocation)).toBe(5000 + leaseMs)
    expect(leases(contacts, 6000)).toBe(false)
    expect(contacts.revoke(revocation)).toBe(5000 + leaseMs)

    contacts.restore(revocation)
    expect(leases(contacts, 7000)).toBe(true)
    expect(contacts.revoke(revocation)).toBe(7000 + leaseMs)
  })

  it("leaves the other copies their leases", () => {
    const contacts = new Contacts(0)
    contacts.revoke({ ...revocation, copies: ["c"] })
    expect(leases(contacts, 1000)).toBe(true)
  })

  it("stays in force when another one for the same copy ends", () => {
    const contacts = new Contacts(0)
    const other = { ...revocation }
    for (const each of [revocation, other]) contacts.revoke(each)
    contacts.restore(other)
    expect(leases(contacts, 1000)).toBe(false)
  })

  it("outwaits a lease that an earlier process may have granted", () => {
    expect(new Contacts(400).revoke(revocation)).toBe(400 + leaseMs)
  })
})
