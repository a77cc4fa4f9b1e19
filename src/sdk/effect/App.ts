/** Runs a layer as a function: builds it once for each instance, serves its calls, and closes it with the instance. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Headers from "effect/http/Headers"
import * as HttpEffect from "effect/http/HttpEffect"
import * as HttpRouter from "effect/http/HttpRouter"
import { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpTraceContext from "effect/http/HttpTraceContext"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as Tracer from "effect/Tracer"
import * as JobHeaders from "../../contract/protocol/JobHeaders.ts"
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import { Call } from "./Call.ts"
import * as Defaults from "./Defaults.ts"
import * as Reporting from "./Reporting.ts"
import * as Triggers from "./Triggers.ts"

/** A running function. */
export interface Served {
  readonly fetch: (request: Request, env?: unknown, call?: Call["Service"]) => Promise<Response>
}

/** The default export of a function module. Awaiting it builds its layer, and importing it does not. */
export interface App extends PromiseLike<Served> {}

export type Root<E> = Layer.Layer<never, E, Defaults.Services | HttpRouter.HttpRouter | Triggers.Triggers>

/** The property that leads from a running function to its `App`, so that each test can start it again. */
export const source: unique symbol = Symbol.for("shoal.app")

const servicesOf = (
  request: Request,
  call: Call["Service"] | undefined,
  reported: Set<unknown>
): Context.Context<never> => {
  const traceparent = request.headers.get("traceparent")
  const parent = traceparent === null
    ? undefined
    : Option.getOrUndefined(HttpTraceContext.w3c(Headers.fromInput({ traceparent })))

  const state = Context.make(Reporting.CurrentCall, { parent, reported })
  const traced = parent === undefined ? state : Context.add(state, Tracer.ParentSpan, parent)
  return call === undefined ? traced : Context.add(traced, Call, call)
}

/** Effect turns an error into a response, so a failed job has to tell its gateway which error that was. */
const withException = (response: Response, reported: ReadonlySet<unknown>): Response => {
  if (response.status < 400 || reported.size === 0) return response

  const explained = new Response(response.body, response)
  explained.headers.set(JobHeaders.exception, JobHeaders.encodeException([...reported].at(-1)))
  return explained
}

/** A web request has no socket, so its address comes from the call. */
const withAddress = <R>(context: Context.Context<HttpServerRequest | R>): Context.Context<HttpServerRequest | R> => {
  const client = Context.getOrUndefined(context, Call)?.client
  if (client === undefined) return context
  const request = Context.get(context, HttpServerRequest).modify({ remoteAddress: Option.some(client) })
  return Context.add(context, HttpServerRequest, request)
}

const start = async <E>(
  root: Root<E>,
  instance: RouterLink.Instance | undefined,
  options?: RouterLink.StopOptions
): Promise<Served> => {
  Reporting.continueTraces()
  const shared: { context?: Context.Context<never> } = {}
  const defaults = Defaults.make(instance).pipe(
    Context.add(Triggers.Triggers, new Map()),
    Context.add(Triggers.AppContext, () => shared.context)
  )
  const run = Effect.runPromiseWith(defaults)
  const scope = Scope.makeUnsafe()
  const built = await run(Effect.onError(
    Layer.buildWithScope(Layer.provideMerge(root, HttpRouter.layer), scope),
    (cause) => Scope.close(scope, Exit.failCause(cause))
  ))
  instance?.onStop(() => run(Scope.close(scope, Exit.void)), options)

  const context = Reporting.withReporter(Context.merge(defaults, built))
  shared.context = context
  const triggers = Context.get(context, Triggers.Triggers)
  /* oxlint-disable effecttsgo/any-unknown-in-error-context -- the router's own; it becomes a response */
  const routes = Context.get(context, HttpRouter.HttpRouter).asHttpEffect()
  const handle = HttpEffect.toWebHandlerWith<HttpRouter.HttpRouter, HttpServerRequest | Scope.Scope>(context)(
    Effect.flatMap(HttpServerRequest, (request) => Triggers.route(triggers, request, routes)).pipe(
      Effect.updateContext(withAddress<Scope.Scope>)
    )
  )
  /* oxlint-enable effecttsgo/any-unknown-in-error-context */
  return {
    fetch: (request, _, call) => {
      const reported = new Set<unknown>()
      const responded = handle(request, servicesOf(request, call, reported))
      const isJob = request.headers.has(JobHeaders.attempt)
      return isJob ? responded.then((response) => withException(response, reported)) : responded
    }
  }
}

export const mark = <A extends object>(value: A, app: App): A => Object.defineProperty(value, source, { value: app })

/** Every release of the executor awaits a default export, so a lazy promise starts on all of them. */
export const make = <E>(root: Root<E>, options?: RouterLink.StopOptions): App => {
  const started = new WeakMap<object, Promise<Served>>()
  const app: App = {
    // oxlint-disable-next-line unicorn/no-thenable -- awaiting the app starts it
    then: (onStart, onFailure) => {
      const instance: RouterLink.Instance | undefined = Reflect.get(process, RouterLink.instance)?.()
      const served = started.get(instance ?? app) ?? start(root, instance, options).then((found) => mark(found, app))
      started.set(instance ?? app, served)
      return served.then(onStart, onFailure)
    }
  }
  return app
}
