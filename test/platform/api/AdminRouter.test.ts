import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Member from "../../../src/library/swim/Member.ts"
import * as MemberRoutes from "../../../src/platform/admin/MemberRoutes.ts"
import * as AdminError from "../../../src/platform/api/AdminError.ts"
import * as AdminRouter from "../../../src/platform/api/AdminRouter.ts"

const membership = { members: Effect.succeed([]), forget: () => Effect.void }

it.effect("serves only the given routes, without a cluster manager or a catalog", () =>
  Effect.gen(function*() {
    const { handle } = yield* AdminRouter.make<never>({
      ...MemberRoutes.make({
        view: Effect.succeed({ self: Member.id("a"), members: [] }),
        leave: Effect.void,
        membership
      }),
      "functions.sendFile": ({ params }) => Effect.succeed(params)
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
    const { handle } = yield* AdminRouter.make<never>({ "cluster.leave": () => Fiber.join(write) })
    const pending = yield* Effect.forkChild(
      handle({ method: "POST", path: "/system/leave", query: "", body: undefined }),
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
    const uncertain = AdminError.of("not-durable", "stored on 1 of 3 disks")
    const { handle } = yield* AdminRouter.make<never>({}, { unserved: uncertain })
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

describe("payloads", () => {
  const echo = ({ payload }: { readonly payload: unknown }) => AdminError.of("busy", JSON.stringify(payload))
  const { handle } = Effect.runSync(AdminRouter.make<never>({
    "cluster.forget": echo,
    "functions.rollback": echo,
    "functions.backupWithPassphrase": echo,
    "functions.restore": echo,
    "gossip.publish": echo,
    "keys.install": echo,
    "certificates.add": echo,
    "secrets.set": echo,
    "secrets.restore": echo
  }))
  const send = (route: string, text: string) => {
    const [method = "", path = ""] = route.split(" ")
    const { body } = Effect.runSync(handle({ method, path, query: "", body: new TextEncoder().encode(text) }))
    assert(body instanceof Uint8Array)
    const { message, reason } = JSON.parse(new TextDecoder().decode(body))
    return `${reason}: ${message}`
  }

  it("names the invalid field and shows an example", () => {
    assert.match(send("POST /system/forget", `{"hunter2":1}`), /^bad-request: .*hunter2.*\{ "name": "n2" \}$/s)
  })

  it.each([
    "POST /system/backup",
    "POST /system/restore",
    "POST /system/keys",
    "POST /system/certificates",
    "PUT /system/secrets/A",
    "POST /system/restore/secrets"
  ])("never quotes the body of %s", (route) => {
    const error = send(route, `{"hunter2":1}`)
    assert.match(error, /^bad-request: /)
    assert.notInclude(error, "hunter2")
  })

  it("accepts an empty body only where it is optional", () => {
    assert.strictEqual(send("POST /system/functions/shop/rollback", ""), "busy: {}")
    assert.match(send("POST /system/forget", ""), /^bad-request: the request body is empty/)
  })

  it("rejects a body over the endpoint's limit before parsing it", () => {
    assert.match(send("POST /system/events", "x".repeat(64 * 1024)), /^bad-request: /)
    assert.match(send("POST /system/events", "x".repeat(64 * 1024 + 1)), /^too-large: /)
  })
})
