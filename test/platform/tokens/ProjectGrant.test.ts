import { expect, it } from "@effect/vitest"
import * as ProjectGrant from "../../../src/platform/tokens/ProjectGrant.ts"

it("grants a function the namespace of its own workflows, but not another's", () => {
  const kv = { A: true, B: "workflows-orders", C: "workflows-billing", D: "stock" } as const
  expect(ProjectGrant.namespacesOf({ name: "orders", options: { kv } })).toEqual(["orders/A", "workflows-orders"])
})
