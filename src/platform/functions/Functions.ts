/** Write and call functions with Effect, using an `HttpApi` or `RpcGroup` as the shared contract.
 *
 * `serve` turns a contract and its handlers into a function, and `client` derives a typed client. Platform errors
 * surface as `HttpClientError`, never as one of the contract's errors. This module is bundled into functions, so it
 * imports none of the node. */
import * as Config from "effect/Config"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiClient from "effect/http-api/HttpApiClient"
import type * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientError from "effect/http/HttpClientError"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServer from "effect/http/HttpServer"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Rpc from "effect/rpc/Rpc"
import * as RpcClient from "effect/rpc/RpcClient"
import type { RpcClientError } from "effect/rpc/RpcClientError"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as RpcServer from "effect/rpc/RpcServer"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { DefaultServer } from "./DefaultServer.ts"

/** Metadata about the current call. Plain fetch handlers receive the same data as their third argument. */
export class Call extends Context.Service<Call, {
  readonly callId: string
  /** When the call times out, in milliseconds since the Unix epoch. */
  readonly deadline: number
  /** The path prefix that the caller used, such as `/function/orders`. */
  readonly base: string
  /** The caller's IP address. */
  readonly client: string | undefined
}>()("shoal/functions/Call") {}

/** The default export of a function module. */
export interface Served {
  readonly fetch: (request: Request, env?: unknown, call?: Call["Service"]) => Promise<Response>
}

/** Services that are always available to handlers: `HttpServer.layerServices`, the router and `Call`. */
export type Provided =
  | Layer.Success<typeof HttpServer.layerServices>
  | HttpRouter.HttpRouter
  | HttpRouter.Request<"Requires", Call>

/** `Call` is provided per request rather than by a layer. */
type OfRequest = HttpRouter.Request<"Requires", Call>

/** Builds the routes once, and reuses them for the lifetime of the instance. */
const run = <E>(routes: Layer.Layer<never, E, HttpRouter.HttpRouter | OfRequest>): Promise<Served> =>
  Effect.runPromise(Effect.gen(function*() {
    // oxlint-disable-next-line effecttsgo/unsafe-effect-type-assertion -- what is narrowed comes with each request
    const app = Layer.provideMerge(routes, HttpRouter.layer) as Layer.Layer<HttpRouter.HttpRouter, E>
    const context = yield* Layer.buildWithScope(app, yield* Scope.make())
    const handle = HttpEffect.toWebHandlerWith<HttpRouter.HttpRouter, HttpServerRequest | Scope.Scope>(context)(
      // oxlint-disable-next-line effecttsgo/any-unknown-in-error-context -- the router's own; it becomes a response
      Context.get(context, HttpRouter.HttpRouter).asHttpEffect()
    )
    return {
      fetch: (request, _, call) => handle(request, call === undefined ? undefined : Context.make(Call, call))
    }
  }))

/** Creates a function's default export from a contract and its handlers. Handlers can use `Call` and
 * `HttpServer.layerServices`. If the handlers' layer fails to build, the promise rejects and the function fails to
 * start.
 *
 * @example
 * const Orders = RpcGroup.make(Rpc.make("Count", { success: Schema.Int }))
 * export default Functions.serve(Orders, Orders.toLayer({ Count: () => Effect.succeed(3) })) */
export const serve: {
  <Id extends string, Groups extends HttpApiGroup.Constraint, E, R extends Provided>(
    api: HttpApi.HttpApi<Id, Groups>,
    handlers: Layer.Layer<HttpApiGroup.ToService<Id, Groups>, E, R>
  ): Promise<Served>
  <Rpcs extends Rpc.Any, E>(
    group: RpcGroup.RpcGroup<Rpcs>,
    handlers: Layer.Layer<Rpc.ToHandler<Rpcs> | Rpc.Middleware<Rpcs> | Rpc.ServicesServer<Rpcs>, E>
  ): Promise<Served>
} = <E>(contract: Contract, handlers: Layer.Layer<never, E, Provided>): Promise<Served> => {
  const routes = isGroup(contract)
    ? Layer.provide(
      RpcServer.layerHttp({ group: contract, path: "/", protocol: "http", disableFatalDefects: true }),
      RpcSerialization.layerNdjson
    )
    : HttpApiBuilder.layer(contract)
  // The overloads guarantee that the handlers match the contract.
  const own = handlers as Layer.Layer<HttpApiGroup.Service<string, string> | Rpc.Handler<string>, E, Provided>
  return run(routes.pipe(Layer.provide(own), Layer.provide(HttpServer.layerServices)))
}

