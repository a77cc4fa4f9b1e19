import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Installation from "../../../src/library/member/Installation.ts"

describe("Installation", () => {
  it("explains a missing or incompatible package and how to install it", () => {
    const cause = new Error("Cannot find module 'effect/Crypto'\n    at somewhere")
    assert.match(
      Installation.explain(cause, undefined),
      /^the required package @effect\/platform-node is missing.*`npm install /
    )
    const misfit = Installation.explain(cause, "4.0.6")
    assert.match(misfit, /^@effect\/platform-node 4\.0\.6 is incompatible with effect 4\.\d+\.\d+: run `npm install /)
    assert.match(misfit, /\(Cannot find module 'effect\/Crypto'\)$/)
  })

  it.effect("loads the platform once and accepts a single copy of Effect", () =>
    Effect.gen(function*() {
      yield* Installation.check
      assert.strictEqual(yield* Installation.nodeSocket, yield* Installation.nodeSocket)
    }))
})
