import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Tracer from "effect/Tracer"
import type { Sampling } from "../../../../src/platform/telemetry/otel/OtelSettings.ts"
import { CallTracing } from "../../../../src/runtime/gateway/metrics/CallTracing.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

/** Starts a gateway whose function echoes its request headers. */
const traced = async (sampling: Sampling, chance = 0.5) => {
  const spans: Array<Tracer.NativeSpan> = []
  const tracer = Tracer.make({
    span: (options) => {
      const span = new Tracer.NativeSpan(options)
      spans.push(span)
      return span
    }
  })
  const nodes = await Nodes.start({
    handler: (head, stream) =>
      head.url === "/fails"
        ? stream.error("handler-error", "no")
        : Fakes.reply(stream, JSON.stringify(Object.fromEntries(head.headers))),
    functions: [Fakes.manifestOf("hello")],
    telemetry: { tracing: new CallTracing(tracer, sampling, () => chance), measure: () => {}, close: async () => {} }
  })
  const received = async (headers: Record<string, string> = {}): Promise<Record<string, string>> =>
    JSON.parse((await Nodes.call(nodes.first, "/function/hello", { headers })).text)
  return { spans, nodes, received }
}

const traceId = "0af7651916cd43dd8448eb211c80319c"
const always: Sampling = { ratio: 1, followsCaller: true }

describe("CallTracing", () => {
  it("starts a new trace and drops tracestate when traceparent is invalid", async () => {
    const { nodes, received, spans } = await traced(always)
    await using _ = nodes
    const { traceparent = "", tracestate } = await received({ traceparent: "00-1-2-01", tracestate: "vendor=1" })
    const [whole, inner] = spans
    assert.strictEqual(traceparent, `00-${whole?.traceId}-${inner?.spanId}-01`)
    assert.isUndefined(tracestate)
    assert.isTrue(Option.isNone(whole?.parent ?? Option.some(undefined)))
    assert.strictEqual(
      (await received({ traceparent: `00-${traceId}-b7ad6b7169203331-01`, tracestate: "vendor=1" }))["tracestate"],
      "vendor=1"
    )
    assert.strictEqual(spans[2]?.traceId, traceId)
  })

  it("samples by ratio or by the caller's decision", async () => {
    const flags = async (sampling: Sampling, flag?: string) => {
      const { nodes, received } = await traced(sampling)
      await using _ = nodes
      const headers = flag === undefined ? {} : { traceparent: `00-${traceId}-b7ad6b7169203331-${flag}` }
      return (await received(headers))["traceparent"]?.slice(-2)
    }
    assert.strictEqual(await flags({ ratio: 0.4, followsCaller: true }), "00")
    assert.strictEqual(await flags({ ratio: 0.6, followsCaller: true }), "01")
    assert.strictEqual(await flags({ ratio: 0, followsCaller: true }, "01"), "01")
    assert.strictEqual(await flags({ ratio: 1, followsCaller: true }, "00"), "00")
    assert.strictEqual(await flags({ ratio: 0, followsCaller: false }, "01"), "00")
  })

  it("marks failures and ends every span", async () => {
    const { nodes, spans } = await traced(always)
    await using _ = nodes
    assert.strictEqual((await Nodes.call(nodes.first, "/function/hello/fails")).status, 500)
    assert.deepStrictEqual(spans.map(({ status }) => status._tag), ["Ended", "Ended"])
    assert.strictEqual(spans[0]?.attributes.get("error.type"), "handler-error")
    assert.strictEqual(spans[0]?.attributes.get("http.response.status_code"), 500)
  })

  it("describes the request as the client sent it", async () => {
    const { nodes, spans } = await traced(always)
    await using _ = nodes
    const path = `/function/hello@${Fakes.manifestOf("hello").version}`
    await Nodes.call(nodes.first, `${path}?secret=1`, { method: "PURGE" })
    assert.strictEqual(spans[0]?.name, "HTTP /function/hello")
    assert.deepInclude(Object.fromEntries(spans[0]?.attributes ?? []), {
      "http.request.method": "_OTHER",
      "http.request.method_original": "PURGE",
      "url.scheme": "http",
      "url.path": path
    })
  })

  it("records a request for an unknown function", async () => {
    const { nodes, spans } = await traced(always)
    await using _ = nodes
    await Nodes.call(nodes.first, "/function/missing", {
      headers: { traceparent: `00-${traceId}-b7ad6b7169203331-01` }
    })
    assert.deepStrictEqual(spans.map((span) => [span.name, span.traceId, span.status._tag]), [[
      "GET",
      traceId,
      "Ended"
    ]])
    assert.strictEqual(spans[0]?.attributes.get("http.response.status_code"), 404)
    assert.isFalse(spans[0]?.attributes.has("error.type"))
  })

  it("continues a trace from a later version of the header", async () => {
    const { nodes, received } = await traced(always)
    await using _ = nodes
    const cases = [
      ["01", "", true],
      ["cc", "-more", true],
      ["cc", "x", false],
      ["ff", "", false],
      ["00", "-more", false]
    ] as const
    for (const [version, rest, continues] of cases) {
      const { traceparent = "" } = await received({ traceparent: `${version}-${traceId}-b7ad6b7169203331-01${rest}` })
      assert.strictEqual(traceparent.startsWith(`00-${traceId}`), continues, version + rest)
    }
  })
})
