import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Metric from "effect/Metric"
import { Flusher } from "effect/observability/OtlpExporter"
import type { MetricsData } from "effect/observability/OtlpMetrics"
import type { TraceData } from "effect/observability/OtlpTracer"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { text } from "node:stream/consumers"
import * as Exporters from "../../../../src/platform/telemetry/otel/Exporters.ts"
import * as OtelSettings from "../../../../src/platform/telemetry/otel/OtelSettings.ts"
import * as TlsServer from "../../../tools/TlsServer.ts"

/** An exporter, and a collector that requires mutual TLS. */
const started = Effect.fnUntraced(function*(exporter: typeof Exporters.traces, env: Record<string, string> = {}) {
  const bodies = yield* Queue.unbounded<string>()
  const logs = yield* Queue.unbounded<unknown>()
  const collector = { responds: true, status: 200, body: "{}" }
  const origin = yield* TlsServer.make((request, response) =>
    void text(request).then((body) => {
      if (collector.responds) response.writeHead(collector.status).end(collector.body)
      Queue.offerUnsafe(bodies, body)
    }), { requestCert: true })
  const { settings } = OtelSettings.read(
    {
      OTEL_EXPORTER_OTLP_ENDPOINT: origin,
      OTEL_EXPORTER_OTLP_CERTIFICATE: TlsServer.certFile,
      OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE: TlsServer.certFile,
      OTEL_EXPORTER_OTLP_CLIENT_KEY: TlsServer.keyFile,
      ...env
    },
    { instance: "n1", release: "1" }
  )
  assert.isDefined(settings)
  // Closing an exporter waits for its requests, until a timeout.
  const scope = yield* Effect.acquireRelease(
    Scope.make(),
    (scope) => Effect.all([Scope.close(scope, Exit.void), TestClock.adjust("1 minute")], { concurrency: 2 })
  )
  const context = yield* Layer.buildWithScope(
    exporter(settings, "http/json", (_, { cause }) => void Queue.offerUnsafe(logs, cause)),
    scope
  )
  const send = (work: Effect.Effect<unknown>) =>
    Effect.forkScoped(Effect.provideContext(Effect.andThen(work, Flusher.use(({ flush }) => flush)), context))
  return { bodies, collector, logs, send }
})

const span = Effect.withSpan(Effect.void, "ok")

describe("Exporters", () => {
  it.effect("leave the status of successful spans unset, despite unusable settings", () =>
    Effect.gen(function*() {
      const { bodies, send } = yield* started(Exporters.traces, {
        OTEL_TRACES_SAMPLER: "parentbased_jaeger_remote",
        OTEL_EXPORTER_OTLP_COMPRESSION: "zstd",
        OTEL_EXPORTER_OTLP_LOGS_COMPRESSION: "zstd",
        OTEL_EXPORTER_OTLP_HEADERS: "a=%",
        OTEL_RESOURCE_ATTRIBUTES: "a=1,b,,service.name=",
        OTEL_SDK_DISABLED: "maybe"
      })
      yield* send(Effect.andThen(span, Effect.exit(Effect.withSpan(Effect.fail("no"), "failed"))))
      const data: TraceData = JSON.parse(yield* Queue.take(bodies))
      assert.deepStrictEqual(data.resourceSpans[0]?.scopeSpans[0]?.spans.map(({ status }) => status.code), [0, 2])
    }))

  it.effect("export every span that the gateway has sampled", () =>
    Effect.gen(function*() {
      const { bodies, send } = yield* started(Exporters.traces, {
        OTEL_TRACES_SAMPLER: "traceidratio",
        OTEL_TRACES_SAMPLER_ARG: "0.5",
        OTEL_BSP_MAX_QUEUE_SIZE: "10"
      })
      yield* send(Effect.replicateEffect(span, 100))
      const data: TraceData = JSON.parse(yield* Queue.take(bodies))
      assert.lengthOf(data.resourceSpans[0]?.scopeSpans[0]?.spans ?? [], 100)
    }))

  it.effect("report the spans that a slow collector makes them drop", () =>
    Effect.gen(function*() {
      const { collector, logs, send } = yield* started(Exporters.traces)
      collector.responds = false
      yield* send(Effect.replicateEffect(span, 7000))
      assert.strictEqual(yield* Queue.take(logs), "too many spans are waiting for the collector")
    }))

  it.effect("keep the collector's URL out of the log when they give up", () => {
    const lines: Array<string> = []
    const logger = Logger.map(Logger.formatJson, (line) => void lines.push(line))
    return Effect.gen(function*() {
      const { collector, logs, send } = yield* started(Exporters.traces)
      collector.status = 400
      yield* Fiber.join(yield* send(span))
      assert.strictEqual(yield* Queue.take(logs), "status 400")
      assert.deepStrictEqual(lines, [])
    }).pipe(Effect.provide(Logger.layer([logger])))
  })

  it.effect("report the spans that a collector rejects in a successful response", () =>
    Effect.gen(function*() {
      const { collector, logs, send } = yield* started(Exporters.traces)
      collector.body = JSON.stringify({ partialSuccess: {} })
      yield* Fiber.join(yield* send(span))
      collector.body = JSON.stringify({ partialSuccess: { rejectedSpans: "1", errorMessage: "over the quota" } })
      yield* Fiber.join(yield* send(span))
      assert.deepStrictEqual(yield* Queue.takeAll(logs), ["the collector rejected 1 span: over the quota"])
    }))

  it.effect("give metrics the unit that their name states", () =>
    Effect.gen(function*() {
      const { bodies, send } = yield* started(Exporters.metrics, {
        OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE: "LowMemory"
      })
      const units = {
        shoal_members: "{member}",
        shoal_cluster_epoch: "",
        shoal_datagram_bytes_total: "By",
        shoal_probe_rtt_milliseconds: "ms",
        shoal_gateway_call_duration_seconds: "s"
      }
      yield* send(Effect.forEach(Object.keys(units), (name) => Metric.update(Metric.gauge(name), 1)))
      const data: MetricsData = JSON.parse(yield* Queue.take(bodies))
      const metrics = data.resourceMetrics[0]?.scopeMetrics[0]?.metrics ?? []
      assert.deepStrictEqual(Object.fromEntries(metrics.map(({ name, unit }) => [name, unit])), units)
    }).pipe(Effect.provideService(Metric.MetricRegistry, new Map())))

  it.effect("wait for the configured timeout", () =>
    Effect.gen(function*() {
      const { bodies, collector, logs, send } = yield* started(Exporters.traces, {
        OTEL_EXPORTER_OTLP_TRACES_TIMEOUT: "30000"
      })
      collector.responds = false
      yield* send(span)
      yield* Queue.take(bodies)
      yield* TestClock.adjust("29 seconds")
      assert.strictEqual(yield* Queue.size(logs), 0)
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* Queue.take(logs), "timed out")
    }))

  it.effect("name an unreadable CA file and the resulting TLS error", () =>
    Effect.gen(function*() {
      const { logs, send } = yield* started(Exporters.traces, {
        OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE: `${TlsServer.certFile}.missing`
      })
      yield* send(span)
      assert.match(String(yield* Queue.take(logs)), /^OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE must .*ENOENT/)
      assert.strictEqual(yield* Queue.take(logs), "DEPTH_ZERO_SELF_SIGNED_CERT")
    }))
})
