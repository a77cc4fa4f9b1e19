import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSchema from "effect/rpc/RpcSchema"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Functions from "../../src/sdk/Functions.ts"

class Unknown extends Schema.TaggedError<Unknown>()("Unknown", { id: Schema.Finite }, { httpApiStatus: 404 }) {}
const Order = Schema.Struct({ id: Schema.Finite, item: Schema.String, by: Schema.String })

const OrdersApi = HttpApi.make("orders").add(
  HttpApiGroup.make("orders").add(
    HttpApiEndpoint.get("find", "/:id", {
      params: { id: Schema.FiniteFromString },
      success: Order,
      error: Unknown
    }),
    HttpApiEndpoint.post("place", "/", { payload: Schema.Struct({ item: Schema.String }), success: Order })
  )
)

const OrdersLive = HttpApiBuilder.group(OrdersApi, "orders", (handlers) =>
  handlers
    .handle(
      "find",
      ({ params: { id } }) =>
        id === 1 ? Effect.succeed({ id, item: "tea", by: "test" }) : Effect.fail(new Unknown({ id }))
    )
    .handle(
      "place",
      ({ payload: { item } }) => Effect.map(Functions.Call, ({ callId }) => ({ id: 2, item, by: callId }))
    ))

class Orders extends RpcGroup.make(
  Rpc.make("Find", { payload: { id: Schema.Finite }, success: Order, error: Unknown }),
  Rpc.make("Count", { payload: { to: Schema.Finite }, success: RpcSchema.Stream(Schema.Finite, Schema.Never) })
) {}

const RpcLive = Orders.toLayer({
  Find: ({ id }) => id === 1 ? Effect.succeed({ id, item: "tea", by: "rpc" }) : Effect.fail(new Unknown({ id })),
  Count: ({ to }) => Stream.range(1, to)
})

/** A fake gateway that serves one function and adds the version header. */
const gateway = (name: string, served: Functions.Served): typeof globalThis.fetch => async (input, init) => {
  const request = new Request(input, init)
  const url = new URL(request.url)
  const path = `/function/${name}`
  if (url.host !== "node.example:8080" || !url.pathname.startsWith(path)) {
    const body = {
      component: "router",
      reason: "not-found",
      callId: "call-1",
      retryable: false,
      message: "no such function"
    }
    return Response.json(body, { status: 404, headers: { "x-call-id": "call-1" } })
  }
  url.pathname = url.pathname.slice(path.length) || "/"
  const call = { callId: "call-2", deadline: 0, base: path, client: undefined }
  const response = await served.fetch(new Request(url, request), {}, call)
  const headers = new Headers(response.headers)
  headers.set("x-shoal-version", "1")
  return new Response(response.body, { status: response.status, headers })
}

const server = "http://node.example:8080/"

describe("Functions", () => {
  it.effect("serves an HttpApi to a typed client", () =>
    Effect.gen(function*() {
      const served = yield* Effect.promise(() => Functions.serve(OrdersApi, OrdersLive))
      const answers = yield* Effect.gen(function*() {
        const { orders } = yield* Functions.client(OrdersApi, "orders", { server })
        return [
          yield* orders.find({ params: { id: 1 } }),
          yield* orders.place({ payload: { item: "cake" } }),
          yield* Effect.flip(orders.find({ params: { id: 3 } }))
        ]
      }).pipe(Effect.provideService(FetchHttpClient.Fetch, gateway("orders", served)))
      assert.deepStrictEqual(answers, [
        { id: 1, item: "tea", by: "test" },
        { id: 2, item: "cake", by: "call-2" },
        new Unknown({ id: 3 })
      ])
    }))

  it.effect("serves an RpcGroup, including streams", () =>
    Effect.gen(function*() {
      const served = yield* Effect.promise(() => Functions.serve(Orders, RpcLive))
      yield* Effect.gen(function*() {
        const orders = yield* Functions.client(Orders, "orders:live", { server })
        assert.deepStrictEqual(yield* orders.Find({ id: 1 }), { id: 1, item: "tea", by: "rpc" })
        assert.deepStrictEqual(yield* Effect.flip(orders.Find({ id: 2 })), new Unknown({ id: 2 }))
        assert.deepStrictEqual(yield* Stream.runCollect(orders.Count({ to: 3 })), [1, 2, 3])
      }).pipe(Effect.provideService(FetchHttpClient.Fetch, gateway("orders:live", served)))
    }))

  it.effect("names the limit that a response exceeds", () =>
    Effect.gen(function*() {
      const Files = RpcGroup.make(Rpc.make("Read", { payload: { mb: Schema.Int }, success: Schema.String }))
      const live = Files.toLayer({ Read: ({ mb }) => Effect.succeed("x".repeat(mb * 2 ** 20)) })
      const served = yield* Effect.promise(() => Functions.serve(Files, live))
      yield* Effect.gen(function*() {
        const files = yield* Functions.client(Files, "files", { server })
        assert.include((yield* Effect.flip(files.Read({ mb: 17 }))).message, "exceeds the limit of 16 MiB")
        assert.lengthOf(yield* files.Read({ mb: 15 }), 15 * 2 ** 20)
      }).pipe(Effect.provideService(FetchHttpClient.Fetch, gateway("files", served)))
    }))

  it.effect("distinguishes platform errors from contract errors", () =>
    Effect.gen(function*() {
      const served = yield* Effect.promise(() => Functions.serve(OrdersApi, OrdersLive))
      const { orders } = yield* Functions.client(OrdersApi, "absent", { server })
      const error = yield* Effect.flip(orders.find({ params: { id: 1 } })).pipe(
        Effect.provideService(FetchHttpClient.Fetch, gateway("orders", served))
      )
      assert.strictEqual(error._tag, "HttpClientError")
      assert.include(String(error), "not-found: no such function (call call-1)")
    }))

  it.effect("fails to start if a handler's layer fails", () =>
    Effect.gen(function*() {
      const broken = Layer.provide(OrdersLive, Layer.effectDiscard(Effect.fail("no database")))
      const started = yield* Effect.promise(() => Functions.serve(OrdersApi, broken).then(() => "started", String))
      assert.include(started, "no database")
    }))
})
