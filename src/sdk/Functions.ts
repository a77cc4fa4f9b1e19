/** Write and call functions with Effect.
 *
 * `run` turns a layer into a function, and `client` derives a typed client from its `HttpApi` or `RpcGroup`. Platform
 * errors surface as `HttpClientError`, never as one of the contract's errors. This module is bundled into functions, so
 * it imports none of the node. */
import * as Config from "effect/Config"
import * as Context from "effect/Context"
import * as DateTime from "effect/DateTime"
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
import type * as HttpRouter from "effect/http/HttpRouter"
import type * as HttpServer from "effect/http/HttpServer"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import type * as Rpc from "effect/rpc/Rpc"
import * as RpcClient from "effect/rpc/RpcClient"
import { RpcClientDefect, RpcClientError } from "effect/rpc/RpcClientError"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Tracer from "effect/Tracer"
import type * as WorkflowEngine from "effect/workflow/WorkflowEngine"
import * as ScheduledCall from "../contract/protocol/ScheduledCall.ts"
import { DefaultServer } from "./DefaultServer.ts"
import { type App, make, mark, type Root, type Served } from "./effect/App.ts"
import { Call } from "./effect/Call.ts"
import * as Files from "./effect/Files.ts"
import { Host, Platform } from "./effect/Platform.ts"
import * as RpcRoute from "./effect/RpcRoute.ts"
import * as Triggering from "./effect/Triggers.ts"
import * as Workflows from "./workflow/effect/Engine.ts"

export type { App, Served } from "./effect/App.ts"
export { Call } from "./effect/Call.ts"
export { Host, Platform } from "./effect/Platform.ts"
export type { Requirements, Triggers } from "./effect/Triggers.ts"

/** `FileSystem`, `Path`, `HttpPlatform` and `Etag.Generator`. By default, they use the real file system. */
export type FileServices = Layer.Success<typeof HttpServer.layerServices>

/** Services that are always available to handlers: `FileServices`, the router and `Call`. */
export type Provided = FileServices | HttpRouter.HttpRouter | HttpRouter.Request<"Requires", Call>

/** The services that `run` provides, unless the layer has its own. Routes can also use `A`, the layer's output. */
export type Services<A = never> =
  | Platform
  | FileServices
  | Triggering.Triggers
  | HttpRouter.HttpRouter
  | HttpRouter.Request<"Requires" | "GlobalRequires", A | Call | FileServices | Platform>
  | HttpRouter.Request<"Error" | "GlobalError", unknown>

/** Creates a function's default export from a layer of routes, jobs and schedules.
 *
 * Each instance builds the layer when it starts, and closes it within the shutdown grace. If the layer fails, the
 * function fails to start. Logs keep their level, defects are logged and counted, and spans continue the call's trace.
 *
 * @example
 * export default Functions.run(Functions.layerScheduled(() => Effect.log("tick"))) */
export const run = <A, E>(layer: Layer.Layer<A, E, Services<NoInfer<A>>>): App =>
  // oxlint-disable-next-line effecttsgo/unsafe-effect-type-assertion -- what is narrowed comes with each request
  make(layer as Root<E>)

/** Serves an `HttpApi` in `run`. */
export const layerApi = <Id extends string, Groups extends HttpApiGroup.Constraint, E, R>(
  api: HttpApi.HttpApi<Id, Groups>,
  handlers: Layer.Layer<HttpApiGroup.ToService<Id, Groups>, E, R>
): Layer.Layer<never, E, HttpRouter.HttpRouter | Exclude<R, FileServices>> =>
  // oxlint-disable-next-line effecttsgo/unsafe-effect-type-assertion -- `Exclude` does not resolve for generic groups
  HttpApiBuilder.layer(api).pipe(Layer.provide(handlers), Layer.provide(Files.layerMissing)) as Layer.Layer<
    never,
    E
  >

/** Serves an `RpcGroup` in `run`, at `POST /`. Its handlers can use `Call`, but not while their layer is built. */
export const layerRpc = <Rpcs extends Rpc.Any, E, R>(
  group: RpcGroup.RpcGroup<Rpcs>,
  handlers: Layer.Layer<Rpc.ToHandler<Rpcs> | Rpc.Middleware<Rpcs> | Rpc.ServicesServer<Rpcs>, E, R>
): Layer.Layer<never, E, HttpRouter.HttpRouter | Exclude<R, Call>> =>
  // oxlint-disable-next-line effecttsgo/unsafe-effect-type-assertion -- `Call` comes with each request
  Layer.provide(RpcRoute.layer(group), handlers) as Layer.Layer<never, E>

/** One run of a schedule. */
export interface ScheduledRun {
  readonly cron: string
  /** When the run was due. It is the same for every attempt. */
  readonly time: DateTime.Utc
}

/** Handles the schedules in `function.json` that have this `path`, by default `/`. Any failure is logged and retried. */
export const layerScheduled = <X, E, R>(
  handler: (run: ScheduledRun) => Effect.Effect<X, E, R>,
  { path = "/" }: { readonly path?: `/${string}` | undefined } = {}
): Layer.Layer<never, never, Triggering.Requirements<R>> =>
  Triggering.layer<E, R>(Triggering.scheduleKey(path), ({ headers }) => {
    const cron = headers[ScheduledCall.cronHeader] ?? ""
    const time = DateTime.makeUnsafe(headers[ScheduledCall.timeHeader] ?? "")
    return Effect.asVoid(Effect.withSpan(handler({ cron, time }), `schedule ${cron}`))
  })

