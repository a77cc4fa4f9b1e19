import { assert, describe, it } from "@effect/vitest"
import { Member } from "../../../../src/index.ts"
import * as Ballot from "../../../../src/library/membership/lease/Ballot.ts"

describe("Ballot", () => {
  it.each([3, 4, 5])(
    "has %i voters take turns, so that each request has a majority and none is skipped twice",
    (size) => {
      const voters = Array.from({ length: size }, (_, index) => Member.id(`m${index}`))
      const ballot = Ballot.make({ candidate: 7, voters, lease: 3000, now: 0, wall: 0 })
      Object.assign(ballot, { state: "leads", since: 0 })
      let skipped: ReadonlySet<Member.MemberId> = new Set()
      for (let at = 0; at < 6000; at += 600) {
        Ballot.advanceClock(ballot, { now: at, wall: at })
        const spare = Ballot.spare(ballot, Member.id("m0"))
        assert.isTrue(spare.isDisjointFrom(skipped))
        assert.strictEqual(spare.size, at === 0 ? 0 : size - Ballot.majority(size))

        const answer = { candidate: 7, at, granted: true, fence: 1, left: 0 }
        for (const voter of voters) if (!spare.has(voter)) Ballot.recordVote(ballot, voter, answer)
        skipped = spare
      }
    }
  )

  it("asks again as soon as the lease that made a voter refuse has expired", () => {
    const voters = ["a", "b", "c"].map((name) => Member.id(name))
    const ballot = Ballot.make({ candidate: 7, voters, lease: 5000, now: 0, wall: 0 })
    const step = (now: number) => Ballot.step(ballot, { now, wall: now, older: 0 })
    const free = { candidate: 7, at: 0, granted: false, fence: 1, left: 0 }
    for (const voter of voters) Ballot.recordVote(ballot, voter, free)
    assert.strictEqual(step(0), "hold")

    Ballot.recordVote(ballot, Member.id("a"), { ...free, granted: true })
    Ballot.recordVote(ballot, Member.id("b"), { ...free, holder: Member.id("c"), left: 2 })
    assert.deepStrictEqual([step(1), step(2), step(3)], [undefined, "hold", undefined])
  })

  it("leads one round trip after a release, unless a voter knows a later term", () => {
    const voters = ["a", "b", "c"].map((name) => Member.id(name))
    const succeed = (laterBy: number) => {
      const ballot = Ballot.make({ candidate: 7, voters, lease: 3000, now: 0, wall: 0 })
      const step = () => Ballot.step(ballot, { now: 0, wall: 0, older: 0 })
      Ballot.succeed(ballot, { fence: 1, wall: 0 })
      assert.deepStrictEqual([step(), ballot.state], ["hold", "asks"])

      // These refusals were sent before the release.
      const refusal = { candidate: 7, at: 0, granted: false, fence: 1, left: 2000 }
      for (const voter of voters) Ballot.recordVote(ballot, voter, refusal)
      step()

      const grant = { candidate: 7, at: ballot.time, granted: true, fence: ballot.fence + laterBy, left: 0 }
      for (const voter of voters.slice(1)) Ballot.recordVote(ballot, voter, grant)
      step()
      return { state: ballot.state, isHigher: ballot.fence > grant.fence }
    }
    assert.deepStrictEqual(succeed(0), { state: "leads", isHigher: false })
    assert.deepStrictEqual(succeed(1), { state: "asks", isHigher: true })
  })

  it("keeps its distance from an older candidate when the leader's failure moves their turns up", () => {
    const voters = ["a", "b", "c"].map((name) => Member.id(name))
    const ballot = Ballot.make({ candidate: 7, voters, lease: 5000, now: 0, wall: 0 })
    const step = (now: number, older: number) => Ballot.step(ballot, { now, wall: now, older })
    for (const voter of voters) {
      Ballot.recordVote(ballot, voter, { candidate: 7, at: 0, granted: false, fence: 1, left: 0 })
    }
    assert.strictEqual(step(0, 2), "look")

    // The older candidate's turn comes at this moment.
    assert.deepStrictEqual([step(200, 1), step(399, 1), step(400, 1)], [undefined, undefined, "hold"])
  })

  it("takes its turn by age once another member has led, however often it has lost", () => {
    const voters = ["a", "b", "c"].map((name) => Member.id(name))
    const ballot = Ballot.make({ candidate: 7, voters, lease: 5000, now: 0, wall: 0 })
    const step = (now: number) => Ballot.step(ballot, { now, wall: now, older: 1 })
    const refuse = (at: number) => {
      const response = { candidate: 7, at, granted: false, fence: 1, holder: Member.id("a"), left: 1000 }
      for (const voter of voters) Ballot.recordVote(ballot, voter, response)
    }
    // Each time, the lease seems to expire, but its holder has renewed it.
    for (const round of [1, 2, 3]) {
      refuse(ballot.time)
      step(ballot.time)
      step(ballot.time + 1000)
      assert.strictEqual(step(ballot.time + 200), "hold", `in round ${round}`)
      refuse(ballot.time)
      assert.strictEqual(step(ballot.time), "release")
    }
  })
})
