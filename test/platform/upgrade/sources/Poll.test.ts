import { assert, describe, it } from "@effect/vitest"
import * as Poll from "../../../../src/platform/upgrade/sources/Poll.ts"

const draws = [0, 0.3, 0.999]
const minute = 60_000

describe("the poll interval", () => {
  it("is over a minute for a server and seconds for a directory, with 10% jitter", () => {
    const remote = draws.map((draw) => Poll.pauseMs(true, { failures: 0, draw }))
    const local = draws.map((draw) => Poll.pauseMs(false, { failures: 0, draw }))
    assert.isTrue(remote.every((pause) => pause >= minute && pause < 1.25 * minute), String(remote))
    assert.isTrue(local.every((pause) => pause >= 2000 && pause < 5000), String(local))
    assert.strictEqual(new Set(remote).size, draws.length)
  })

  it("doubles after each failure, up to an hour for a server and a minute for a directory", () => {
    const pauses = (isRemote: boolean) =>
      Array.from({ length: 2000 }, (_, failures) => Poll.pauseMs(isRemote, { failures, draw: 0.5 }))
    assert.deepStrictEqual(pauses(true).slice(0, 8).map((ms) => ms / 1000), [67, 134, 268, 536, 1072, 2144, 3600, 3600])
    assert.strictEqual(Math.max(...pauses(true)), 60 * minute)
    assert.strictEqual(Math.max(...pauses(false)), minute)
  })

  it("honors Retry-After for up to a day", () => {
    const asked = (waitMs: number) =>
      Math.min(...draws.map((draw) => Poll.pauseMs(true, { failures: 1, draw, waitMs })))
    assert.strictEqual(asked(30 * minute), 30 * minute)
    assert.strictEqual(asked(Infinity), 24 * 60 * minute)
    for (const odd of [0, -1, Number.NaN, 1]) assert.isAbove(asked(odd), 2 * minute * 0.9)
  })
})
