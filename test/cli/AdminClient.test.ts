/** `npm run check` runs the type tests in this file: it fails if a line marked `@ts-expect-error` compiles. */
import { assert, describe, expectTypeOf, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as AdminClient from "../../src/cli/client/AdminClient.ts"
import * as AdminRequest from "../../src/platform/api/AdminRequest.ts"
import * as Dashboard from "../../src/platform/dashboard/Client.ts"

const server = new URL("http://node.invalid")
const { Array, Finite, NullOr, optionalKey, String, Struct } = Schema

expectTypeOf(() => {
  const [params, payload] = [{ name: "shop" }, { version: "abc123" }]
  const route = "POST /system/functions/:name/rollback"
  void AdminClient.send(server, route, { params, payload })
  void Dashboard.send(route, { params, payload })

  // @ts-expect-error: unknown path
  void AdminClient.send(server, "GET /system/member", {})
  // @ts-expect-error: wrong method
  void AdminClient.send(server, "GET /system/leave", {})
  // @ts-expect-error: missing path parameter
  void AdminClient.send(server, route, { payload })
  // @ts-expect-error: missing payload
  void AdminClient.send(server, route, { params })
  // @ts-expect-error: misspelled optional field
  void AdminClient.send(server, "POST /system/keys/use", { payload: { id: "a", forced: true } })
  // @ts-expect-error: wrong field type
  void AdminClient.send(server, route, { params, payload: { version: 1 } })
  // @ts-expect-error: the route takes no payload
  void AdminClient.perform(server, "POST /system/leave", { payload })
  // @ts-expect-error: the route takes no query
  void AdminClient.send(server, "GET /system/status", { query: { limit: 1 } })
  // @ts-expect-error: unknown query value
  void AdminRequest.make("GET /system/logs", { query: { level: "loud" } })
  // @ts-expect-error: an upload takes bytes
  void AdminRequest.make("PUT /system/files/:digest", { params: { digest: "a" }, payload: "text" })

  // @ts-expect-error: unknown path
  void Dashboard.send("GET /system/log", {})
  // @ts-expect-error: wrong path parameter
  void Dashboard.send(route, { params: { id: "shop" }, payload })
  // @ts-expect-error: unknown action
  void Dashboard.send("POST /system/release", { payload: { action: "undo" } })
  // @ts-expect-error: unknown response field
  void Dashboard.send("GET /system/status", {}).then((status) => status.master)
}).toBeFunction()

expectTypeOf(() => {
  const route = "GET /system/members"
  // A command may read fewer fields than the response has, and accept more values.
  const members = AdminClient.call(server, route, { reads: Array(Struct({ status: String, id: optionalKey(String) })) })
  expectTypeOf<Effect.Success<typeof members>[number]["status"]>().toEqualTypeOf<string>()
  void AdminClient.call(server, route, { reads: Array(Struct({ metadata: NullOr(Struct({ http: String })) })) })

  // @ts-expect-error: unknown field
  void AdminClient.call(server, route, { reads: Array(Struct({ name: String })) })
  // @ts-expect-error: unknown optional field
  void AdminClient.call(server, route, { reads: Array(Struct({ id: String, name: optionalKey(String) })) })
  const nested = Array(Struct({ metadata: NullOr(Struct({ http: String, https: optionalKey(String) })) }))
  // @ts-expect-error: unknown nested field
  void AdminClient.call(server, route, { reads: nested })
  // @ts-expect-error: wrong field type
  void AdminClient.call(server, route, { reads: Array(Struct({ id: Finite })) })
  // @ts-expect-error: the field may be null
  void AdminClient.call(server, route, { reads: Array(Struct({ release: String })) })
  // @ts-expect-error: the field may be absent
  void AdminClient.call(server, "GET /system/status", { reads: Struct({ releases: Schema.Boolean }) })
  // @ts-expect-error: the response is a list
  void Effect.flatMap(AdminClient.send(server, route, {}), ({ read }) => read(Struct({ id: String })))
}).toBeFunction()

describe("AdminRequest", () => {
  it("escapes path parameters", () => {
    const params = { name: "../a?b", version: "$&:name" }
    const { method, path } = AdminRequest.make("DELETE /system/functions/:name/versions/:version", { params })
    assert.strictEqual(`${method} ${path}`, "DELETE /system/functions/..%2Fa%3Fb/versions/%24%26%3Aname")
  })

  it("repeats list values in a query and omits undefined ones", () => {
    const query = { limit: 0, state: ["dead", "waiting"], function: undefined, after: "a&b" } as const
    assert.strictEqual(
      AdminRequest.make("GET /system/jobs", { query }).path,
      "/system/jobs?limit=0&state=dead&state=waiting&after=a%26b"
    )
    assert.strictEqual(AdminRequest.make("GET /system/jobs", { query: { state: [] } }).path, "/system/jobs")
  })

  it("sends a payload as JSON unless it is binary", () => {
    const json = AdminRequest.make("POST /system/keys/use", { payload: { id: "a", force: undefined } })
    assert.deepInclude(json, { body: `{"id":"a"}`, contentType: "application/json" })
    const payload = new Uint8Array([1])
    const upload = AdminRequest.make("PUT /system/files/:digest", { params: { digest: "a" }, payload })
    assert.strictEqual(upload.body, payload)
    assert.isUndefined(upload.contentType)
  })
})
