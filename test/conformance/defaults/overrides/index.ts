/** Starts an app for each service that a function can replace, and reports whether its handler got the replacement.
 * The query selects the kind of handler, and how the service is provided. */
import {
  Clock,
  ConfigProvider,
  Context,
  Effect,
  ErrorReporter,
  FileSystem,
  Layer,
  Logger,
  Path,
  Random,
  References,
  Scheduler,
  Schema,
  Tracer
} from "effect"
import { Etag, FetchHttpClient, HttpClient, HttpPlatform, HttpRouter, HttpServerResponse } from "effect/http"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { Rpc, RpcGroup } from "effect/rpc"
import { Functions, type Handler, Job } from "shoal"

interface Service {
  readonly layer: Layer.Layer<never>
  readonly isReplaced: Effect.Effect<boolean>
}

const replacements = new WeakSet<object>()

/** Replaces a service with an equivalent that has another identity. */
const replacing = <I, S extends object>(key: Context.Key<I, S>, copy = (value: S): S => new Proxy(value, {})) => {
  const current = Effect.contextWith((context: Context.Context<never>) =>
    Effect.succeed(Context.getUnsafe(context, key))
  )
  const replacement = Effect.tap(Effect.map(current, copy), (value) => Effect.sync(() => replacements.add(value)))
  return { layer: Layer.effect(key, replacement), isReplaced: Effect.map(current, (value) => replacements.has(value)) }
}

const reporter = ErrorReporter.make(() => {})
const echo: typeof fetch = async (_, init) => Response.json(init?.headers)
const renaming = Tracer.make({
  span: (options) => Object.defineProperty(new Tracer.NativeSpan(options), "spanId", { value: "c".repeat(16) })
})

/** A client that keeps its services private, and responds with the headers that it would have sent. */
const client = (services: Layer.Layer<never>, spanId: string): Service => ({
  layer: Layer.provide(Layer.fresh(FetchHttpClient.layer), [services, Layer.succeed(FetchHttpClient.Fetch, echo)]),
  isReplaced: Effect.contextWith((context: Context.Context<never>) =>
    Context.getUnsafe(context, HttpClient.HttpClient).get("http://127.0.0.1:1/").pipe(
      Effect.flatMap(({ text }) => text),
      Effect.map((headers) => headers.includes(`00-${"a".repeat(32)}-${spanId}-01`)),
      Effect.orElseSucceed(() => false)
    )
  )
})

const services: Record<string, Service> = {
  [Clock.Clock.key]: replacing(Clock.Clock),
  [ConfigProvider.ConfigProvider.key]: replacing(ConfigProvider.ConfigProvider),
  [Etag.Generator.key]: replacing(Etag.Generator),
  [FetchHttpClient.Fetch.key]: replacing(FetchHttpClient.Fetch),
  [FileSystem.FileSystem.key]: replacing(FileSystem.FileSystem),
  [Functions.Platform.key]: replacing(Functions.Platform),
  [HttpPlatform.HttpPlatform.key]: replacing(HttpPlatform.HttpPlatform),
  [Logger.CurrentLoggers.key]: replacing(Logger.CurrentLoggers, (loggers) => new Set(loggers)),
  [Path.Path.key]: replacing(Path.Path),
  [Random.Random.key]: replacing(Random.Random),
  [Scheduler.Scheduler.key]: replacing(Scheduler.Scheduler),
  [Tracer.Tracer.key]: replacing(Tracer.Tracer),
  [ErrorReporter.CurrentErrorReporters.key]: {
    layer: ErrorReporter.layer([reporter]),
    isReplaced: Effect.map(ErrorReporter.CurrentErrorReporters, (reporters) => reporters.has(reporter))
  },
  [References.MinimumLogLevel.key]: {
    layer: Layer.succeed(References.MinimumLogLevel, "Trace"),
    isReplaced: Effect.map(References.MinimumLogLevel, (level) => level === "Trace")
  },
  "a tracer that wraps the default": {
    layer: Layer.succeed(Tracer.Tracer, Tracer.make({ span: (options) => Tracer.nativeTracer.span(options) })),
    isReplaced: Effect.map(
      Effect.makeSpan("probe", { kind: "client", attributes: { "rpc.method": "a" } }),
      ({ spanId }) => spanId !== "b".repeat(16)
    )
  },
  "a client's fetch": client(Layer.empty, "b".repeat(16)),
  "a client's tracer": client(Layer.succeed(Tracer.Tracer, renaming), "c".repeat(16))
}

