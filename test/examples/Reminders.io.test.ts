/** Runs the example that shows how to test with `TestFunctions`. */
import { expect, it } from "@effect/vitest"
import "../../examples/reminders/index.test.ts"
import { read } from "../../src/build/docs/Repository.ts"
import { code, test } from "../../src/cli/init/EffectTemplate.ts"

it("is the Effect template", () => {
  expect([code, test]).toEqual([read("examples/reminders/index.ts"), read("examples/reminders/index.test.ts")])
})
