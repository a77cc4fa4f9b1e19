/** Effect's OTLP serialization, adjusted to OpenTelemetry's conventions for metric units. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { MetricsData } from "effect/observability/OtlpMetrics"
import * as OtlpSerialization from "effect/observability/OtlpSerialization"
import type { Protocol } from "./OtelSettings.ts"

const units = new Map([
  ["seconds", "s"],
  ["milliseconds", "ms"],
  ["bytes", "By"],
  ["ratio", "1"],
  ...["call", "client", "datagram", "function", "instance", "member", "message", "peer", "route"]
    .map((noun) => [`${noun}s`, `{${noun}}`] as const)
])

/** Derives a metric's unit from its name, so that Prometheus does not add a suffix to the name. With the default
 * unit of Effect 4.1, "1", Prometheus would append `_ratio` to gauges. */
const unitOf = (name: string): string => units.get(name.split("_").findLast((word) => units.has(word)) ?? "") ?? ""

const withUnits = (data: MetricsData): MetricsData => {
  for (const { metrics } of data.resourceMetrics.flatMap(({ scopeMetrics }) => scopeMetrics)) {
    for (const metric of metrics) if (metric.unit === "" || metric.unit === "1") metric.unit = unitOf(metric.name)
  }
  return data
}

/** A collector's partial success response. */
export interface Acknowledgement {
  readonly rejected: number
  readonly message: string
}

export const layer = (
  protocol: Protocol,
  onAcknowledged: (acknowledgement: Acknowledgement) => void
): Layer.Layer<OtlpSerialization.OtlpSerialization> =>
  Layer.effect(
    OtlpSerialization.OtlpSerialization,
    Effect.map(OtlpSerialization.OtlpSerialization, (serialization) => ({
      ...serialization,
      metrics: (data: MetricsData) => serialization.metrics(withUnits(data)),
      partialSuccess: (body: Uint8Array) => {
        const acknowledgement = serialization.partialSuccess?.(body) ?? { rejected: 0, message: "" }
        onAcknowledged(acknowledgement)
        return acknowledgement
      }
    }))
  ).pipe(Layer.provide(protocol === "http/json" ? OtlpSerialization.layerJson : OtlpSerialization.layerProtobuf))
