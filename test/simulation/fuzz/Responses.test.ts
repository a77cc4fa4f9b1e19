import { assert, describe, it } from "@effect/vitest"
import * as Responses from "./Responses.ts"

const mutants: Readonly<Record<string, (text: string) => string>> = {
  "ignores Connection: close": (text) => text.replace("Connection: close", "Connection: other"),
  "ignores a transfer coding": (text) => text.replace(/^transfer-encoding:.*\r\n/im, ""),
  "reads a short body": (text) => text.replace("Length: 12", "Length: 11"),
  "trims a non-breaking space": (text) => text.replace("\xa0", "")
}

describe("The response parser", () => {
  it("agrees with node:http", async () => {
    const { failure, outcomes } = await Responses.responses({ count: 5000, seed: 5 })
    assert.isUndefined(failure)
    assert.isAbove(outcomes["compared"] ?? 0, 500)
  })

  for (const [name, mutant] of Object.entries(mutants)) {
    it(`fails the comparison if it ${name}`, async () => {
      assert.isDefined((await Responses.responses({ count: 5000, seed: 5, mutant })).failure)
    })
  }
})
