import { assert, describe, it } from "@effect/vitest"
import { restBytes } from "../../../../src/runtime/gateway/http/Connection.ts"
import type * as Mux from "../../../../src/runtime/mux/Mux.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import * as Wires from "../Wire.ts"

const hello = Fakes.manifestOf("hello")
const head = (method: string, path: string, ...more: ReadonlyArray<string>) => [
  `${method} /function/hello${path} HTTP/1.1`,
  "Host: a",
  ...more
]

/** The function responds without reading the body. On `/held`, the test decides when. */
const startWith = (fastHttp: boolean) => async () => {
  const held: Array<Mux.MuxStream> = []
  const cancelled: Array<string> = []
  const nodes = await Nodes.start({
    clients: { fastHttp },
    functions: [hello],
    handler: ({ url }, stream) => {
      stream.onCancel = () => cancelled.push(url)
      if (url.startsWith("/held")) held.push(stream)
      else Fakes.reply(stream, `answer to ${url}`, { status: 401 })
    }
  })
  const wire = new Wires.Wire(nodes.first)
  return {
    nodes,
    wire,
    held,
    cancelled,
    [Symbol.asyncDispose]: async () => {
      wire.leave()
      await nodes[Symbol.asyncDispose]()
    }
  }
}

/** Extracts every status line, including misplaced ones. */
const statuses = (text: string): ReadonlyArray<string> =>
  [...text.matchAll(/HTTP\/1\.1 (\d+)/g)].map(([, code = ""]) => code)

describe.each([true, false])("A connection, with fast HTTP: %s", (fastHttp) => {
  const start = startWith(fastHttp)

  it("serves the next request after an unread body", async () => {
    await using test = await start()
    const { wire } = test
    wire.request(head("POST", "/1", `Content-Length: ${restBytes}`), new Uint8Array(restBytes))
    wire.request(head("GET", "/2"))
    assert.notInclude(await wire.until(/answer to \/2/), "Connection: close")
  })

  it("delivers an early response before closing", async () => {
    for (const framing of [`Content-Length: ${5 * restBytes}`, "Transfer-Encoding: chunked"]) {
      await using test = await start()
      const { wire } = test
      wire.request(head("POST", "/", framing))
      if (framing.startsWith("T")) wire.send("500000\r\n")
      const text = await wire.until(/answer to \//)
      assert.include(text, "Connection: close")
      // Some clients read the response only after sending the whole body.
      wire.send(new Uint8Array(5 * restBytes))
      assert.strictEqual(await wire.ended, "end", framing)
    }
  })

  it("delivers an early platform error before closing", async () => {
    await using test = await start()
    const { wire } = test
    const length = hello.limits.bodyBytes + 1
    wire.request(head("POST", "/", `Content-Length: ${length}`), new Uint8Array(length))
    assert.include(await wire.until(/"body-too-large"/), "HTTP/1.1 413 ")
    assert.strictEqual(await wire.ended, "end")
  })

  it("finishes a response intact and closes when malformed input follows", async () => {
    await using test = await start()
    const { held, wire } = test
    wire.request(head("GET", "/held"))
    await Nodes.until(() => held.length === 1)
    held[0]?.head(Fakes.bytesOf(`{"status":200,"headers":[]}`))
    held[0]?.write(Fakes.bytesOf("one,"))
    await wire.until(/one,/)
    wire.send("\u0000 junk\r\n\r\n")
    while (!(await Nodes.call(test.nodes.first, "/metrics")).text.includes(`rejected_total{reason="http"} 1`));
    held[0]?.write(Fakes.bytesOf("two"))
    held[0]?.end()
    assert.strictEqual(await wire.ended, "end")
    assert.deepStrictEqual(statuses(wire.text), ["200"])
    assert.match(wire.text, /one,\r\n[\s\S]*two\r\n0\r\n\r\n$/)
  })

  it("serves the requests that precede a malformed one", async () => {
    await using test = await start()
    const { held, wire } = test
    wire.request(head("GET", "/held")).request(head("GET", "/2")).send("junk\r\n\r\n")
    await Nodes.until(() => held.length === 1)
    held.forEach((stream) => Fakes.reply(stream, "first"))
    assert.strictEqual(await wire.ended, "end")
    assert.deepStrictEqual(statuses(wire.text), ["200", "401"])
  })

  it("returns 400 and cancels the call on a malformed body", async () => {
    for (const body of ["zz\r\n", "1\r\nxx\r\n", "5\r\nab"]) {
      await using test = await start()
      const { cancelled, held, wire } = test
      wire.request(head("POST", "/held", "Transfer-Encoding: chunked"))
      await Nodes.until(() => held.length === 1)
      wire.send(body)
      if (body.startsWith("5")) wire.half()
      assert.strictEqual(await wire.ended, "end")
      assert.deepStrictEqual(statuses(wire.text), ["400"], body)
      assert.deepInclude(Wires.errorOf(wire.text), { reason: "bad-request", retryable: false })
      await Nodes.until(() => cancelled.length === 1)
    }
  })

  it("sends immediate, delayed and streamed responses to a half-closed client", async () => {
    await using test = await start()
    const { held, nodes } = test
    const quick = new Wires.Wire(nodes.first).request(head("GET", "/quick")).half()
    assert.strictEqual(await quick.ended, "end")
    assert.match(quick.text, /answer to \/quick$/)
    const late = new Wires.Wire(nodes.first).request(head("GET", "/held")).half()
    // The probe is an interim response, which clients may ignore (RFC 9110 15.2).
    await late.until(/HTTP\/1\.1 100 Continue\r\n\r\n/, 2)
    held[0]?.head(Fakes.bytesOf(`{"status":200,"headers":[]}`))
    held[0]?.write(Fakes.bytesOf("part"))
    // Within a body, the probe is a leading zero on the next chunk size.
    await late.until(/part\r\n0+$/)
    held[0]?.end()
    assert.strictEqual(await late.ended, "end")
    assert.match(late.text, /\r\n4\r\npart\r\n0+\r\n\r\n$/)
    const old = new Wires.Wire(nodes.first).request(["GET /function/hello/old HTTP/1.0"]).half()
    assert.strictEqual(await old.ended, "end")
    assert.match(old.text, /answer to \/old$/)
  })

  it("cancels a disconnected client's calls, including pipelined ones", async () => {
    await using test = await start()
    const { cancelled, held, wire } = test
    wire.request(head("GET", "/held/1")).request(head("GET", "/held/2"))
    await Nodes.until(() => held.length === 2)
    wire.leave()
    await Nodes.until(() => cancelled.length === 2)
    const streaming = new Wires.Wire(test.nodes.first).request(head("GET", "/held/3"))
    await Nodes.until(() => held.length === 3)
    held[2]?.head(Fakes.bytesOf(`{"status":200,"headers":[]}`))
    await streaming.until(/\r\n\r\n/)
    streaming.leave()
    await Nodes.until(() => cancelled.length === 3)
  })

  it("releases admin request capacity when connections close", async () => {
    await using test = await start()
    const { first } = test.nodes
    first.control.silent.add("admin")
    const ask = ["GET /system/members HTTP/1.1", "Host: localhost"]
    const wires = Array.from({ length: 8 }, () => new Wires.Wire(first).request(ask).request(ask))
    await Nodes.until(() => first.control.count("admin") === 16)
    first.control.silent.clear()
    const answer = async () => (await Nodes.call(first, "/system/members")).status
    assert.strictEqual(await answer(), 503)
    wires.forEach((wire) => wire.leave())
    while (await answer() !== 200);
  })
})
