import { assert, describe, it } from "@effect/vitest"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import { started } from "./AdminWorld.ts"

const base64 = (code: string): string => Buffer.from(code).toString("base64")

describe("Admin", () => {
  it("forgets a failed member and rejects any other", () => {
    const { ask } = started()
    const forget = (body: unknown) => ask("a", "POST", "/system/forget", body)
    assert.deepStrictEqual(forget({ name: "gone" }).body, { name: "gone", forgotten: true })
    const [living, unknown, wrong] = [forget({ name: "b" }), forget({ name: "x" }), forget({ member: "b" })]
    assert.deepStrictEqual([living.status, unknown.status, wrong.status], [409, 404, 400])
    assert.deepInclude(living.body, { reason: "not-failed", retryable: false })
    assert.match(JSON.stringify(living.body), /\\"b\\" is alive; only failed members can be forgotten/)
    assert.deepInclude(unknown.body, { component: "cluster", reason: "not-a-member" })
  })

  it("names a failed node that has not confirmed a domain's removal", () => {
    const { ask, cluster } = started()
    cluster.get(cluster.deploy("a", "hello", "1"))
    const added = ask("a", "POST", "/system/domains", { domain: "shop.test", function: "hello" })
    assert.deepStrictEqual([added.status < 300, added.headers], [true, undefined])

    cluster.kill("c")
    cluster.tellGone(["a", "b"], ["c"])
    const removed = ask("a", "DELETE", "/system/domains", { domain: "shop.test" })
    assert.strictEqual(removed.headers?.["X-Shoal-Unconfirmed"], "c")
  })

  it("lists members in a stable format", () => {
    const { ask } = started()
    const { body, status } = ask("c", "GET", "/system/members")
    assert.strictEqual(status, 200)
    assert.isTrue(Array.isArray(body))
    assert.deepStrictEqual((body as Array<unknown>)[1], {
      id: "b",
      address: "10.0.0.98:7946",
      status: "alive",
      role: "replica",
      incarnation: 0,
      startedAt: 2,
      release: "1",
      tags: {},
      metadata: { http: "", rpc: "10.0.0.98:7000", data: "", eligible: true, tags: {} }
    })
  })

  it("reports status in a stable format", () => {
    const { ask, cluster } = started()
    cluster.get(cluster.deploy("a", "hello", "1"))
    cluster.tellGone(["b"], ["c"])
    cluster.world.runFor(100)
    const { reigns, ...status } = ask("b", "GET", "/system/status").body as Schemas.Status
    assert.deepInclude(reigns?.[0], { epoch: 4, master: "a", former: null, cause: "joined" })
    assert.deepStrictEqual<unknown>(status, {
      self: "b",
      reign: { epoch: 4, master: "a" },
      role: "replica",
      replicas: ["b"],
      members: { alive: 2, suspect: 0, dead: 1, left: 0 },
      functions: 1,
      routes: 0,
      rollout: null,
      releases: true
    })
  })

  it("reports no master while the last one is dead or has restarted", () => {
    const { ask, cluster } = started()
    const master = () => (ask("b", "GET", "/system/status").body as { readonly reign: unknown }).reign
    assert.deepStrictEqual(master(), { epoch: 4, master: "a" })
    cluster.tellGone(["b"], ["a"])
    assert.deepStrictEqual(master(), { epoch: 4, master: null })
    cluster.kill("a")
    cluster.start("a")
    cluster.tellMembers()
    assert.deepStrictEqual(master(), { epoch: 4, master: null })
  })

  it("rolls back a function, or explains why it cannot", () => {
    const { ask, cluster } = started()
    const deploy = (code: string) => cluster.get(cluster.deploy("a", "hello", code))
    const [first, second] = [deploy("1"), deploy("2")]
    cluster.world.runFor(100)
    assert.deepInclude(ask("b", "GET", "/system/functions/hello").body, { previous: first })
    const path = "/system/functions/hello/rollback"
    assert.deepStrictEqual(ask("c", "POST", path).body, {
      name: "hello",
      version: first,
      former: second,
      unconfirmed: []
    })
    const [none, wrong, unknown] = [
      ask("a", "POST", path, {}),
      ask("a", "POST", path, { to: first }),
      ask("a", "POST", "/system/functions/other/rollback")
    ]
    assert.deepStrictEqual([none.status, wrong.status, unknown.status], [404, 400, 404])
    assert.deepInclude(none.body, { component: "catalog", reason: "no-version", retryable: false })
    assert.deepInclude(unknown.body, { reason: "not-found", message: "no function other" })
  })

  it("starts, promotes and aborts a rollout through any node", () => {
    const { ask, cluster } = started()
    const deploy = (code: string, rollout?: unknown) =>
      ask("b", "POST", "/system/functions", { service: "hello", bundle: base64(code), ...(rollout ? { rollout } : {}) })
    const path = "/system/functions/hello/rollout"
    assert.strictEqual(ask("a", "GET", path).status, 404)
    // The first deploy has no baseline.
    assert.notProperty(deploy("1", { shares: [10] }).body, "rollout")
    const first = cluster.live("a", "hello")
    const { body, status } = deploy("2", { shares: [0.07, 50], calls: 5 })
    assert.strictEqual(status, 200)
    const { rollout, version } = body as { readonly rollout: Record<string, unknown>; readonly version: string }
    assert.deepInclude(rollout, { from: first, to: version, share: 0.07, phase: "growing", calls: 5, byHand: false })
    assert.strictEqual(cluster.live("c", "hello"), first)
    assert.deepInclude(deploy("3", { shares: [10] }).body, { reason: "rollout-running" })
    const listed = () => (ask("c", "GET", "/system/functions").body as ReadonlyArray<Record<string, unknown>>)[0] ?? {}
    assert.deepInclude(listed(), { version: first, rollout: { version, share: 0.07, isPaused: false } })
    const { body: seen } = ask("c", "GET", "/system/status")
    assert.deepInclude(seen, { rollout: { hello: { version, share: 0.07, isPaused: false } } })
    for (const method of ["GET", "POST"]) {
      const asked = ask(
        "c",
        method,
        "/system/functions/other/rollout",
        method === "GET" ? undefined : { action: "pause" }
      )
      assert.deepInclude(asked.body, { reason: "not-found", message: "no function other" })
    }
    assert.deepInclude(ask("c", "POST", path, { action: "pause" }).body, { phase: "paused", paused: "by-hand" })
    assert.deepInclude(listed(), { rollout: { version, share: 0.07, isPaused: true } })
    assert.deepInclude(ask("a", "POST", path, { action: "promote", share: 20 }).body, { phase: "growing", share: 20 })
    assert.deepInclude(ask("a", "POST", path, { action: "promote", share: 20 }).body, { reason: "rollout-decided" })
    assert.deepInclude(ask("b", "POST", path, { action: "promote", share: 100 }).body, { phase: "over", share: 0 })
    for (const id of ["a", "b", "c"]) assert.strictEqual(cluster.live(id, "hello"), version)
    assert.notProperty(listed(), "rollout")
    assert.deepInclude(ask("b", "POST", path, { action: "abort" }).body, { reason: "rollout-decided" })
    const wrong = [
      { shares: [] },
      { shares: [50, 10] },
      { shares: [100] },
      { shares: [0.001] },
      { shares: [10], calls: 0 }
    ]
    for (const rollout of wrong) assert.deepInclude(deploy("4", rollout).body, { reason: "bad-request" })
  })

  it("rolls back to the baseline during a rollout", () => {
    const { ask, cluster } = started()
    const first = cluster.get(cluster.deploy("a", "hello", "1"))
    const rollout = { shares: [10] }
    const { body } = ask("a", "POST", "/system/functions", { service: "hello", bundle: base64("2"), rollout })
    const { version } = body as { readonly version: string }
    const returned = ask("c", "POST", "/system/functions/hello/rollback").body
    assert.deepStrictEqual(returned, { name: "hello", version: first, former: version, unconfirmed: [] })
    assert.deepInclude(ask("b", "GET", "/system/functions/hello/rollout").body, { phase: "over", share: 0 })
  })

  it("deploys, lists, describes and removes a function at any node", () => {
    const { ask, cluster } = started()
    const deployed = ask("c", "POST", "/system/functions", {
      service: "hello",
      bundle: base64("export default () => 1"),
      env: { SECRET: "hidden" },
      limits: { timeoutMs: 1000 }
    })
    assert.strictEqual(deployed.status, 200)
    const { version } = deployed.body as { readonly version: string }
    assert.deepStrictEqual(deployed.body, { name: "hello", version, nodes: ["a", "b", "c"], nodeVersion: "24.0.0" })
    cluster.world.runFor(100)
    for (const table of ["a", "b"]) cluster.warm(table, version, ["b", "c"])
    for (const at of ["a", "b", "c"]) {
      const listed = ask(at, "GET", "/system/functions").body as Array<Record<string, unknown>>
      assert.lengthOf(listed, 1)
      assert.deepInclude(listed[0] ?? {}, {
        name: "hello",
        image: `shoal:${version}`,
        version,
        aliases: { live: version }
      })
      assert.match(String(listed[0]?.["createdAt"]), /^\d{4}-\d\d-\d\dT/)
    }
    const onMaster = ask("a", "GET", "/system/functions").body as Array<Record<string, unknown>>
    const onWorker = ask("c", "GET", "/system/functions").body as Array<Record<string, unknown>>
    for (const [one] of [onMaster, onWorker]) {
      assert.deepInclude(one ?? {}, { warm: ["b", "c"], replicas: 2, availableReplicas: 2 })
    }
    const described = ask("b", "GET", "/system/functions/hello")
    assert.strictEqual(described.status, 200)
    assert.notInclude(JSON.stringify(described.body), "hidden")
    assert.deepInclude(described.body as Record<string, unknown>, { name: "hello" })
    assert.deepStrictEqual(ask("b", "GET", "/system/function/hello"), described)
    assert.deepStrictEqual(ask("b", "DELETE", "/system/functions", { functionName: "hello" }).body, {
      name: "hello",
      removed: true
    })
    cluster.world.runFor(100)
    for (const at of ["a", "b", "c"]) assert.deepStrictEqual(ask(at, "GET", "/system/functions").body, [])
    assert.strictEqual(ask("a", "DELETE", "/system/functions", { functionName: "hello" }).status, 404)
    assert.strictEqual(ask("a", "GET", "/system/functions/hello").status, 404)
  })

  it("explains invalid input and the expected format", () => {
    const { ask } = started()
    const refused = (body: unknown, method = "POST") => {
      const reply = ask("a", method, "/system/functions", body)
      assert.strictEqual(reply.status, 400)
      const error = reply.body as Record<string, unknown>
      assert.deepInclude(error, { component: "admin", reason: "bad-request", callId: "call-1", retryable: false })
      assert.isBelow(String(error["message"]).length, 700)
      return String(error["message"])
    }
    const bundle = base64("1")
    assert.include(refused(undefined), "the request body is empty")
    assert.include(refused("{"), "expected JSON such as")
    assert.include(refused({ service: "hello" }), "bundle")
    assert.include(refused({ service: "No Name", bundle }), "lowercase letters")
    assert.include(refused({ service: "hello", bundle, limits: { timeoutMs: 0 } }), "from 10 to 3600000")
    assert.include(refused({ service: "hello", bundle, limits: { timeout: 1 } }), "timeout")
    assert.include(refused({ service: "hello", bundle, env: { A: 1 } }), "env")
    refused({ service: "hello", bundle: `%${"x".repeat(5000)}` })
    assert.include(refused({ service: "hello", bundle: "" }), "the bundle must be 1 to")
    assert.include(refused({ name: "hello" }, "DELETE"), "functionName")
    const warned = ask("a", "POST", "/system/functions", { service: "hello", bundle, env: { TZ: "Asia/Tokio" } })
    assert.strictEqual(warned.status, 200)
    assert.include(JSON.stringify(warned.body), "unknown time zone Asia/Tokio")
  })

  it("returns 404 and 405 as JSON", () => {
    const { ask } = started()
    for (const path of ["/system", "/system/", "/system/nothing", "/system/functions/a/b", "/system/__proto__"]) {
      const reply = ask("a", "GET", path)
      assert.deepStrictEqual(
        [reply.status, (reply.body as { readonly reason: string }).reason],
        [404, "not-found"],
        path
      )
    }
    const reply = ask("a", "PATCH", "/system/functions")
    assert.strictEqual(reply.status, 405)
    assert.include(JSON.stringify(reply.body), "GET, POST, PUT, DELETE")
    assert.deepStrictEqual(reply.allow, ["GET", "POST", "PUT", "DELETE"])
    assert.strictEqual(ask("a", "constructor", "/system/members").status, 405)
  })

  it("returns a retryable 503 if a deploy is not durable or there is no master", () => {
    const { ask, cluster } = started()
    const body = { service: "hello", bundle: base64("1") }
    cluster.net.partition(["10.0.0.97"], ["10.0.0.98", "10.0.0.99"])
    const alone = ask("a", "POST", "/system/functions", body)
    assert.strictEqual(alone.status, 503)
    assert.deepInclude(alone.body as Record<string, unknown>, {
      component: "catalog",
      reason: "not-durable",
      retryable: true
    })
    const cut = ask("b", "POST", "/system/functions", body)
    assert.strictEqual(cut.status, 503)
    assert.deepInclude(cut.body as Record<string, unknown>, { reason: "no-master", retryable: true })
  })

  it("leaves on request", () => {
    const { ask, cluster, left } = started()
    const reply = ask("b", "POST", "/system/leave")
    cluster.world.runFor(1)
    assert.deepStrictEqual([reply.status, reply.body, left()], [202, { self: "b", leaving: true }, 1])
    assert.strictEqual(ask("b", "GET", "/system/leave").status, 405)
  })

  it("keeps cursors valid when the list changes between pages", () => {
    const { ask, cluster } = started()
    for (const name of ["a", "b", "c", "d", "e"]) cluster.get(cluster.deploy("a", name, "1"))
    cluster.world.runFor(100)
    const page = (query: string) => {
      const { body, headers } = ask("a", "GET", `/system/functions?${query}`)
      return [
        (body as ReadonlyArray<{ readonly name: string }>).map(({ name }) => name).join(""),
        headers?.["X-Shoal-Next"]
      ]
    }
    assert.deepStrictEqual(page(""), ["abcde", undefined])
    assert.deepStrictEqual(page("limit=2"), ["ab", "b"])
    assert.strictEqual(ask("a", "DELETE", "/system/functions", { functionName: "b" }).status, 200)
    cluster.world.runFor(100)
    assert.deepStrictEqual(page("limit=2&after=b"), ["cd", "d"])
    assert.deepStrictEqual(page("limit=2&after=d"), ["e", undefined])
    assert.deepStrictEqual(page("limit=2&after=e"), ["", undefined])
    assert.lengthOf(ask("a", "GET", "/system/members?limit=2").body as ReadonlyArray<unknown>, 2)
    for (const query of ["limit=0", "limit=1001", "limit=x", "limit=", "after=a"]) {
      assert.strictEqual(ask("a", "GET", `/system/members?${query}`).status, 400, query)
    }
  })

  it("prints metrics as text", () => {
    const { ask } = started()
    const reply = ask("a", "GET", "/metrics")
    assert.strictEqual(reply.status, 200)
    assert.match(reply.contentType, /^text\/plain/)
  })
})
