import { expect, it } from "@effect/vitest"
import { findConflict, isLocal } from "../../src/contract/options/LocalPlacement.ts"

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

it.for(
  [
    [{}, false],
    [{ placement: "local" }, true],
    [{ group: "shop" }, true],
    [{ group: "shop", placement: "auto" }, false],
    [{ group: "shop", affinity: "cookie" }, false]
  ] as const
)("decides whether %j is local", ([options, expected]) => expect(isLocal(options)).toBe(expected))
