/** Wraps Effect's OpenTelemetry exporters with request limits and failure logging. Loaded only if export is enabled.
 *
 * Invariants: M5 (at most `maxOpen` requests per exporter; beyond that, Effect queues 2,048 spans and drops the rest). */
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientError from "effect/http/HttpClientError"
import * as Layer from "effect/Layer"
import type * as OtlpExporter from "effect/observability/OtlpExporter"
import * as OtlpMetrics from "effect/observability/OtlpMetrics"
import * as OtlpTracer from "effect/observability/OtlpTracer"
import * as References from "effect/References"
import * as Struct from "effect/Struct"
import { LogThrottle } from "../../../library/actor/LogThrottle.ts"
import * as SystemError from "../../../os/SystemError.ts"
import { pluralize } from "../../../os/text/Phrase.ts"
import * as CollectorClient from "./CollectorClient.ts"
import { type Protocol, type Settings, type Signal, timeoutMs, variableFor } from "./OtelSettings.ts"
import * as Serialization from "./Serialization.ts"

const maxOpen = 4

type FailureReporter = (failure: { readonly collector: string; readonly cause: string }) => void

export type Log = (message: string, fields: Readonly<Record<string, unknown>>) => void

/** Logs export failures at most once per minute for each collector. */
const makeReporter = (log: Log): FailureReporter => {
  const throttle = new LogThrottle()
  return (failure) => {
    if (throttle.due(failure.collector, performance.now())) {
      log("could not export telemetry to the collector", failure)
    }
  }
}

const bounded = (client: HttpClient.HttpClient, within: number, report: FailureReporter): HttpClient.HttpClient => {
  let open = 0
  return HttpClient.transform(client, (response, request) => {
    const failed = (description: string) =>
      new HttpClientError.HttpClientError({ reason: new HttpClientError.TransportError({ request, description }) })
    if (open >= maxOpen) return Effect.fail(failed("too many pending requests to the collector"))
    open++
    return response.pipe(
      Effect.timeoutOrElse({ duration: within, orElse: () => Effect.fail(failed("timed out")) }),
      Effect.tap(({ status }) =>
        status < 300
          ? Effect.void
          : Effect.sync(() => report({ collector: redactUrl(request.url), cause: `status ${status}` }))
      ),
      Effect.tapError((error) =>
        Effect.sync(() => report({ collector: redactUrl(request.url), cause: causeOf(error) }))
      ),
      Effect.ensuring(Effect.sync(() => open--))
    )
  })
}

/** Describes why a request failed, preferably with a system error code. The HTTP client's error message is not used
 * because it includes the URL, which may contain a secret. */
const causeOf = ({ reason }: HttpClientError.HttpClientError): string => {
  const { cause } = reason
  return SystemError.codeOf(cause instanceof Error ? cause.cause ?? cause : cause) ?? reason.description ?? reason._tag
}

/** Strips credentials and the query string from a URL. */
const redactUrl = (url: string): string => URL.canParse(url) ? `${new URL(url).origin}${new URL(url).pathname}` : "-"

/** The gateway has already sampled each span, so the exporter must not sample again. A queue that is smaller than a
 * batch would drop spans. */
const withheld = ["OTEL_TRACES_SAMPLER", "OTEL_BSP_MAX_QUEUE_SIZE"]

const collectorOf = ({ variables }: Settings, signal: Signal): string =>
  redactUrl(variables[variableFor(variables, signal, "ENDPOINT")] ?? "")

/** A collector reports a quota or invalid data in the body of a successful response. */
const reportRejections = (settings: Settings, signal: Signal, log: Log) => {
  const report = makeReporter(log)
  const noun = signal === "TRACES" ? "span" : "data point"
  return ({ message, rejected }: Serialization.Acknowledgement): void => {
    if (rejected === 0 && message === "") return
    const cause = `the collector rejected ${pluralize(rejected, noun)}${message && `: ${message.slice(0, 200)}`}`
    report({ collector: collectorOf(settings, signal), cause })
  }
}

const exporterDependencies = (settings: Settings, signal: Signal, protocol: Protocol, log: Log) =>
  Layer.mergeAll(
    Layer.effect(
      HttpClient.HttpClient,
      Effect.map(HttpClient.HttpClient, (client) => bounded(client, timeoutMs(settings, signal), makeReporter(log)))
    ).pipe(
      Layer.provide(
        CollectorClient.layer(settings, signal, (cause) => log("ignoring an OpenTelemetry setting", { cause }))
      )
    ),
    Serialization.layer(protocol, reportRejections(settings, signal, log)),
    ConfigProvider.layer(ConfigProvider.fromEnv({ env: Struct.omit(settings.variables, withheld) })),
    // Effect's warning about a failed export has the whole URL, which may contain a secret. `bounded` reports it.
    Layer.succeed(References.MinimumLogLevel, "Error")
  )

const resourceOf = ({ instance, release }: Settings) => ({
  resource: { serviceVersion: release, attributes: { "service.instance.id": instance } }
})

/** Provides a `Tracer` that exports its spans. */
export const traces = (
  settings: Settings,
  protocol: Protocol,
  log: Log
): Layer.Layer<OtlpExporter.Flusher> => {
  const report = makeReporter(log)
  const collector = collectorOf(settings, "TRACES")
  const onDrop = () => report({ collector, cause: "too many spans are waiting for the collector" })
  const options = { ...resourceOf(settings), onDrop }
  return Layer.provide(OtlpTracer.layerFromConfig(options), exporterDependencies(settings, "TRACES", protocol, log))
}

/** Exports all registered metrics at the configured interval. */
export const metrics = (
  settings: Settings,
  protocol: Protocol,
  log: Log
): Layer.Layer<OtlpExporter.Flusher> =>
  Layer.provide(
    OtlpMetrics.layerFromConfig(resourceOf(settings)),
    exporterDependencies(settings, "METRICS", protocol, log)
  )