/** Provides Effect's `WorkflowEngine`, with its executions in a key-value binding. The function needs
 * transactions, and Effect 4.2.2 or later. In a host app or a test, provide `layerAs` to start and signal the
 * workflows of that function.
 *
 * @example
 * const workflows = Functions.layerWorkflows("FLOWS") */
export const layerWorkflows = (binding: string): Layer.Layer<WorkflowEngine.WorkflowEngine, never, Platform> =>
  Workflows.layer(binding)

/** Runs an effect in the background, and keeps the instance alive for it for up to one call timeout. A failure is logged.
 * For work that must survive a restart, use `Job`. */
export const waitUntil = /* @__PURE__ */ Effect.fnUntraced(function*<A, E, R>(
  work: Effect.Effect<A, E, R>
): Effect.fn.Return<void, never, Call | Exclude<R, Scope.Scope>> {
  const call = yield* Call
  const done = Effect.runPromiseWith(yield* Effect.context<Exclude<R, Scope.Scope>>())(Effect.scoped(work))
  call.waitUntil?.(done)
})

/** Gives a host app or a test the `Platform` of a function: its bindings, and its name as the default for jobs. */
export const layerAs = (name: string): Layer.Layer<Platform, never, Host> =>
  Layer.effect(Platform, Effect.map(Host, ({ platformOf }) => platformOf(name)))

/** Like `run` with `layerApi` or `layerRpc`, but builds the layer at once. If that fails, the promise rejects.
 *
 * @example
 * const Orders = RpcGroup.make(Rpc.make("Count", { success: Schema.Int }))
 * export default Functions.serve(Orders, Orders.toLayer({ Count: () => Effect.succeed(3) })) */
export const serve: {
  <Id extends string, Groups extends HttpApiGroup.Constraint, E, R extends Provided | Services>(
    api: HttpApi.HttpApi<Id, Groups>,
    handlers: Layer.Layer<HttpApiGroup.ToService<Id, Groups>, E, R>
  ): Promise<Served>
  <Rpcs extends Rpc.Any, E>(
    group: RpcGroup.RpcGroup<Rpcs>,
    handlers: Layer.Layer<
      Rpc.ToHandler<Rpcs> | Rpc.Middleware<Rpcs> | Rpc.ServicesServer<Rpcs>,
      E,
      Call | FileServices | Platform
    >
  ): Promise<Served>
} = <E>(contract: Contract, handlers: Layer.Layer<never, E, unknown>): Promise<Served> => {
  // oxlint-disable-next-line effecttsgo/unsafe-effect-type-assertion, effecttsgo/any-unknown-in-error-context -- overloaded
  const own = handlers as Layer.Layer<HttpApiGroup.Service<string, string> | Rpc.Handler<string>, E>
  const root = Layer.flatMap(own, (context) => {
    const built = Layer.succeedContext(context)
    const routes = isGroup(contract) ? layerRpc(contract, built) : layerApi(contract, built)
    // The server needs the handlers' tracer for its span. Their other services stay private.
    return Layer.merge(routes, Layer.succeedContext(Context.pick(Tracer.Tracer)(context)))
  })

  const app = make(root, { unlessHandled: true })
  // oxlint-disable-next-line effecttsgo/new-promise -- unlike Promise.resolve, this starts the app at once
  return mark(new Promise<Served>((resolve, reject) => void app.then(resolve, reject)), app)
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

/** Effect reports a response that exceeds its buffer like a malformed one. */
const explainSize = (error: RpcClientError): RpcClientError => {
  const { cause } = error.reason
  if (!(cause instanceof RpcSerialization.MaxBufferSizeExceeded)) return error
  const message = `the response exceeds the limit of ${cause.maxBufferSize / 2 ** 20} MiB; return it as a stream`
  return new RpcClientError({ reason: new RpcClientDefect({ message, cause }) })
}

const groupClient = /* @__PURE__ */ Effect.fnUntraced(function*<Rpcs extends Rpc.Any>(
  group: RpcGroup.RpcGroup<Rpcs>,
  http: HttpClient.HttpClient
) {
  const protocol = yield* Effect.provide(RpcClient.makeProtocolHttp(http), RpcSerialization.layerNdjson)
  const send: typeof protocol.send = (...values) => Effect.mapError(protocol.send(...values), explainSize)
  return yield* Effect.provideService(RpcClient.make(group), RpcClient.Protocol, { ...protocol, send })
})

const httpClient = /* @__PURE__ */ Effect.fnUntraced(
  function*(name: string, { server, transformClient }: ClientOptions) {
    const given = yield* Effect.serviceOption(HttpClient.HttpClient)
    // A memoized layer could be another client's, with that client's `fetch` and credentials.
    const plain = Option.isSome(given)
      ? given.value
      : yield* Effect.provide(HttpClient.HttpClient, FetchHttpClient.layer, { local: true })
    const address = server ?? (yield* Effect.catch(Config.NonEmptyString("SHOAL_SERVER"), () => DefaultServer))
    const client = plain.pipe(
      HttpClient.mapRequest(HttpClientRequest.prependUrl(`${address.replace(/\/$/, "")}/function/${name}`)),
      HttpClient.transformResponse(Effect.flatMap(rejectPlatformError))
    )
    return transformClient === undefined ? client : transformClient(client)
  }
)

const PlatformError = /* @__PURE__ */ Schema.Struct({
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
