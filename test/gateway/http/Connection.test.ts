import { assert, describe, it } from "@effect/vitest"
import type * as Mux from "../../../src/functions/protocol/Mux.ts"
import { restBytes } from "../../../src/gateway/http/Connection.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import * as Wires from "../Wire.ts"

const hello = Fakes.manifestOf("hello")
const head = (method: string, path: string, ...more: ReadonlyArray<string>) => [
  `${method} /function/hello${path} HTTP/1.1`,
  "Host: a",
  ...more
]

/** Answers at once and reads nothing; on `/held` only when the test says so. */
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

/** Statuses of all answers, also of those that stand where none may. */
const statuses = (text: string): ReadonlyArray<string> =>
  [...text.matchAll(/HTTP\/1\.1 (\d+)/g)].map(([, code = ""]) => code)

describe.each([true, false])("A connection, with fast HTTP: %s", (fastHttp) => {
  const start = startWith(fastHttp)

  it("takes the next request after a body that nobody has read", async () => {
    await using test = await start()
    const { wire } = test
    wire.request(head("POST", "/1", `Content-Length: ${restBytes}`), new Uint8Array(restBytes))
    wire.request(head("GET", "/2"))
    assert.notInclude(await wire.until(/answer to \/2/), "Connection: close")
  })

  it("lets the client read an answer that came before the end of its body, and ends", async () => {
    for (const framing of [`Content-Length: ${5 * restBytes}`, "Transfer-Encoding: chunked"]) {
      await using test = await start()
      const { wire } = test
      wire.request(head("POST", "/", framing))
      if (framing.startsWith("T")) wire.send("500000\r\n")
      const text = await wire.until(/answer to \//)
      assert.include(text, "Connection: close")
      // Some clients look for an answer only when they have sent everything.
      wire.send(new Uint8Array(5 * restBytes))
      assert.strictEqual(await wire.ended, "end", framing)
    }
  })

  it("does the same after an error of the platform", async () => {
    await using test = await start()
    const { wire } = test
    const length = hello.limits.bodyBytes + 1
    wire.request(head("POST", "/", `Content-Length: ${length}`), new Uint8Array(length))
    assert.include(await wire.until(/"body-too-large"/), "HTTP/1.1 413 ")
    assert.strictEqual(await wire.ended, "end")
  })

  it("sends nothing into an answer when something broken follows its request, and ends after it", async () => {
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

  it("answers the requests that stand before a broken one", async () => {
    await using test = await start()
    const { held, wire } = test
    wire.request(head("GET", "/held")).request(head("GET", "/2")).send("junk\r\n\r\n")
    await Nodes.until(() => held.length === 1)
    held.forEach((stream) => Fakes.reply(stream, "first"))
    assert.strictEqual(await wire.ended, "end")
    assert.deepStrictEqual(statuses(wire.text), ["200", "401"])
  })

  it("answers 400 and gives the call up when its body breaks", async () => {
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

  it("answers a client that has closed its sending side, at once, later and in parts", async () => {
    await using test = await start()
    const { held, nodes } = test
    const quick = new Wires.Wire(nodes.first).request(head("GET", "/quick")).half()
    assert.strictEqual(await quick.ended, "end")
    assert.match(quick.text, /answer to \/quick$/)
    const late = new Wires.Wire(nodes.first).request(head("GET", "/held")).half()
    // A sign that a client has to ignore (RFC 9110 15.2) shows whether it is still there.
    await late.until(/HTTP\/1\.1 100 Continue\r\n\r\n/, 2)
    held[0]?.head(Fakes.bytesOf(`{"status":200,"headers":[]}`))
    held[0]?.write(Fakes.bytesOf("part"))
    // In a body it is a zero in front of the next length.
    await late.until(/part\r\n0+$/)
    held[0]?.end()
    assert.strictEqual(await late.ended, "end")
    assert.match(late.text, /\r\n4\r\npart\r\n0+\r\n\r\n$/)
    const old = new Wires.Wire(nodes.first).request(["GET /function/hello/old HTTP/1.0"]).half()
    assert.strictEqual(await old.ended, "end")
    assert.match(old.text, /answer to \/old$/)
  })

  it("gives up the calls of a client that has gone, also those that wait behind others", async () => {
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

  it("gives back the places of administration requests whose connection ended", async () => {
    await using test = await start()
    const { first } = test.nodes
    first.control.silent.add("Admin")
    const ask = ["GET /system/members HTTP/1.1", "Host: localhost"]
    const wires = Array.from({ length: 8 }, () => new Wires.Wire(first).request(ask).request(ask))
    await Nodes.until(() => first.control.count("Admin") === 16)
    first.control.silent.clear()
    const answer = async () => (await Nodes.call(first, "/system/members")).status
    assert.strictEqual(await answer(), 503)
    wires.forEach((wire) => wire.leave())
    while (await answer() !== 200);
  })
})
