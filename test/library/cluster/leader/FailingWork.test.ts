import { assert, describe, it } from "@effect/vitest"
import * as FailingWork from "../../../../src/library/cluster/leader/FailingWork.ts"

describe("FailingWork", () => {
  it("starts over once the work has run for five minutes", () => {
    const work = FailingWork.make()
    FailingWork.moved(work, 1)
    const moves = [0, 0, 300_000, 0, 299_000].map((ranMs) => FailingWork.fail(work, ranMs))
    assert.deepStrictEqual(moves, [false, false, false, false, true])
    assert.isEmpty(work.tried)
  })
})
