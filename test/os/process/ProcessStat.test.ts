import { assert, describe, it } from "@effect/vitest"
import * as ProcessStat from "../../../src/os/process/ProcessStat.ts"

describe("ProcessStat", () => {
  it("reads a process whose name contains spaces and parentheses", () => {
    const text = "42 (a) R (b) S 7 8 9 0 -1 4194304 100 0 0 0 11 12 13 14 20 0 1 0 5555 1000 200\n"
    assert.deepStrictEqual(ProcessStat.parse(text), {
      state: "S",
      parent: 7,
      group: 8,
      session: 9,
      cpuMs: 500,
      started: "5555"
    })
  })

  it("has no state, start time or CPU time for a process that has exited", () => {
    assert.include(ProcessStat.read(2 ** 30), { state: "", started: "", cpuMs: 0 })
  })
})
