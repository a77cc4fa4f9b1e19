import { assert, it } from "@effect/vitest"
import * as Vendor from "../../src/build/Vendor.ts"

it.each([
  [`import * as A from "a"; A.map(b.A, { A: A.void })`, ["map", "void"]],
  [`import c, { pipe as p } from "a"`, ["default", "pipe"]],
  [`import * as A from "a"; A[name]`, ["*"]],
  [`import * as A from "a"; use({ A })`, ["*"]],
  [`import * as A from "a"; export { A }`, ["*"]],
  [`export { map as m } from "a"`, ["map"]],
  [`import("a")`, ["*"]]
])("finds the exports used by %s", (code, names) => {
  assert.deepStrictEqual([...new Set(Vendor.importsOf(code).map(([, name]) => name))], names)
})
