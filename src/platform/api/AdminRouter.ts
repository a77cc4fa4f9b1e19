/** Serves the endpoints that `AdminApi` declares: checks permissions, decodes the payload, runs the handler and encodes
 * its result.
 *
 * `HttpApiBuilder` is not used, because clients rely on Shoal's own JSON error format and on 405 responses. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpApi from "effect/http-api/HttpApi"
import type * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import * as Schema from "effect/Schema"
import type { Grant } from "../../contract/protocol/Grant.ts"
import type * as StartupCheck from "../../contract/StartupCheck.ts"
import { OnShortfall } from "../catalog/Durability.ts"
import * as Unconfirmed from "../catalog/Unconfirmed.ts"
import { Api, document } from "./AdminApi.ts"
import * as AdminError from "./AdminError.ts"
import type { AdminHandler, Reply, Request } from "./AdminHandler.ts"
import * as AdminResponse from "./AdminResponse.ts"
import { Policy } from "./EndpointPolicy.ts"
import type * as Endpoints from "./Endpoints.ts"
import * as Permissions from "./Permissions.ts"
import * as ProgressStream from "./ProgressStream.ts"

type Declared<A> = [A] extends [never] ? unknown : A

/** The query string. Handlers parse the values, but can read only the parameters that the endpoint declares. */
export interface Query<Name> {
  readonly get: (name: Name) => string | null
  readonly getAll: (name: Name) => Array<string>
  readonly keys: () => Iterable<string>
}

export interface RouteRequest<I extends Endpoints.Id> {
  readonly params: Declared<Endpoints.Params<I>>
  readonly query: Query<keyof Declared<Endpoints.Query<I>>>
  readonly payload: Declared<Endpoints.Payload<I>>
  readonly grant: Grant | undefined
  /** Runs startup checks on the gateway that received the request. A simulated node has none. */
  readonly starter: StartupCheck.Starter | undefined
  readonly disconnected?: Request["disconnected"]
}

/** A JSON value can be returned as it is. A stream must be encoded with `AdminResponse`. */
type Outcome<A> = AdminResponse.Encoded<A> | ([A] extends [Schema.Json] ? A : never)

type Handler<Input, Output, R> = (request: Input) => Effect.Effect<Output, AdminError.Failure, R>

/** Handlers keyed by `group.endpoint`. An endpoint without a handler is not served. An error in place of a handler
 * rejects every request, whatever its body. */
export type Handlers<R = never> = {
  readonly [I in Endpoints.Id]?:
    | Handler<RouteRequest<I>, Outcome<Endpoints.Result<I>>, R>
    | AdminError.AdminError
    | undefined
}

interface Options {
  /** The response for endpoints that have no handler. */
  readonly unserved?: AdminError.AdminError
  /** Updates gauges before each metrics scrape. */
  readonly beforeScrape?: Effect.Effect<unknown>
}

interface Route<R> {
  readonly method: string
  readonly path: string
  readonly status: number
  readonly policy: Policy
  readonly decode?: Handler<Uint8Array, unknown, never> | undefined
  readonly handler: Handler<object, unknown, R> | AdminError.AdminError
}

const utf8 = new TextDecoder()

const makeDecoder = ({ payload }: HttpApiEndpoint.Top, policy: Policy): Route<never>["decode"] => {
  const codec = payload.get("application/json")?.schemas[0] as Schema.toCodecJson<Schema.Codec<unknown>> | undefined
  if (codec === undefined) return undefined
  const { example, maxBodyBytes = Infinity, optionalBody, redactedError } = policy
  // The declared schema is used, because its JSON codec would also accept `null` and "NaN" in some places.
  const decode = Schema.decodeEffect(Schema.fromJsonString(codec.schema), { onExcessProperty: "error" })
  const reject = (problem: string) =>
    AdminError.badRequest(redactedError ?? (example ? `${problem}: expected JSON such as ${example}` : problem))
  return (body) => {
    if (body.length > maxBodyBytes) return AdminError.of("too-large", `the request exceeds ${maxBodyBytes} bytes`)
    if (body.length === 0 && !optionalBody) return reject("the request body is empty")
    const text = body.length === 0 ? "{}" : utf8.decode(body)
    return Effect.mapError(decode(text), ({ message }) => reject(AdminError.truncate(message)))
  }
}

const compilePath = (path: string): RegExp => {
  const capture = (_: string, name: string) => `(?<${name}>${name === "digest" ? "[0-9a-f]{64}" : "[^/]{1,200}"})`
  return new RegExp(`^${path.replaceAll(".", "\\.").replace(/:(\w+)/g, capture)}$`)
}

