import { assert, it } from "@effect/vitest"
import { Member } from "../../../../src/index.ts"
import * as Voter from "../../../../src/library/membership/lease/Voter.ts"

const from = Member.id("a")
const request = { election: 1, candidate: 7, at: 0, fence: 5 }

const granted = (): Voter.Voter => {
  const voter = Voter.make({ lease: 3000, now: -Infinity })
  Voter.judge(voter, { ...request, wish: "hold" }, { from, now: 0 })
  return voter
}

it("refuses other candidates for a whole lease after a renewal", () => {
  const voter = granted()
  assert.isTrue(Voter.renew(voter, { ...request, at: 2000 }, 2000))

  const rival = { ...request, candidate: 8, wish: "hold" } as const
  const isGranted = (now: number) => Voter.judge(voter, rival, { from: Member.id("b"), now })?.granted
  assert.deepStrictEqual([isGranted(4999), isGranted(5000)], [false, true])
})

it("renews no lease that has expired, was released or belongs to another candidate", () => {
  assert.isFalse(Voter.renew(granted(), { ...request, at: 600 }, 3000))
  assert.isFalse(Voter.renew(granted(), { ...request, candidate: 8, at: 600 }, 600))

  const voter = granted()
  Voter.judge(voter, { ...request, at: 600, wish: "release" }, { from, now: 600 })
  assert.isFalse(Voter.renew(voter, { ...request, at: 600 }, 601))
})

it("records a token only for the candidate that chose it first", () => {
  const voter = granted()
  const hold = (candidate: number, fence: number, now: number) =>
    Voter.judge(voter, { ...request, candidate, fence, at: now, wish: "hold" }, { from, now })?.fence
  // The first candidate's token survives a rival that has none, and then a rival guesses it.
  assert.deepStrictEqual([hold(8, 0, 3000), hold(7, 5, 6000), hold(9, 5, 9000)], [5, 5, 6])
})
