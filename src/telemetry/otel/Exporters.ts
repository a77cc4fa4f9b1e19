/** Effect's exporters for OpenTelemetry, as a node uses them: bounded, and with a log line when the collector takes nothing.
 *
 * Boundary: loaded only when the `OTEL_*` variables ask for it. What is exported is up to the caller.
 * Invariants: M5 (`maxOpen` requests of each exporter, each with a timeout; what is beyond is dropped with a pause of a minute, which
 * is Effect's). */
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientError from "effect/http/HttpClientError"
import * as Layer from "effect/Layer"
import type * as OtlpExporter from "effect/observability/OtlpExporter"
import * as OtlpMetrics from "effect/observability/OtlpMetrics"
import * as OtlpTracer from "effect/observability/OtlpTracer"
import { LogThrottle } from "../../membership/LogThrottle.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as CollectorClient from "./CollectorClient.ts"
import { type Protocol, type Settings, type Signal, timeoutMs } from "./OtelSettings.ts"
import * as Serialization from "./Serialization.ts"

const maxOpen = 4

/** Why the collector did not take something, and where it is. */
type Complain = (trouble: { readonly collector: string; readonly cause: string }) => void

export type Log = (message: string, fields: Readonly<Record<string, unknown>>) => void

/** Says once a minute that a collector does not take what it is sent. */
const complainer = (log: Log): Complain => {
  const complaints = new LogThrottle()
  return (trouble) => {
    if (complaints.due(trouble.collector, performance.now())) {
      log("the collector of telemetry does not accept data", trouble)
    }
  }
}

const bounded = (client: HttpClient.HttpClient, within: number, complain: Complain): HttpClient.HttpClient => {
  let open = 0
  return HttpClient.transform(client, (response, request) => {
    const failed = (description: string) =>
      new HttpClientError.HttpClientError({ reason: new HttpClientError.TransportError({ request, description }) })
    if (open >= maxOpen) return Effect.fail(failed("the collector is too slow"))
    open++
    return response.pipe(
      Effect.timeoutOrElse({ duration: within, orElse: () => Effect.fail(failed("no answer in time")) }),
      Effect.tap(({ status }) =>
        status < 300
          ? Effect.void
          : Effect.sync(() => complain({ collector: placeOf(request.url), cause: `status ${status}` }))
      ),
      Effect.tapError((error) =>
        Effect.sync(() => complain({ collector: placeOf(request.url), cause: causeOf(error) }))
      ),
      Effect.ensuring(Effect.sync(() => open--))
    )
  })
}

/** Names the system error, such as a rejected certificate. The client's own message quotes the URL, which may hold a secret. */
const causeOf = ({ reason }: HttpClientError.HttpClientError): string => {
  const { cause } = reason
  return SystemError.codeOf(cause instanceof Error ? cause.cause ?? cause : cause) ?? reason.description ?? reason._tag
}

/** Without a password that may stand in the address. */
const placeOf = (url: string): string => URL.canParse(url) ? `${new URL(url).origin}${new URL(url).pathname}` : "-"

const around = (settings: Settings, signal: Signal, protocol: Protocol, log: Log) =>
  Layer.mergeAll(
    Layer.effect(
      HttpClient.HttpClient,
      Effect.map(HttpClient.HttpClient, (client) => bounded(client, timeoutMs(settings, signal), complainer(log)))
    ).pipe(Layer.provide(CollectorClient.layer(settings, signal, (cause) =>
      log("ignoring an OpenTelemetry setting", { cause })))),
    Serialization.layer(protocol),
    ConfigProvider.layer(ConfigProvider.fromEnv({ env: settings.variables }))
  )

const resourceOf = ({ instance, release }: Settings) => ({
  resource: { serviceVersion: release, attributes: { "service.instance.id": instance } }
})

/** Exports the spans of the `Tracer` that it provides. */
export const traces = (
  settings: Settings,
  protocol: Protocol,
  log: Log
): Layer.Layer<OtlpExporter.Flusher> =>
  Layer.provide(OtlpTracer.layerFromConfig(resourceOf(settings)), around(settings, "TRACES", protocol, log))

/** Exports every metric of the registry in its context, as often as the variables say. */
export const metrics = (
  settings: Settings,
  protocol: Protocol,
  log: Log
): Layer.Layer<OtlpExporter.Flusher> =>
  Layer.provide(OtlpMetrics.layerFromConfig(resourceOf(settings)), around(settings, "METRICS", protocol, log))