const buildRoutes = <R>(handlers: Handlers<R>, { beforeScrape = Effect.void, unserved }: Options) => {
  const metrics = Effect.map(
    Effect.andThen(beforeScrape, PrometheusMetrics.format()),
    (text) => new AdminResponse.Encoded("text/plain; version=0.0.4; charset=utf-8", new TextEncoder().encode(text))
  )
  const get = { method: "GET", status: 200 }
  const spec = Effect.sync(document)
  // These two endpoints are not part of the OpenAPI document.
  const routes: Array<Route<R>> = [
    { ...get, path: "/system/openapi.json", policy: { access: ["read", "always"] }, handler: () => spec },
    { ...get, path: "/metrics", policy: {}, handler: () => metrics }
  ]
  HttpApi.reflect(Api, {
    onGroup: () => {},
    onEndpoint: ({ endpoint, group, mergedAnnotations, successes }) => {
      // Reflection erases the types that `Handlers` has checked.
      const id = `${group.identifier}.${endpoint.identifier}` as Endpoints.Id
      const handler = (handlers[id] ?? unserved) as Route<R>["handler"] | undefined
      if (handler === undefined) return
      const [status = 200] = successes.keys()
      const policy = Context.get(mergedAnnotations, Policy)
      const { method, path } = endpoint
      routes.push({ method, path, status, policy, decode: makeDecoder(endpoint, policy), handler })
    }
  })
  return routes.map((route) => ({ ...route, pattern: compilePath(route.path) }))
}

/** Keeps a header well below the size that clients accept. */
const maxUnconfirmed = 50

/** Runs a route. Adds a header such as `X-Shoal-Copies: 2/3` if the request wrote fewer copies than usual, and
 * `X-Shoal-Unconfirmed` if some nodes did not confirm its change. */
const run = Effect.fnUntraced(function*<R>(
  { decode, handler, status }: Route<R>,
  request: Permissions.Request,
  body: Uint8Array = new Uint8Array(0)
): Effect.fn.Return<Reply, AdminError.Failure, R> {
  if (typeof handler !== "function") return yield* handler
  const payload = decode === undefined ? body : yield* decode(body)
  const notes: Record<string, string> = {}
  const unconfirmed = new Set<string>()
  const result = yield* handler({ ...request, payload }).pipe(
    Effect.provideService(OnShortfall, ({ copies, target }) => {
      notes["X-Shoal-Copies"] = `${copies}/${target}`
    }),
    Effect.provideService(Unconfirmed.Listener, (nodes) => nodes.forEach((node) => unconfirmed.add(node)))
  )
  if (unconfirmed.size > 0) {
    notes["X-Shoal-Unconfirmed"] = [...unconfirmed].sort().slice(0, maxUnconfirmed).map(encodeURIComponent).join(", ")
  }

  const { reply } = result instanceof AdminResponse.Encoded ? result : AdminResponse.json(result)
  return { ...reply, status, ...(Object.keys(notes).length > 0 && { headers: { ...reply.headers, ...notes } }) }
})

/** Serves `handlers`, the metrics and the OpenAPI document, and turns every failure into a JSON error response. */
export const make = Effect.fnUntraced(
  function*<R>(handlers: Handlers<R>, options: Options = {}): Effect.fn.Return<AdminHandler["Service"], never, R> {
    const context = yield* Effect.context<R>()
    const routes = buildRoutes(handlers, options)
    const match = (path: string) => routes.filter(({ pattern }) => pattern.test(path))
    const literal = new Map(routes.map(({ path }) => [path, match(path)]))
    const handle = (request: Request, starter: StartupCheck.Starter | undefined): Effect.Effect<Reply> => {
      const { body, disconnected, grant, method, path } = request
      const matches = literal.get(path) ?? match(path)
      const route = matches.find((route) => route.method === method)
      if (route === undefined) {
        return Effect.succeed(AdminError.reply(request, AdminError.noRoute(path, matches.map(({ method }) => method))))
      }
      const isIdempotent = method !== "POST" || route.policy.idempotent === true
      const refuse = (error: AdminError.AdminError) =>
        Effect.succeed(AdminError.reply(request, isIdempotent ? error : AdminError.forbidUnsafeRetry(error)))
      const params = { ...route.pattern.exec(path)?.groups }
      const parsed = { params, query: new URLSearchParams(request.query), grant, starter, disconnected }
      return Permissions.guard(route.policy, parsed, run(route, parsed, body)).pipe(
        Effect.catch((failure) => refuse(AdminError.from(failure))),
        Effect.catchCause((cause) =>
          // A service that shuts down interrupts the work that the request is waiting for.
          Cause.hasInterruptsOnly(cause) ? refuse(AdminError.interrupted) : Effect.andThen(
            Effect.logError("an admin API request failed", Cause.pretty(cause)),
            refuse(AdminError.of("internal", "internal error; see this node's log for details"))
          )
        ),
        Effect.provideContext(context)
      )
    }
    return {
      handle: (request, starter) =>
        ProgressStream.isWanted(request) ? ProgressStream.wrap(handle(request, starter)) : handle(request, starter)
    }
  }
)
