import { assert, describe, it } from "@effect/vitest"
import * as MemoryWatch from "../../../src/runtime/executor/host/MemoryWatch.ts"

const MiB = 1024 * 1024

describe("MemoryWatch", () => {
  it("samples a busy thread, ignoring the work that sampling causes", () => {
    const watch = MemoryWatch.make(128 * MiB)
    assert.isTrue(MemoryWatch.requestSample(watch, 5))
    assert.isFalse(MemoryWatch.requestSample(watch, 50))
    MemoryWatch.recordSample(watch, 10 * MiB, 0)
    assert.isTrue(MemoryWatch.requestSample(watch, 50))
    MemoryWatch.recordSample(watch, 10 * MiB, 0)
    assert.isFalse(MemoryWatch.requestSample(watch, 50.2))
    assert.isTrue(MemoryWatch.requestSample(watch, 51.1))
  })

  it("stops an instance that stays above its limit, even when idle", () => {
    const watch = MemoryWatch.make(128 * MiB)
    const samples = Array.from({ length: 5 }, () => {
      assert.isTrue(MemoryWatch.requestSample(watch, 5))
      return MemoryWatch.recordSample(watch, 200 * MiB, 0)
    })
    assert.deepStrictEqual(samples, [
      undefined,
      undefined,
      undefined,
      undefined,
      "the instance used 200 MiB, but its limit is 128 MiB"
    ])
  })

  it("stops an instance far above its limit immediately, but tolerates garbage", () => {
    const watch = MemoryWatch.make(128 * MiB)
    assert.isUndefined(MemoryWatch.recordSample(watch, 200 * MiB, 0))
    assert.isUndefined(MemoryWatch.recordSample(watch, 100 * MiB, 0))
    assert.strictEqual(watch.over, 0)
    assert.strictEqual(
      MemoryWatch.recordSample(watch, 50 * MiB, 400 * MiB),
      "the instance used 450 MiB, but its limit is 128 MiB"
    )
  })
})
