/** Effect's OTLP serialization, adjusted to OpenTelemetry's conventions for metric units and span status. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { MetricsData } from "effect/observability/OtlpMetrics"
import * as OtlpSerialization from "effect/observability/OtlpSerialization"
import type { TraceData } from "effect/observability/OtlpTracer"
import type { Protocol } from "./OtelSettings.ts"

const units = new Map([
  ["seconds", "s"],
  ["milliseconds", "ms"],
  ["bytes", "By"],
  ["ratio", "1"],
  ...["call", "client", "datagram", "function", "instance", "member", "message", "peer", "route"]
    .map((noun) => [`${noun}s`, `{${noun}}`] as const)
])

/** Derives a metric's unit from its name, so that Prometheus does not add a suffix to the name. With Effect's
 * default unit, "1", Prometheus would append `_ratio` to gauges. */
const unitOf = (name: string): string => units.get(name.split("_").findLast((word) => units.has(word)) ?? "") ?? ""

const withUnits = (data: MetricsData): MetricsData => {
  for (const { metrics } of data.resourceMetrics.flatMap(({ scopeMetrics }) => scopeMetrics)) {
    for (const metric of metrics) if (metric.unit === "1") metric.unit = unitOf(metric.name)
  }
  return data
}

const status = { unset: 0, ok: 1 } as const

/** Clears the OK status of successful spans. OpenTelemetry reserves that status for application code. */
const withoutOk = (data: TraceData): TraceData => {
  for (const { spans } of data.resourceSpans.flatMap(({ scopeSpans }) => scopeSpans)) {
    for (const [index, span] of spans.entries()) {
      if (span.status.code === status.ok) spans[index] = { ...span, status: { code: status.unset } }
    }
  }
  return data
}

export const layer = (protocol: Protocol): Layer.Layer<OtlpSerialization.OtlpSerialization> =>
  Layer.effect(
    OtlpSerialization.OtlpSerialization,
    Effect.map(OtlpSerialization.OtlpSerialization, ({ logs, metrics, traces }) => ({
      logs,
      metrics: (data: MetricsData) => metrics(withUnits(data)),
      traces: (data: TraceData) => traces(withoutOk(data))
    }))
  ).pipe(Layer.provide(protocol === "http/json" ? OtlpSerialization.layerJson : OtlpSerialization.layerProtobuf))