const Api = HttpApi.make("a").add(HttpApiGroup.make("a").add(HttpApiEndpoint.post("probe", "/")))
const Rpcs = RpcGroup.make(Rpc.make("Probe"))
const Probe = Job.make("probe", { payload: Schema.Unknown })
const body = `${JSON.stringify({ _tag: "Request", id: "1", tag: "Probe", payload: null, headers: [] })}\n`

type Provide = <A, R>(layer: Layer.Layer<A, never, R>) => Layer.Layer<A, never, R>

interface Kind {
  readonly start: (probe: Effect.Effect<void>, provide: Provide) => PromiseLike<Functions.Served>
  readonly path?: string
  readonly headers?: Record<string, string>
}

const api = (probe: Effect.Effect<void>) => HttpApiBuilder.group(Api, "a", (_) => _.handle("probe", () => probe))
const rpc = (probe: Effect.Effect<void>) => Rpcs.toLayer({ Probe: () => probe })
const later = (probe: Effect.Effect<void>) => Rpcs.toLayer({ Probe: () => Functions.waitUntil(probe) })
const job = { "x-shoal-attempt": "1" }

const kinds = {
  "serve, API handlers": { start: (probe, provide) => Functions.serve(Api, provide(api(probe))) },
  "serve, RPC handlers": { start: (probe, provide) => Functions.serve(Rpcs, provide(rpc(probe))) },
  "serve, waitUntil": { start: (probe, provide) => Functions.serve(Rpcs, provide(later(probe))) },
  "run, API handlers": { start: (probe, provide) => Functions.run(Functions.layerApi(Api, provide(api(probe)))) },
  "run, layerApi": { start: (probe, provide) => Functions.run(provide(Functions.layerApi(Api, api(probe)))) },
  "run, RPC handlers": { start: (probe, provide) => Functions.run(Functions.layerRpc(Rpcs, provide(rpc(probe)))) },
  "run, layerRpc": { start: (probe, provide) => Functions.run(provide(Functions.layerRpc(Rpcs, rpc(probe)))) },
  "run, waitUntil": { start: (probe, provide) => Functions.run(provide(Functions.layerRpc(Rpcs, later(probe)))) },
  "run, route": {
    start: (probe, provide) =>
      Functions.run(provide(HttpRouter.add("POST", "/", Effect.as(probe, HttpServerResponse.empty()))))
  },
  "run, job": {
    start: (probe, provide) => Functions.run(provide(Probe.toLayer(() => probe))),
    path: ".shoal/jobs/probe",
    headers: job
  },
  "run, schedule": {
    start: (probe, provide) => Functions.run(provide(Functions.layerScheduled(() => probe))),
    headers: { ...job, "x-shoal-scheduled-time": "2030-01-01T00:00:00Z" }
  }
} satisfies Record<string, Kind>

export type KindName = keyof typeof kinds

const check = async (kind: Kind, how: string | null, service: Service, call: Handler.Context): Promise<boolean> => {
  const provide: Provide = (layer) => {
    if (how === "provideRequest") return HttpRouter.provideRequest(service.layer)(layer)
    return how === "provide" ? Layer.provide(layer, service.layer) : Layer.provideMerge(layer, service.layer)
  }
  const { promise, reject, resolve } = Promise.withResolvers<boolean>()
  const probe = Effect.matchCause(service.isReplaced, { onSuccess: resolve, onFailure: reject })

  const served = await kind.start(probe, provide)
  const headers = { ...kind.headers, traceparent: `00-${"a".repeat(32)}-${"b".repeat(16)}-01` }
  const request = new Request(`http://localhost/${kind.path ?? ""}`, { method: "POST", headers, body })
  const [isReplaced] = await Promise.all([promise, served.fetch(request, {}, call).then((reply) => reply.text())])
  return isReplaced
}

/** Lists the services that the platform supplies, but that have no entry above. */
const findUnlisted = async (): Promise<ReadonlyArray<string>> => {
  const keys: Array<string> = []
  await Functions.run(
    Layer.effectDiscard(Effect.map(Effect.context(), ({ mapUnsafe }) => keys.push(...mapUnsafe.keys())))
  )
  return keys.filter((key) => !(key in services)).toSorted()
}

const handler: Handler.Fetch = async (request, _, call) => {
  const query = new URL(request.url).searchParams
  const kind = new Map<unknown, Kind>(Object.entries(kinds)).get(query.get("kind"))
  if (kind === undefined) return Response.json(await findUnlisted())

  const ignored: Array<string> = []
  for (const [name, service] of Object.entries(services)) {
    if (!await check(kind, query.get("how"), service, call).catch(() => false)) ignored.push(name)
  }
  return Response.json({ ignored })
}

export default handler
