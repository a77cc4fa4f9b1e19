import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Membership } from "../../../src/library/membership/Membership.ts"
import * as AgentAdmin from "../../../src/platform/admin/AgentAdmin.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const list = Effect.fnUntraced(function*(query: string) {
  const { handle } = yield* AgentAdmin.make({ membership: yield* Membership, keyring: undefined, leave: Effect.void })
  return yield* handle({ method: "GET", path: "/system/members", query, body: undefined })
})

it.effect("a member listing names the query parameters that it ignores", () =>
  Effect.gen(function*() {
    const a = yield* (yield* TestCluster.make({ layer: Layer.empty })).start("a")
    const { headers, status } = yield* a.run(list("tags=role=web&x%0D%0Ay=1&status=alive"))
    assert.strictEqual(status, 200)
    assert.include(headers?.["X-Shoal-Warning"], `ignored unknown query parameters: "tags", "x??y"; the filters are`)
    assert.isUndefined((yield* a.run(list("tag=role=web&name=a&limit=5"))).headers)
  }))
