import { assert, describe, it } from "@effect/vitest"
import { StreamTable } from "../../../src/runtime/mux/StreamTable.ts"

class One {
  readonly id: number
  nextInBucket: One | undefined = undefined

  constructor(id: number) {
    this.id = id
  }
}

describe("StreamTable", () => {
  it("finds entries under churn and unlinks removed ones", () => {
    const streams = new StreamTable<One>()
    const known = new Map<number, One>()
    const gone: Array<One> = []
    for (let id = 1; id <= 5000; id++) {
      const one = new One(id)
      streams.add(one)
      known.set(id, one)
      // Remove most entries early, some never, and some from the middle of a bucket.
      const leaving = known.get(id % 7 === 0 ? id - 1024 : id - 3)
      if (leaving === undefined || leaving.id % 50 === 0) continue
      streams.remove(leaving)
      streams.remove(leaving)
      known.delete(leaving.id)
      gone.push(leaving)
    }
    assert.isAbove(known.size, 256)
    assert.strictEqual(streams.size, known.size)
    for (let id = 0; id <= 5001; id++) assert.strictEqual(streams.get(id), known.get(id))
    assert.isTrue(gone.every(({ nextInBucket }) => nextInBucket === undefined))
    assert.deepStrictEqual(streams.takeAll().map(({ id }) => id), [...known.keys()])
    assert.strictEqual(streams.size, 0)
    assert.isUndefined(streams.get(50))
  })
})
