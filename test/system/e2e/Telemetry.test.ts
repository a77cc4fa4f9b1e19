/** Checks the traces and metrics that real nodes send to an OpenTelemetry collector. */
import { afterEach, assert, describe, it } from "@effect/vitest"
import * as Http from "node:http"
import * as Metrics from "../../../src/build/docs/Metrics.ts"
import { ended, LocalCluster, type Node, waitUntil } from "./LocalCluster.ts"

interface Attribute {
  readonly key: string
  readonly value: { readonly stringValue?: string; readonly intValue?: number | string; readonly doubleValue?: number }
}

interface Span {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly name: string
  readonly attributes: ReadonlyArray<Attribute>
  readonly status: { readonly code: number }
  /** Taken from the resource attributes. */
  readonly node: string | undefined
}

const valueOf = (attributes: ReadonlyArray<Attribute>, key: string) => {
  const value = attributes.find((attribute) => attribute.key === key)?.value
  return value?.stringValue ?? value?.intValue ?? value?.doubleValue
}

/** Starts a collector that accepts OTLP JSON. */
const collector = async () => {
  const spans: Array<Span> = []
  const metrics = new Map<string, Set<unknown>>()
  const server = Http.createServer((request, response) => {
    let body = ""
    request.setEncoding("utf8").on("data", (text: string) => (body += text)).on("end", () => {
      const { resourceMetrics = [], resourceSpans = [] } = JSON.parse(body)
      for (const { resource, scopeSpans } of resourceSpans) {
        const node = valueOf(resource.attributes, "service.instance.id")
        for (const { spans: more } of scopeSpans) spans.push(...more.map((span: Span) => ({ ...span, node })))
      }
      for (const { resource, scopeMetrics } of resourceMetrics) {
        const node = valueOf(resource.attributes, "service.instance.id")
        for (const { metrics: more } of scopeMetrics) {
          for (const { name } of more) metrics.set(name, (metrics.get(name) ?? new Set()).add(node))
        }
      }
      response.writeHead(200, { "content-type": "application/json" }).end("{}")
    })
  })
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
  const bound = server.address()
  return {
    url: `http://127.0.0.1:${typeof bound === "object" ? bound?.port : 0}`,
    spans,
    metrics,
    close: () => {
      server.closeAllConnections()
      server.close()
    }
  }
}

const outer = `export default async (request) => {
  const answer = await fetch(process.env.SHOAL_SERVER + "/function/inner", { method: "POST", body: "x" })
  return new Response(request.headers.get("traceparent") + " " + await answer.text())
}`
const inner = `export default (request) => new Response(request.headers.get("traceparent"))`

const deploy = async (node: Node, service: string, code: string): Promise<void> => {
  const body = JSON.stringify({ service, bundle: Buffer.from(code).toString("base64") })
  const headers = { "content-type": "application/json" }
  assert.strictEqual((await node.call("/system/functions", { method: "POST", body, headers })).status, 200)
}

const traceId = "0af7651916cd43dd8448eb211c80319c"
const caller = "b7ad6b7169203331"

describe("telemetry", () => {
  const open: Array<() => unknown> = []

  afterEach(async () => {
    for (const close of open.splice(0).reverse()) await close()
  })

  it("exports one trace across two nodes and functions, and metrics from every node", async () => {
    const collected = await collector()
    open.push(collected.close)
    const cluster = await LocalCluster.start(2, {
      env: {
        OTEL_EXPORTER_OTLP_ENDPOINT: collected.url,
        OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
        OTEL_BSP_SCHEDULE_DELAY: "100",
        OTEL_METRIC_EXPORT_INTERVAL: "300"
      }
    })
    open.push(() => cluster.stop())
    const [first] = cluster.alive
    if (first === undefined) throw new Error("a cluster of two")
    await deploy(first, "inner", inner)
    await deploy(first, "outer", outer)
    const warm = (await first.call("/function/outer")).headers["x-shoal-node"]
    const entry = cluster.alive.find(({ name }) => name !== warm)
    if (entry === undefined) throw new Error("another node")
    const answer = await entry.call("/function/outer?secret=1", {
      headers: { traceparent: `00-${traceId}-${caller}-01` }
    })
    const [toOuter = "", toInner = ""] = answer.body.split(" ")
    const trace = () => collected.spans.filter((span) => span.traceId === traceId)
    /** Returns the spans enclosing the one named in a trace header. */
    const around = (header: string) => {
      const by = new Map(trace().map((span) => [span.spanId, span]))
      const names: Array<string> = []
      for (let span = by.get(header.split("-")[2] ?? ""); span !== undefined; span = by.get(span.parentSpanId ?? "")) {
        // The inner function may run on either node.
        if (span.name !== "run inner") names.push(span.name)
      }
      return names
    }
    await waitUntil("the whole trace has come", () => around(toInner).at(-1) === "GET /function/outer")
    assert.deepStrictEqual(around(toOuter), ["outer", "run outer", "GET /function/outer"])
    assert.deepStrictEqual(around(toInner), ["inner", "POST /function/inner", ...around(toOuter)])
    const root = trace().find(({ name }) => name === "GET /function/outer")
    assert.deepInclude(root, { parentSpanId: caller, node: entry.name })
    assert.strictEqual(trace().find(({ name }) => name === "run outer")?.node, warm)
    assert.strictEqual(Number(valueOf(root?.attributes ?? [], "http.response.status_code")), 200)
    assert.notInclude(JSON.stringify(trace()), "secret")
    for (const name of ["shoal_gateway_calls_total", "shoal_gateway_call_duration_seconds"]) {
      await waitUntil(`${name} of both nodes`, () => collected.metrics.get(name)?.size === 2)
    }
    assert.strictEqual((await first.call("/async-function/inner", { method: "POST" })).status, 202)
    await waitUntil("the job gauges, without a scrape", () => collected.metrics.has("shoal_jobs"))
    for (const node of cluster.alive) {
      const helps = [...(await node.call("/metrics")).body.matchAll(/^# HELP (\w+) (.*)$/gm)]
      assert.isAbove(helps.length, 40)
      for (const [, name = "", help] of helps) assert.strictEqual(Metrics.known.get(name), help, name)
    }
    const ofMembership = [...collected.metrics.keys()].filter((name) => !name.startsWith("shoal_gateway"))
    assert.isAbove(ofMembership.length, 3)
  })

  it("keeps serving calls and logs the error when the collector is down", async () => {
    const collected = await collector()
    collected.close()
    const env = { OTEL_EXPORTER_OTLP_ENDPOINT: collected.url, OTEL_BSP_SCHEDULE_DELAY: "100" }
    const cluster = await LocalCluster.start(1, { env })
    open.push(() => cluster.stop())
    const [node] = cluster.alive
    if (node === undefined) throw new Error("a cluster of one")
    await deploy(node, "inner", inner)
    assert.strictEqual((await node.call("/function/inner")).status, 200)
    await waitUntil("the log has it", () => node.stderr.includes("could not export telemetry to the collector"))
    assert.include(node.stderr, `${collected.url}/v1/traces`)
    node.kill("SIGTERM")
    await ended(node)
    assert.strictEqual(node.exit, 0)
  })
})
