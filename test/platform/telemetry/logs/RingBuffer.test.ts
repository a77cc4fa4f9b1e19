import { assert, describe, it } from "@effect/vitest"
import * as Prng from "../../../../src/library/swim/Prng.ts"
import { RingBuffer } from "../../../../src/platform/telemetry/logs/RingBuffer.ts"

describe("RingBuffer", () => {
  it("delivers items in order and counts those a reader missed", () => {
    for (let seed = 1; seed <= 50; seed++) {
      const random = Prng.make(seed)
      const ring = new RingBuffer<number>(20)
      const readers = Array.from({ length: 4 }, () => ({ cursor: ring.end, last: 0, seen: 0, missed: 0 }))
      let total = 0
      for (let step = 1; step <= 300; step++) {
        const count = Prng.below(random, 5)
        total += count
        ring.push({ value: step, size: 1 + Prng.below(random, 8), count })
        const reader = readers[Prng.below(random, 40)]
        for (let times = Prng.below(random, 9); reader !== undefined && times > 0; times--) {
          const found = ring.next(reader.cursor)
          if (found === undefined) break
          assert.isTrue(found.value === reader.last + 1 || (found.value > reader.last && found.missed >= 0))
          reader.seen += found.cursor.count - reader.cursor.count - found.missed
          reader.missed += found.missed
          reader.cursor = found.cursor
          reader.last = found.value
        }
      }
      for (const reader of readers) {
        for (let found = ring.next(reader.cursor); found !== undefined; found = ring.next(reader.cursor)) {
          reader.seen += found.cursor.count - reader.cursor.count - found.missed
          reader.missed += found.missed
          reader.cursor = found.cursor
        }
        assert.strictEqual(reader.seen + reader.missed, total, `seed ${seed}`)
      }
    }
  })

  it("keeps the newest item regardless of size", () => {
    const ring = new RingBuffer<string>(10)
    const { end } = ring
    ring.push({ value: "small", size: 1, count: 1 })
    ring.push({ value: "large", size: 100, count: 2 })
    assert.deepStrictEqual(ring.next(end), { value: "large", cursor: { at: 2, count: 3 }, missed: 1 })
    assert.isUndefined(ring.next(ring.end))
  })
})
