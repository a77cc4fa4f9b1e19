/** Sends jobs and scheduled runs to their handlers. They bypass the router, whose middleware is meant for visitors. */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as ErrorReporter from "effect/ErrorReporter"
import * as HttpServerError from "effect/http/HttpServerError"
import type { HttpServerRequest } from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Tracer from "effect/Tracer"
import * as JobHeaders from "../../contract/protocol/JobHeaders.ts"
import * as ScheduledCall from "../../contract/protocol/ScheduledCall.ts"
import * as TypedJobs from "../../contract/protocol/TypedJobs.ts"
import type { Call } from "./Call.ts"
import * as Defaults from "./Defaults.ts"
import * as Reporting from "./Reporting.ts"

type Response = HttpServerResponse.HttpServerResponse

/** Holds the handlers of a function's jobs and schedules. `Functions.run` provides it. */
export class Triggers extends Context.Service<
  Triggers,
  Map<string, (request: HttpServerRequest) => Effect.Effect<HttpServerResponse.HttpServerResponse>>
>()("shoal/functions/Triggers") {}

/** Returns the services that every call of the function begins with, once its layer has been built. */
export const AppContext = Context.Reference<() => Context.Context<never> | undefined>("shoal/functions/AppContext", {
  defaultValue: () => () => undefined
})

/** The requirements of a layer whose handler needs `R`. Each attempt has its own `Call` and scope. */
export type Requirements<R> = Triggers | Exclude<R, Call | Scope.Scope>

export const jobKey = (name: string): string => `the job ${name}`

export const scheduleKey = (path: string): string => `the schedule for ${path}`

export const failure = (status: number, reason: string): Response =>
  HttpServerResponse.empty({ status, headers: { [JobHeaders.failure]: JobHeaders.toReason(reason) } })

/** Logs why a job cannot run, and responds with that reason. */
export const refuse = (status: number, reason: string): Effect.Effect<Response> =>
  Effect.as(Effect.logError(reason), failure(status, reason))

/** A job's reason is stored unmasked, so it only names the error. Its message travels as `JobHeaders.exception`. */
const toResponse = (key: string, cause: Cause.Cause<unknown>): Effect.Effect<Response> =>
  Effect.withFiber((fiber) => {
    Reporting.logFailure(fiber, key, cause.reasons)
    const error = Cause.squash(cause)
    const outcome = Cause.hasInterruptsOnly(cause)
      ? "was interrupted"
      : `failed${error instanceof Error ? ` with ${error.name}` : ""}; see its logs`
    return Effect.as(ErrorReporter.report(cause), failure(500, `${key} ${outcome}`))
  })

/** Registers a handler. Unless it returns a response, its success is the job's. */
export const layer = <E, R>(
  key: string,
  handle: (request: HttpServerRequest) => Effect.Effect<Response | void, E, R>
): Layer.Layer<never, never, Requirements<R>> =>
  Layer.effectDiscard(Effect.gen(function*() {
    const triggers = yield* Triggers
    if (triggers.has(key)) return yield* Effect.die(new Error(`${key} has two handlers: remove one`))

    const built = Context.omit(Scope.Scope, Tracer.ParentSpan)(yield* Effect.context<Exclude<R, Call | Scope.Scope>>())
    const services = Context.makeUnsafe<R>(Defaults.omit(built).mapUnsafe)
    return void triggers.set(key, (request) =>
      // A finalizer may commit the work, so it must succeed before the job does.
      Effect.scoped(Effect.suspend(() => handle(request))).pipe(
        Effect.interruptible,
        Effect.matchCauseEffect({
          onSuccess: (response) => Effect.succeed(response ?? HttpServerResponse.empty()),
          onFailure: (cause) => toResponse(key, cause)
        }),
        Effect.updateContext((own: Context.Context<never>) => Context.merge(own, services))
      ))
  }))

const listJobs = (triggers: Triggers["Service"]): ReadonlyArray<string> =>
  [...triggers.keys()].filter((key) => key.startsWith(jobKey(""))).map((key) => key.slice(jobKey("").length))

/** A plain handler may have put a job's name in its path. */
const explainMiss = <E, R>(routes: Effect.Effect<Response, E, R>, jobs: ReadonlyArray<string>) =>
  jobs.length === 0 ? routes : Effect.catchIf(
    routes,
    (error) => HttpServerError.isHttpServerError(error) && error.reason._tag === "RouteNotFound",
    () =>
      refuse(
        404,
        `no route has this job's path. To send a typed job, pass { job: NAME }, with one of ${jobs.join(", ")}`
      )
  )

/** Passes a request to its job's or its schedule's handler, or else to `routes`. */
export const route = <E, R>(
  triggers: Triggers["Service"],
  request: HttpServerRequest,
  routes: Effect.Effect<Response, E, R>
): Effect.Effect<Response, E, R> => {
  const { headers } = request
  if (headers[JobHeaders.attempt] === undefined) return routes

  // With `keepPrefix`, the path begins with the function's URL.
  const path = request.url.replace(/^\/function\/[^/]+/, "")
  if (headers[ScheduledCall.timeHeader] !== undefined) {
    if (![...triggers.keys()].some((key) => key.startsWith(scheduleKey("")))) return routes
    const key = scheduleKey(path)
    return triggers.get(key)?.(request) ?? refuse(501, `${key} has no handler: pass that path to layerScheduled()`)
  }
  if (!path.startsWith(TypedJobs.prefix)) return explainMiss(routes, listJobs(triggers))

  const key = jobKey(path.slice(TypedJobs.prefix.length))
  const handle = triggers.get(key)
  if (handle !== undefined) return handle(request)

  // The job is retried, because its sender may have gone live just before its handler.
  const known = listJobs(triggers).join(", ") || "none"
  return refuse(501, `${key} has no handler: add its toLayer() to the function, whose jobs are: ${known}`)
}
