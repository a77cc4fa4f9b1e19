/** Checks each numbered example against the output in its header. `test/system/e2e/Dev.test.ts` covers the upgrade example. */
import { assert, describe, it } from "@effect/vitest"
import * as Example from "./Example.ts"

describe("examples", () => {
  for (const file of Example.files.filter((name) => name !== "05-upgrade.ts")) {
    it(`${file} prints the expected output`, () => Example.printsWhatItSays(file))
  }
})

describe("examples in virtual time", () => {
  for (const file of ["01-membership.ts", "02-bare-core.ts", "04-own-scenario.ts"]) {
    it(`${file} prints only the expected output`, async () => {
      const { stderr, stdout } = await Example.runOf(file)
      assert.strictEqual(stderr, "")
      assert.deepStrictEqual(Example.lines(stdout), Example.expected(file))
    })
  }
})