type Contract = HttpApi.HttpApi<string, HttpApiGroup.Constraint> | RpcGroup.RpcGroup<Rpc.Any>

const isGroup = (contract: Contract): contract is RpcGroup.RpcGroup<Rpc.Any> => !HttpApi.isHttpApi(contract)

/** Options for `client`. */
export interface ClientOptions {
  /** The URL of any node. Defaults to `SHOAL_SERVER`, which is set inside every function. If that variable is unset,
   * the default is the node that the program embeds, or else `http://127.0.0.1:8080`. */
  readonly server?: string | undefined
  /** Customizes the HTTP client, for example to add headers or retries. */
  readonly transformClient?: ((client: HttpClient.HttpClient) => HttpClient.HttpClient) | undefined
}

/** Creates a typed client for a deployed function. The name may end in `:alias` or `@version`. Requests use the
 * `HttpClient` in the context, falling back to `fetch`.
 *
 * @example
 * const Orders = RpcGroup.make(Rpc.make("Count", { success: Schema.Int }))
 * const count = Effect.flatMap(Functions.client(Orders, "orders"), (orders) => orders.Count()) */
export const client: {
  <Id extends string, Groups extends HttpApiGroup.Constraint>(
    api: HttpApi.HttpApi<Id, Groups>,
    name: string,
    options?: ClientOptions
  ): Effect.Effect<HttpApiClient.Client<Groups>, never, HttpApiGroup.MiddlewareClient<Groups>>
  <Rpcs extends Rpc.Any>(
    group: RpcGroup.RpcGroup<Rpcs>,
    name: string,
    options?: ClientOptions
  ): Effect.Effect<RpcClient.RpcClient<Rpcs, RpcClientError>, never, Rpc.MiddlewareClient<Rpcs> | Scope.Scope>
} = (contract: Contract, name: string, options: ClientOptions = {}): Effect.Effect<never> => {
  const made = Effect.flatMap(
    httpClient(name, options),
    (http) => isGroup(contract) ? groupClient(contract, http) : HttpApiClient.makeWith(contract, { httpClient: http })
  )
  // oxlint-disable-next-line effecttsgo/unsafe-effect-type-assertion -- the signatures above say what it needs
  return made as Effect.Effect<never>
}

const groupClient = Effect.fnUntraced(function*<Rpcs extends Rpc.Any>(
  group: RpcGroup.RpcGroup<Rpcs>,
  http: HttpClient.HttpClient
) {
  const protocol = yield* Effect.provide(RpcClient.makeProtocolHttp(http), RpcSerialization.layerNdjson)
  return yield* Effect.provideService(RpcClient.make(group), RpcClient.Protocol, protocol)
})

const httpClient = Effect.fnUntraced(function*(name: string, { server, transformClient }: ClientOptions) {
  const given = yield* Effect.serviceOption(HttpClient.HttpClient)
  const plain = Option.isSome(given) ? given.value : yield* Effect.provide(HttpClient.HttpClient, FetchHttpClient.layer)
  const address = server ?? (yield* Effect.catch(Config.NonEmptyString("SHOAL_SERVER"), () => DefaultServer))
  const client = plain.pipe(
    HttpClient.mapRequest(HttpClientRequest.prependUrl(`${address.replace(/\/$/, "")}/function/${name}`)),
    HttpClient.transformResponse(Effect.flatMap(rejectPlatformError))
  )
  return transformClient === undefined ? client : transformClient(client)
})

const PlatformError = Schema.Struct({
  component: Schema.String,
  reason: Schema.String,
  callId: Schema.String,
  message: Schema.optionalKey(Schema.String)
})

/** Converts platform errors to `HttpClientError`. A platform error is recognized by its lack of an `X-Shoal-Version`
 * header, which a function's own responses always have. */
const rejectPlatformError = (
  response: HttpClientResponse.HttpClientResponse
): Effect.Effect<HttpClientResponse.HttpClientResponse, HttpClientError.HttpClientError> => {
  if (response.status < 400 || response.headers["x-shoal-version"] !== undefined) return Effect.succeed(response)
  return Effect.matchEffect(HttpClientResponse.schemaBodyJson(PlatformError)(response), {
    onFailure: () => Effect.succeed(response),
    onSuccess: ({ callId, message = "", reason }) =>
      Effect.fail(
        new HttpClientError.HttpClientError({
          reason: new HttpClientError.StatusCodeError({
            request: response.request,
            response,
            description: `${reason}: ${message} (call ${callId})`
          })
        })
      )
  })
}
