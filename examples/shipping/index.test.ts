import { expect, it } from "@effect/vitest"
import { TestFunctions } from "shoal/testing"

it("refunds an order that never ships", async () => {
  await using functions = await TestFunctions.start(import.meta.dirname, { bundle: true, silent: true })
  for (const path of ["place/a", "place/b", "ship/a"]) await functions.fetch(`shipping/${path}`)
  await functions.advance("31 days")

  const steps = functions.logs().flatMap(({ text }) => /^(charge|survey|refund) \w/.exec(text)?.[0] ?? [])
  expect(steps.sort()).toEqual(["charge a", "charge b", "refund b", "survey a"])
})
