import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as AdminReleases from "../../../src/platform/admin/UpgradeRoutes.ts"
import * as AdminRouter from "../../../src/platform/api/AdminRouter.ts"
import { started } from "./AdminWorld.ts"
import * as MemoryUpgrades from "./MemoryUpgrades.ts"

const path = "/system/release"

describe(path, () => {
  it("reports an available release, applies it and timestamps each step", () => {
    const { ask } = started()
    const before = ask("b", "GET", path)
    assert.strictEqual(before.status, 200)
    assert.deepStrictEqual(before.body, {
      running: "1.2.0",
      source: "releases",
      policy: "minor",
      found: "1.3.0",
      problem: null,
      failed: [],
      release: null
    })
    const { body } = ask("b", "POST", path, { action: "apply", version: "1.3.0" })
    const { release } = body as { readonly release: Record<string, unknown> }
    assert.deepInclude(release, {
      from: "1.2.0",
      to: "1.3.0",
      phase: "growing",
      share: 10,
      startedAt: "2026-01-31T12:01:00.000Z",
      deadline: "2026-01-31T13:01:00.000Z",
      verdict: null,
      steps: [{ at: "2026-01-31T12:01:00.000Z", text: "upgrading from 1.2.0 to 1.3.0" }]
    })
    const aborted = ask("a", "POST", path, { action: "abort" }).body as { readonly release: unknown }
    assert.deepInclude(aborted.release, { phase: "returning", share: 0 })
  })

  it("rejects invalid commands with a reason", () => {
    const { ask } = started()
    const refused = (body: unknown) => {
      const answer = ask("b", "POST", path, body)
      return [answer.status, (answer.body as { readonly reason?: string }).reason]
    }
    assert.deepStrictEqual(refused({ action: "pause" }), [404, "no-release"])
    assert.deepStrictEqual(refused({ action: "apply", version: "9.0.0" }), [404, "no-release"])
    assert.deepStrictEqual(refused({ action: "undo" }), [400, "bad-request"])
    assert.deepStrictEqual(refused({ action: "abort", version: "1.3.0" }), [400, "bad-request"])
    assert.deepStrictEqual(refused({ action: "apply" }), [200, undefined])
    assert.deepStrictEqual(refused({ action: "apply" }), [409, "release-running"])
    assert.deepStrictEqual(refused({ action: "resume" }), [409, "release-decided"])
  })

  it.effect("explains how to enable upgrades", () =>
    Effect.gen(function*() {
      const { handle } = yield* AdminRouter.make(AdminReleases.make(undefined))
      for (const method of ["GET", "POST"]) {
        const { body, status } = yield* handle({ method, path, query: "", body: undefined })
        assert(body instanceof Uint8Array)
        const { message, reason } = JSON.parse(new TextDecoder().decode(body))
        assert.deepStrictEqual([status, reason], [404, "no-releases"])
        assert.match(message, /start all nodes with --releases SOURCE/)
      }
    }))

  it.effect("lists replacement nodes and their failures", () =>
    Effect.gen(function*() {
      const { change, upgrades } = MemoryUpgrades.make()
      yield* upgrades.tell({ _tag: "apply" })
      const launch = { id: "0".repeat(16), replaces: "b", name: "b.b", version: "1.3.0", at: MemoryUpgrades.start }
      change(() => ({ launches: [{ ...launch, state: "failed", detail: "no space" }] }))
      const { release } = AdminReleases.toStatus(yield* upgrades.status)
      assert.deepStrictEqual(release?.nodes, [{
        name: "b.b",
        replaces: "b",
        version: "1.3.0",
        state: "failed",
        at: "2026-01-31T12:00:00.000Z",
        detail: "no space"
      }])
    }))
})
