import { assert, describe, it } from "@effect/vitest"
import * as MemoryWatch from "../../src/executor/MemoryWatch.ts"

const MiB = 1024 * 1024

describe("MemoryWatch", () => {
  it("samples a busy thread, ignoring the work that sampling causes", () => {
    const watch = MemoryWatch.make(128 * MiB)
    assert.isTrue(MemoryWatch.ask(watch, 5))
    assert.isFalse(MemoryWatch.ask(watch, 50))
    MemoryWatch.judge(watch, 10 * MiB, 0)
    assert.isTrue(MemoryWatch.ask(watch, 50))
    MemoryWatch.judge(watch, 10 * MiB, 0)
    assert.isFalse(MemoryWatch.ask(watch, 50.2))
    assert.isTrue(MemoryWatch.ask(watch, 51.1))
  })

  it("stops an instance that stays above its limit, even when idle", () => {
    const watch = MemoryWatch.make(128 * MiB)
    const samples = Array.from({ length: 5 }, () => {
      assert.isTrue(MemoryWatch.ask(watch, 5))
      return MemoryWatch.judge(watch, 200 * MiB, 0)
    })
    assert.deepStrictEqual(samples, [
      undefined,
      undefined,
      undefined,
      undefined,
      "it used 200 MiB, but its limit is 128 MiB"
    ])
  })

  it("stops an instance far above its limit immediately, but tolerates garbage", () => {
    const watch = MemoryWatch.make(128 * MiB)
    assert.isUndefined(MemoryWatch.judge(watch, 200 * MiB, 0))
    assert.isUndefined(MemoryWatch.judge(watch, 100 * MiB, 0))
    assert.strictEqual(watch.over, 0)
    assert.strictEqual(MemoryWatch.judge(watch, 50 * MiB, 400 * MiB), "it used 450 MiB, but its limit is 128 MiB")
  })
})
