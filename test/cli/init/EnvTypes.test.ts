import { expect, it } from "@effect/vitest"
import * as EnvTypes from "../../../src/cli/init/EnvTypes.ts"

it("makes a field optional if an environment lacks it", () => {
  const text = EnvTypes.format([
    new Map([["KEY", "string"], ["DATA", "Kv.Binding"]]),
    new Map([["DATA", "Kv.Binding"]])
  ])
  expect(text).toContain("{\n  readonly DATA: Kv.Binding\n  readonly KEY?: string\n}")
})

it("needs no package without a binding", () => {
  expect(EnvTypes.format([new Map([["KEY", "string"]])])).not.toContain("import")
})
