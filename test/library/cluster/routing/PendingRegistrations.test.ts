import { assert, describe, it } from "@effect/vitest"
import type { Reign } from "../../../../src/library/cluster/election/Reign.ts"
import * as PendingRegistrations from "../../../../src/library/cluster/routing/PendingRegistrations.ts"
import * as Member from "../../../../src/library/swim/Member.ts"

const reign = (epoch: number): Reign => ({
  epoch,
  id: Member.id("m"),
  bootId: 7,
  startedAt: 1,
  predecessor: undefined,
  kind: "plain",
  witnesses: 0
})

const told = (ask: number, now: number): PendingRegistrations.Registration => ({
  _tag: "RegisterReceived",
  now,
  ask,
  from: { id: Member.id("a"), bootId: 1 },
  reign: reign(1),
  entries: [],
  next: true
})

const asks = (messages: ReadonlyArray<PendingRegistrations.Registration>): Array<number> =>
  messages.map(({ ask }) => ask)

describe("PendingRegistrations", () => {
  it("buffers messages in order until the reign changes", () => {
    const heir = PendingRegistrations.make()
    for (const ask of [1, 2, 3]) assert.isTrue(PendingRegistrations.keep(heir, told(ask, ask), reign(1)))
    assert.deepStrictEqual(PendingRegistrations.release(heir, reign(1)), [])
    assert.deepStrictEqual(asks(PendingRegistrations.release(heir, reign(2))), [1, 2, 3])
    assert.deepStrictEqual(PendingRegistrations.release(heir, reign(2)), [])
    assert.strictEqual(PendingRegistrations.nextWake(heir), Number.POSITIVE_INFINITY)
  })

  it("expires messages after 250 ms", () => {
    const heir = PendingRegistrations.make()
    PendingRegistrations.keep(heir, told(1, 0), reign(1))
    PendingRegistrations.keep(heir, told(2, 100), reign(1))
    assert.strictEqual(PendingRegistrations.nextWake(heir), 250)
    assert.deepStrictEqual(PendingRegistrations.expire(heir, 249), [])
    assert.deepStrictEqual(asks(PendingRegistrations.expire(heir, 250)), [1])
    assert.deepStrictEqual(asks(PendingRegistrations.expire(heir, 1000)), [2])
  })

  it("rejects messages when full", () => {
    const heir = PendingRegistrations.make()
    for (let ask = 0; ask < PendingRegistrations.maxKept; ask++) PendingRegistrations.keep(heir, told(ask, 0), reign(1))
    assert.isFalse(PendingRegistrations.keep(heir, told(-1, 0), reign(1)))
  })
})
