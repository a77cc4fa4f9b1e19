import { describe, expect, it } from "@effect/vitest"
import { Suspects } from "../../../../src/runtime/gateway/jobs/Suspects.ts"

const job = (id: string, name = "work") => ({ id, function: name, request: "" })
const retry = { _tag: "Retry", message: "", delayMs: 0 } as const

describe("Suspects", () => {
  it("keeps a suspect's last attempt apart from the function's other suspects", () => {
    const suspects = new Suspects()
    const [poison, innocent, slow, other] = [job("poison"), job("innocent"), job("slow"), job("other", "other")]
    for (const each of [poison, innocent, other]) suspects.end(each, retry, "crashed")
    suspects.end(slow, retry, "timeout")
    expect(suspects.begin(poison, false)).toBe(true)
    expect([innocent, slow, other].map((each) => suspects.begin(each, true))).toEqual([false, true, true])
    suspects.end(poison, retry, "crashed")
    expect([suspects.begin(innocent, true), suspects.begin(poison, false)]).toEqual([true, false])
    suspects.end(innocent, { _tag: "Done" }, undefined)
    expect(suspects.begin(poison, true)).toBe(true)
  })
})
