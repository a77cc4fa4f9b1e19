import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import { json, unavailable } from "../../src/admin/AdminError.ts"
import * as AdminRouter from "../../src/admin/AdminRouter.ts"
import * as MemberRoutes from "../../src/admin/MemberRoutes.ts"
import * as Member from "../../src/swim/Member.ts"

it.effect("serves only the given routes, without a cluster manager or a catalog", () =>
  Effect.gen(function*() {
    const { handle } = yield* AdminRouter.make<never>({
      ...MemberRoutes.make({ view: Effect.succeed({ self: Member.id("a"), members: [] }), leave: Effect.void }),
      "functions.sendFile": () => json(200, {})
    })
    const cases = [
      ["GET", "/system/members", 200],
      ["POST", "/system/leave", 202],
      ["GET", "/system/leave", 405],
      ["GET", "/system/members/a", 404],
      ["GET", "/system/functions", 404],
      ["PUT", `/system/files/${"a".repeat(64)}`, 200],
      ["PUT", "/system/files/not-a-digest", 404]
    ] as const
    for (const [method, path, status] of cases) {
      assert.strictEqual((yield* handle({ method, path, query: "", body: undefined })).status, status, path)
    }
  }))

it.effect("responds with a retryable 503 when a service shuts down during a request", () =>
  Effect.gen(function*() {
    const service = yield* Scope.make()
    const write = yield* Effect.forkIn(Effect.never, service)
    const { handle } = yield* AdminRouter.make<never>({ "functions.deploy": () => Fiber.join(write) })
    const pending = yield* Effect.forkChild(
      handle({ method: "POST", path: "/system/functions", query: "", body: undefined }),
      { startImmediately: true }
    )
    yield* Scope.close(service, Exit.void)
    const { body, status } = yield* Fiber.join(pending)
    assert.strictEqual(status, 503)
    assert(body instanceof Uint8Array)
    assert.include(JSON.parse(new TextDecoder().decode(body)), { reason: "draining", retryable: true })
  }))

it.effect("advises a retry after an uncertain write only if repeating it is harmless", () =>
  Effect.gen(function*() {
    const uncertain = () => Effect.fail(unavailable("not-durable", "stored on 1 of 3 disks"))
    const { handle } = yield* AdminRouter.make<never>({}, uncertain)
    const cases = [
      ["POST", "/system/functions", true],
      ["PUT", "/system/secrets/A", true],
      ["DELETE", "/system/tokens/ci", true],
      ["POST", "/system/functions/shop/rollback", false],
      ["POST", "/system/functions/shop/rollout", false],
      ["POST", "/system/schedules/report/run", false],
      ["POST", "/system/release", false]
    ] as const
    for (const [method, path, retryable] of cases) {
      const { body } = yield* handle({ method, path, query: "", body: undefined })
      assert(body instanceof Uint8Array)
      assert.include(JSON.parse(new TextDecoder().decode(body)), { reason: "not-durable", retryable }, path)
    }
  }))
