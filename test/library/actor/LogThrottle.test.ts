import { assert, describe, it } from "@effect/vitest"
import { LogThrottle } from "../../../src/library/actor/LogThrottle.ts"

describe("LogThrottle", () => {
  it("allows one line per minute for each peer", () => {
    const complaints = new LogThrottle()
    assert.isTrue(complaints.due("a", 0))
    assert.isFalse(complaints.due("a", 59_999))
    assert.isTrue(complaints.due("b", 1000))
    assert.isTrue(complaints.due("a", 60_000))
    assert.isFalse(complaints.due("a", 60_001))
  })

  it("caps the lines per minute across peers, and resumes the next minute", () => {
    const complaints = new LogThrottle()
    let lines = 0
    for (let i = 0; i < 10_000; i++) if (complaints.due(`peer ${i}`, i)) lines++
    assert.strictEqual(lines, 64)
    assert.isTrue(complaints.due("another", 60_000))
  })
})
