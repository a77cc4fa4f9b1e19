import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import * as AdminApi from "../../../src/platform/api/AdminApi.ts"
import { type Asked, started } from "../admin/AdminWorld.ts"

type Ask = (at: string, method: string, url: string, body?: unknown) => Asked

/** Sends requests to the handlers of node a, as a gateway would. */
const http = (ask: Ask): HttpClient.HttpClient =>
  HttpClient.make((request, url) =>
    Effect.sync(() => {
      const body = request.body._tag === "Uint8Array" ? new TextDecoder().decode(request.body.body) : undefined
      const { headers = {}, status, ...answer } = ask("a", request.method, url.pathname + url.search, body)
      const response = typeof answer.body === "string"
        ? new Response(answer.body, { status, headers: { ...headers, "content-type": answer.contentType } })
        : Response.json(answer.body, { status, headers })
      return HttpClientResponse.fromWeb(request, response)
    })
  )

const using = <A, E>(ask: Ask, use: (client: AdminApi.Client) => Effect.Effect<A, E>) =>
  Effect.provideService(Effect.flatMap(AdminApi.client(), use), HttpClient.HttpClient, http(ask))

/** Lists each endpoint's method and path, with sample parameters. */
const endpoints = (): ReadonlyArray<readonly [method: string, path: string]> => {
  const found: Array<readonly [string, string]> = []
  HttpApi.reflect(AdminApi.Api, {
    onGroup: () => {},
    onEndpoint: ({ endpoint }) => {
      const path = endpoint.path.replace(":digest", "a".repeat(64)).replace(":name", "hello")
      found.push([endpoint.method, path])
    }
  })
  return found
}

describe("AdminApi", () => {
  it("declares exactly the methods that a node serves", () => {
    const { ask } = started()
    const paths = new Set(endpoints().map(([, path]) => path))
    for (const path of paths) {
      // Key routes need a keyring, and the gateway serves the other two.
      if (path.startsWith("/system/keys") || ["/system/token", "/system/call"].includes(path)) continue
      const methods = endpoints().filter(([, other]) => other === path).map(([method]) => method)
      assert.sameMembers([...ask("a", "TRACE", path).allow ?? []], methods, path)
    }
    assert.isAbove(paths.size, 8)
  })

  it.effect("provides a typed client", () =>
    Effect.gen(function*() {
      const { ask, cluster } = started()
      const bundle = new TextEncoder().encode("export default () => 1")
      const service = "hello" as never
      const deployed = yield* using(
        ask,
        ({ functions }) =>
          functions.deploy({ payload: { service, bundle, env: { A: "1" }, limits: { timeoutMs: 1000 } } })
      )
      assert.deepInclude(deployed, { name: "hello", nodes: ["a", "b", "c"] })
      cluster.world.runFor(100)
      const [members, status, first, described] = yield* using(ask, (client) =>
        Effect.all([
          client.cluster.members({ query: { limit: 2 } }),
          client.cluster.status({}),
          client.functions.list({ query: {} }),
          client.functions.describe({ params: { name: "hello" } })
        ]))
      assert.deepStrictEqual(
        members.body.map(({ id }) => id),
        ["a", "b"]
      )
      assert.deepStrictEqual(members.headers, { "x-shoal-next": "b" })
      assert.deepStrictEqual(status.reign, { epoch: 4, master: "a" })
      assert.strictEqual(first.body[0]?.version, deployed.version)
      assert.deepStrictEqual(described.versions[0]?.env, ["A"])
      const params = { name: "hello", version: deployed.version }
      const erase = using(ask, ({ functions }) => functions.erase({ params }))
      assert.deepInclude(yield* Effect.flip(erase), { component: "catalog", reason: "in-use", retryable: false })
      yield* using(ask, ({ functions }) => functions.deploy({ payload: { service, bundle, replace: true } }))
      assert.deepStrictEqual(yield* erase, { ...params, removed: true, unconfirmed: [] })
      const removed = yield* using(ask, ({ functions }) => functions.remove({ payload: { functionName: "hello" } }))
      assert.isTrue(removed.removed)
      const refused = yield* Effect.flip(
        using(ask, ({ functions }) => functions.describe({ params: { name: "hello" } }))
      )
      assert.instanceOf(refused, AdminApi.Refused)
      assert.deepInclude(refused, { component: "catalog", reason: "not-found", retryable: false })
    }))

  // An endpoint's first query parameter, even an optional one, makes `query` a required argument.
  it.effect("lists secrets without an argument", () =>
    Effect.gen(function*() {
      assert.isEmpty(yield* using(started().ask, ({ secrets }) => secrets.list()))
    }))

  it.effect("reads a log as a stream of events", () =>
    Effect.gen(function*() {
      const { ask } = started()
      const texts = (query: Parameters<AdminApi.Client["cluster"]["logs"]>[0]["query"]) =>
        using(
          ask,
          ({ cluster }) =>
            Effect.map(
              Effect.flatMap(cluster.logs({ query }), Stream.runCollect),
              (events) => events.map((event) => event.event === "line" ? event.text : event.event)
            )
        )
      assert.deepStrictEqual(yield* texts({ function: "hello" }), ["one", "two", "three"])
      assert.deepStrictEqual(yield* texts({ tail: 1, follow: true, level: "warn", since: "10m" }), ["three", "lost"])
    }))

  it("rejects a log query that is invalid or names an unknown function", () => {
    const { ask } = started()
    const refused = (query: string) => {
      const { body, status } = ask("a", "GET", `/system/logs?${query}`)
      return [status, (body as { readonly message: string }).message.split(":")[0]]
    }
    assert.deepStrictEqual(refused("function=nobody"), [404, "no function or logs found for nobody"])
    for (const query of ["function=%3Cscript%3E", "level=loud", "since=yesterday", "tail=-1"]) {
      const [status, message] = refused(query)
      assert.strictEqual(status, 400)
      assert.include(String(message), `\`${query.split("=")[0]}\``)
    }
  })

  it("matches docs/openapi.json", () => {
    const path = new URL("../../../docs/openapi.json", import.meta.url)
    const text = `${JSON.stringify(AdminApi.document(), undefined, 2)}\n`
    assert.strictEqual(Fs.readFileSync(path, "utf8"), text, "run `npm run docs`")
  })
})
