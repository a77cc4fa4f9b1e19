import { assert, describe, it } from "@effect/vitest"
import * as OtelSettings from "../../../../src/platform/telemetry/otel/OtelSettings.ts"

const read = (env: Record<string, string>) => OtelSettings.read(env, { instance: "n1", release: "1" })
const settings = (env: Record<string, string>) => read(env).settings

describe("OtelSettings.read", () => {
  it("exports nothing by default", () => {
    const endpoint = { OTEL_EXPORTER_OTLP_ENDPOINT: "http://collector:4318" }
    assert.isUndefined(settings({}))
    assert.isUndefined(settings({ OTEL_SERVICE_NAME: "shop", OTEL_EXPORTER_OTLP_ENDPOINT: " " }))
    assert.isUndefined(settings({ ...endpoint, OTEL_SDK_DISABLED: "TRUE" }))
    assert.isUndefined(settings({ ...endpoint, OTEL_TRACES_EXPORTER: "none", OTEL_METRICS_EXPORTER: "console" }))
  })

  it("needs only an endpoint or an exporter, which defaults to localhost", () => {
    const both = settings({ OTEL_EXPORTER_OTLP_ENDPOINT: "http://collector:4318" })
    assert.deepInclude(both, { traces: "http/protobuf", metrics: "http/protobuf" })
    assert.deepInclude(both?.variables, { OTEL_SERVICE_NAME: "shoal", OTEL_TRACES_EXPORTER: "otlp" })
    const traces = settings({ OTEL_TRACES_EXPORTER: "OTLP", OTEL_EXPORTER_OTLP_PROTOCOL: "http/json" })
    assert.deepInclude(traces, { traces: "http/json", metrics: undefined })
    assert.deepInclude(traces?.variables, {
      OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: "http://localhost:4318/v1/traces"
    })
  })

  it("reads the sampler", () => {
    const sampling = (sampler: string, arg = "0.25") =>
      settings({ OTEL_TRACES_EXPORTER: "otlp", OTEL_TRACES_SAMPLER: sampler, OTEL_TRACES_SAMPLER_ARG: arg })?.sampling
    assert.deepStrictEqual(sampling("parentbased_traceidratio"), { ratio: 0.25, followsCaller: true })
    assert.deepStrictEqual(sampling("traceidratio", "1e-3"), { ratio: 0.001, followsCaller: false })
    assert.deepStrictEqual(sampling("always_off"), { ratio: 0, followsCaller: false })
    assert.deepStrictEqual(sampling(""), { ratio: 1, followsCaller: true })
  })

  it("warns about an unusable value and treats it as unset", () => {
    const wrong: ReadonlyArray<readonly [string, string]> = [
      ["OTEL_EXPORTER_OTLP_HEADERS", "key=100%"],
      ["OTEL_METRIC_EXPORT_INTERVAL", "-5"],
      ["OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"],
      ["OTEL_BSP_SCHEDULE_DELAY", "5s"],
      ["OTEL_EXPORTER_OTLP_COMPRESSION", "zstd"],
      ["OTEL_TRACES_SAMPLER", "sometimes"]
    ]
    for (const [name, value] of wrong) {
      const found = read({ OTEL_TRACES_EXPORTER: "otlp", [name]: value })
      assert.deepStrictEqual(found.warnings.map((warning) => warning.split(" ")[0]), [name])
      assert.notInclude(found.warnings.join(), value)
      assert.deepStrictEqual(found.settings, settings({ OTEL_TRACES_EXPORTER: "otlp" }))
    }
  })

  it("disables only the signal whose endpoint is invalid", () => {
    const found = read({
      OTEL_EXPORTER_OTLP_ENDPOINT: "http://collector",
      OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: "other:4318"
    })
    assert.deepInclude(found.settings, { traces: undefined, metrics: "http/protobuf" })
    assert.match(found.warnings.join(), /^OTEL_EXPORTER_OTLP_TRACES_ENDPOINT must be a URL/)
  })
})
