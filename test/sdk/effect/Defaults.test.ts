import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "@effect/vitest"
import { Effect, FileSystem, Layer, Schema, Tracer } from "effect"
import { FetchHttpClient, HttpClient, HttpRouter, HttpServerResponse } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { Rpc, RpcGroup, RpcSerialization } from "effect/rpc"
import * as Functions from "../../../src/sdk/Functions.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"
import * as Defaults from "../../conformance/Defaults.ts"
import { rpc } from "../../conformance/Platform.ts"

describe("the default services under TestFunctions", () => {
  let functions: TestFunctions.Harness
  beforeAll(async () => void (functions = await TestFunctions.start(Defaults.project, { silent: true })))
  afterAll(() => functions.close())
  Defaults.suite((path, init) => functions.fetch(path, init))
})

const open = async (source: TestFunctions.Source) => {
  const functions = await TestFunctions.start(source, { silent: true })
  onTestFinished(functions.close)
  return functions
}

const Api = HttpApi.make("a").add(HttpApiGroup.make("a").add(HttpApiEndpoint.get("get", "/", { success: Schema.Json })))
const api = <R>(get: Effect.Effect<Schema.Json, never, R>) =>
  HttpApiBuilder.group(Api, "a", (_) => _.handle("get", () => get))
const Rpcs = RpcGroup.make(Rpc.make("Ping", { success: Schema.String }))
const pong = Rpcs.toLayer({ Ping: () => Effect.succeed("pong") })
const headers = { traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-01` }

describe("Functions.serve", () => {
  it("builds its handlers once", async () => {
    const builds: Array<string> = []
    const record = (name: string) => () => Effect.sync(() => builds.push(name))
    await Functions.serve(Api, Layer.tap(api(Effect.succeed(1)), record("api")))
    await Functions.serve(Rpcs, Layer.tap(pong, record("rpc")))
    expect(builds).toEqual(["api", "rpc"])
  })
})

describe("a client with its own fetch", () => {
  const signed: typeof fetch = (url, init) =>
    fetch(url, { ...init, headers: [...new Headers(init?.headers), ["key", "signed"]] })
  const client = Layer.provide(FetchHttpClient.layer, Layer.succeed(FetchHttpClient.Fetch, signed))
  const echo = { handler: (request: Request) => Response.json(Object.fromEntries(request.headers)) }

  it("sends its own headers, and continues the trace", async () => {
    const get = Functions.Platform.use(({ server }) => HttpClient.get(`${server}/function/echo`))
    const handlers = api(Effect.orDie(Effect.flatMap(get, ({ json }) => json)))
    const handler = Functions.run(Layer.provideMerge(Functions.layerApi(Api, handlers), client))
    const functions = await open({ app: { handler }, echo })
    expect(await (await functions.fetch("app", { headers })).json()).toMatchObject({ key: "signed", ...headers })
  })

  it("does not lend it to Functions.client", async () => {
    const handlers = api(Effect.orDie(Effect.flatMap(Functions.client(Api, "echo"), ({ a }) => a.get())))
    const handler = Functions.run(Layer.merge(Functions.layerApi(Api, handlers), Layer.provide(Layer.empty, client)))
    const functions = await open({ app: { handler }, echo })

    const received = await (await functions.fetch("app", { headers })).json()
    expect(received).toMatchObject(headers)
    expect(received).not.toHaveProperty("key")
  })
})

describe("the default tracer", () => {
  it("gives each span its own ID, inside and outside a call's trace", async () => {
    const spanId = (options?: Tracer.SpanOptions) => Effect.useSpan("a", options ?? {}, (_) => Effect.succeed(_.spanId))
    const spans = [spanId(), spanId(), spanId({ kind: "client" }), spanId({ root: true })]
    const handler = Functions.serve(Api, api(Effect.all(spans)))
    const functions = await open({ app: { handler } })

    const ids = await (await functions.fetch("app", { headers })).json() as Array<string>
    expect(new Set([...ids, "b".repeat(16), Effect.runSync(spanId())]).size).toBe(6)
  })

  it("names the gateway's span in a request and an RPC from a nested span", async () => {
    const received: Array<unknown> = []
    const record = async (request: Request) => {
      received.push(request.headers.get("traceparent"), JSON.parse(await request.text()).spanId)
      return new Response(null, { status: 500 })
    }
    const ping = Effect.scoped(Effect.flatMap(Functions.client(Rpcs, "other"), (client) => client.Ping()))
    const handler = Functions.serve(Api, api(Effect.withSpan(Effect.isSuccess(ping), "nested")))
    const functions = await open({ app: { handler }, other: { handler: record } })

    await functions.fetch("app", { headers })
    expect(received).toEqual([headers.traceparent, "b".repeat(16)])
  })

  it.effect("is not in a call's context under TestFunctions.layer, where it would replace a client's", () => {
    const handler = Functions.serve(Api, api(Effect.map(Effect.context(), (_) => _.mapUnsafe.has(Tracer.Tracer.key))))
    return Effect.gen(function*() {
      const { a } = yield* Functions.client(Api, "app")
      expect(yield* a.get()).toBe(false)
    }).pipe(Effect.provide(TestFunctions.layer({ app: { handler } })))
  })
})

describe("the file system", () => {
  it("is the function's own in a file response", async () => {
    const own = Layer.effect(
      FileSystem.FileSystem,
      Effect.map(FileSystem.FileSystem, (fs) => ({
        ...fs,
        stat: () => fs.stat(import.meta.filename),
        stream: (_, options) => fs.stream(import.meta.filename, options)
      }))
    )
    const route = HttpRouter.add("GET", "/", HttpServerResponse.file("/virtual.txt", { bytesToRead: 6 }))
    const functions = await open({ app: { handler: Functions.run(Layer.provideMerge(route, own)) } })
    expect(await (await functions.fetch("app")).text()).toBe("import")
  })

  it("comes with layerApi outside a function, unless the program has one", async () => {
    const routes = Functions.layerApi(Api, api(Effect.orDie(FileSystem.FileSystem.use((fs) => fs.exists("/")))))
    const hasRoot = async (services: Layer.Layer<never>) => {
      // oxlint-disable-next-line effecttsgo/unsafe-effect-type-assertion -- the handlers capture it as they are built
      const app = Layer.provide(routes, services) as Layer.Layer<never, never, HttpRouter.HttpRouter>
      const { dispose, handler } = HttpRouter.toWebHandler(app, { disableLogger: true })
      onTestFinished(dispose)
      return (await handler(new Request("http://localhost/"))).json()
    }
    expect([await hasRoot(Layer.empty), await hasRoot(FileSystem.layerNoop({}))]).toEqual([true, false])
  })
})

describe("an RPC function", () => {
  it.each([
    ["run", () => Functions.run(Layer.provide(Functions.layerRpc(Rpcs, pong), RpcSerialization.layerJson))],
    ["serve", () => Functions.serve(Rpcs, Layer.provideMerge(pong, RpcSerialization.layerJson))]
  ])("accepts its own serialization beside NDJSON: %s", async (_, make) => {
    const functions = await open({ app: { handler: make() } })
    const call = async (type: string) =>
      (await functions.fetch("app", { method: "POST", body: rpc("Ping"), headers: { "content-type": type } })).json()

    expect(await call("application/json")).toMatchObject([{ exit: { value: "pong" } }])
    expect(await call("application/x-ndjson")).toMatchObject({ exit: { value: "pong" } })
    await functions.enqueue("app", rpc("Ping"), { headers: { "content-type": "application/json" } })
    await functions.settle()
    expect(functions.jobs()).toMatchObject([{ state: "succeeded" }])
  })

  it("says what to use in place of a schedule that keeps it warm", async () => {
    const functions = await open({ app: { handler: Functions.serve(Rpcs, pong), schedule: "* * * * *" } })
    await functions.advance("90 seconds")
    expect(functions.jobs()).toMatchObject([{ state: "dead", error: expect.stringContaining("--min-instances") }])
  })
})
