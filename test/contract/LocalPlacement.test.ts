import { expect, it } from "@effect/vitest"
import { findConflict } from "../../src/contract/options/LocalPlacement.ts"

it.for(
  [
    [{ volumes: ["data"] }, "a volume"],
    [{ singleInstance: true }, "--single-instance"],
    [{ affinity: "cookie" }, "--affinity"]
  ] as const
)("names the conflict between local placement and %j", ([options, cause]) => {
  expect(findConflict("shop", { ...options, placement: "local" })).toContain(cause)
  expect(findConflict("shop", { ...options, placement: "auto" })).toBeUndefined()
})
