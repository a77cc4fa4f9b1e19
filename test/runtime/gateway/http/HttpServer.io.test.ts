import { assert, describe, it } from "@effect/vitest"
import * as HttpServer from "../../../../src/runtime/gateway/http/HttpServer.ts"
import { GatewayMetrics } from "../../../../src/runtime/gateway/metrics/GatewayMetrics.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import * as Wires from "../Wire.ts"

const hello = Fakes.manifestOf("hello")
/** The function echoes its request head. */
const start = (clients = {}) =>
  Nodes.start({
    clients,
    functions: [hello],
    handler: (head, stream) => {
      stream.onData = (chunk) => stream.consumed(chunk.length)
      stream.onEnd = () => Fakes.reply(stream, JSON.stringify(head))
    }
  })

/** Sends a request, half-closes the connection, and returns the response without the probes that precede a slow one. */
const exchange = async (node: Nodes.Node, lines: ReadonlyArray<string>, body = ""): Promise<string> => {
  const wire = new Wires.Wire(node).request(lines, body).half()
  await wire.ended
  return wire.text.replace(/^(HTTP\/1\.1 100 Continue\r\n\r\n)+/, "")
}

describe("HttpServer", () => {
  it("reports malformed requests as JSON with a status, cause and call ID", async () => {
    await using nodes = await start()
    const get = "GET /function/hello HTTP/1.1"
    const post = "POST /function/hello HTTP/1.1"
    const table: ReadonlyArray<readonly [ReadonlyArray<string>, number, string, string]> = [
      [[get, "Host: a", `Cookie: ${"a".repeat(17_000)}`], 431, "headers-too-large", "16384 bytes"],
      [[get, "Host: a", `X-${"a".repeat(17_000)}: 1`], 431, "headers-too-large", "16384 bytes"],
      [[get, "Host: a", ...Array.from({ length: 600 }, (_, at) => `x${at}: b`)], 431, "headers-too-large", "headers"],
      [[get], 400, "bad-request", "Host"],
      [[get, "Host: a", "Host: a"], 400, "bad-request", "Host"],
      [[get, "Host: a/b"], 400, "bad-request", "Host"],
      [["GET /function/hello/\u00fc HTTP/1.1", "Host: a"], 400, "bad-request", "percent-encoded"],
      [["PRI * HTTP/2.0", "", "SM"], 400, "bad-request", "HTTP/2"],
      [[post, "Host: a", "Content-Length: 1", "Content-Length: 1"], 400, "bad-request", "Content-Length"],
      [[post, "Host: a", "Content-Length: 1, 1"], 400, "bad-request", "Content-Length"],
      [[post, "Host: a", "Content-Length: -1"], 400, "bad-request", "Content-Length"],
      [[post, "Host: a", "Content-Length: 1", "Transfer-Encoding: chunked"], 400, "bad-request", "Transfer-Encoding"],
      [[post, "Host: a", "Transfer-Encoding: chunked, chunked"], 400, "bad-request", "Transfer-Encoding"],
      [[post, "Host: a", "Transfer-Encoding: gzip, chunked"], 501, "not-implemented", "chunked"],
      [[post, "Host: a", "Expect: tea"], 417, "expectation-failed", "100-continue"]
    ]
    for (const [lines, status, reason, message] of table) {
      const text = await exchange(nodes.first, lines)
      const name = lines.join(" ").slice(0, 100)
      assert.match(text, new RegExp(`^HTTP/1.1 ${status} [\\s\\S]*content-type: application/json\r\n`, "i"), name)
      const error = Wires.errorOf(text)
      assert.deepInclude(error, { component: "gateway", reason, retryable: false }, name)
      assert.include(error["message"], message, name)
      assert.include(text, `X-Call-Id: ${error["callId"]}\r\n`, name)
    }
  })

  it("lists the allowed methods when it rejects one", async () => {
    await using nodes = await start()
    for (const line of ["TRACE /function/hello HTTP/1.1", "CONNECT a:1 HTTP/1.1"]) {
      const text = await exchange(nodes.first, [line, "Host: a"])
      assert.match(text, /^HTTP\/1.1 405 [\s\S]*\r\nAllow: GET, HEAD, POST, /, line)
    }
    assert.match(
      await exchange(nodes.first, ["OPTIONS * HTTP/1.1", "Host: a"]),
      /^HTTP\/1.1 200 [\s\S]*\r\nAllow: GET, /
    )
  })

  it("lets an absolute-form target override the Host header", async () => {
    await using nodes = await start()
    const ask = async (target: string) => {
      const text = await exchange(nodes.first, [`GET ${target} HTTP/1.1`, "Host: other"])
      return JSON.parse(text.slice(text.indexOf("\r\n\r\n")))
    }
    const head = await ask("http://Shop.example:81/function/hello/a?b")
    assert.deepInclude(head, { url: "/a?b", origin: "http://shop.example:81", base: "/function/hello" })
    assert.deepInclude(head.headers, ["host", "Shop.example:81"])
    assert.deepStrictEqual(await ask("http://a/healthz"), { status: "ok" })
    assert.strictEqual((await ask("http://localhost/system/members")).path, "/system/members")
    // A harmless Host header must not mask DNS rebinding.
    const rebound = await exchange(nodes.first, ["GET http://evil.example/system/members HTTP/1.1", "Host: localhost"])
    assert.match(rebound, /^HTTP\/1.1 403 /)
  })

  it("sends 100 Continue only when the body is needed", async () => {
    await using nodes = await start()
    const expecting = (length: number) => [
      "POST /function/hello HTTP/1.1",
      "Host: a",
      "Expect: 100-continue",
      `Content-Length: ${length}`
    ]
    const wanted = new Wires.Wire(nodes.first).request(expecting(2))
    await wanted.until(/^HTTP\/1.1 100 Continue\r\n\r\n$/)
    assert.include(await wanted.send("ab").until(/"callId"/), "HTTP/1.1 200 ")
    wanted.leave()
    const refused = new Wires.Wire(nodes.first).request(expecting(hello.limits.bodyBytes + 1))
    assert.strictEqual(await refused.ended, "end")
    assert.match(refused.text, /^HTTP\/1.1 413 /)
  })

  it("enforces the body limit to the byte with any framing", async () => {
    await using nodes = await start()
    const { bodyBytes } = hello.limits
    for (const headers of [{}, { "Transfer-Encoding": "chunked" }]) {
      const send = async (length: number) =>
        (await Nodes.call(nodes.first, "/function/hello", { method: "POST", headers, body: new Uint8Array(length) }))
          .status
      assert.strictEqual(await send(bodyBytes), 200)
      assert.strictEqual(await send(bodyBytes + 1), 413)
    }
  })

  it("responds to pipelined requests in order", async () => {
    await using nodes = await Nodes.start({
      functions: [hello],
      handler: ({ url }, stream) => void setTimeout(() => Fakes.reply(stream, `<${url}>`), url === "/1" ? 20 : 0)
    })
    const wire = new Wires.Wire(nodes.first)
    for (const at of [1, 2, 3]) wire.request([`GET /function/hello/${at} HTTP/1.1`, "Host: a"])
    wire.half()
    await wire.ended
    assert.deepStrictEqual(wire.text.match(/<.*?>/g), ["</1>", "</2>", "</3>"])
  })

  it("sets a timeout for the request head but not for the body", () => {
    const server = HttpServer.createServer({
      bootId: 1,
      metrics: new GatewayMetrics(),
      state: { draining: false },
      keepAliveMs: undefined,
      accept: () => {}
    })
    assert.deepStrictEqual([server.headersTimeout, server.requestTimeout], [60_000, 0])
  })

  it("honors the configured idle timeout and advertises a shorter one", async () => {
    const get = ["GET /healthz HTTP/1.1", "Host: a"]
    await using nodes = await start()
    await using lasting = new Wires.Wire(nodes.first).request(get)
    assert.include(await lasting.until(/"ok"/), "Keep-Alive: timeout=5\r\n")
    await using brief = await start({ keepAliveMs: 10 })
    assert.strictEqual(await new Wires.Wire(brief.first).request(get).ended, "end")
  })
})
