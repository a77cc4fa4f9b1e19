import { expectTypeOf, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { KvNamespace } from "../../../src/index.ts"

it("takes no array index for a range", () => {
  expectTypeOf(["a", "b"].map(KvNamespace.make("DATA", Schema.String).keys)).toBeArray()
  expectTypeOf(["a", "b"].map(KvNamespace.counters("DATA").keys)).toBeArray()
})
