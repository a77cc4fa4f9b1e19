/** `Request`, `Response`, `Headers` and streams. */
import { bytes, streamOf } from "./serve.js"

const url = "https://example.com/"
const withStatus = (body, status) => () => new Response(body(), { status, headers: { "x-test": "1" } })

export default {
  "Request: method and body": async ({ request }) => [request.method, await request.text(), request.bodyUsed],
  "Request: second read": async ({ request }) => [await request.text(), await request.text()],
  "Request: clone": async ({ request }) => [await request.clone().text(), await request.text()],
  "Request: invalid JSON": ({ request }) => request.json(),
  "Request: form": async () => [...await new Request(url, { method: "POST", body: new URLSearchParams("a=1") }).formData()],
  "Request: blob": async ({ request }) => (await request.blob()).size,
  "Request: instanceof": ({ request }) => [request instanceof Request, new Request(request) instanceof Request],
  "Request: lowercase patch": () => new Request(url, { method: "patch" }).method,
  "Request: stream": () => new Request(url, { method: "POST", body: streamOf(bytes("a")) }).text(),
  "Request: stream of buffers": () => new Request(url, { method: "POST", body: streamOf(bytes("a").buffer) }).text(),
  "Request: changed method": ({ request }) => new Request(request, { method: "PUT" }).text(),
  "Request: changed headers": ({ request }) => new Request(request, { headers: { a: "1" } }).headers.get("a"),
  "Request: GET from a POST": ({ request }) => new Request(request, { method: "GET", body: null }).method,
  "Request: cache key from a POST": ({ request }) =>
    new Request(url, { headers: request.headers, method: "GET" }).headers.get("content-length"),
  "Request: copy after a read": async ({ request }) => new Request(request, { method: "POST", body: await request.text() }).text(),
  "Request: spread options": ({ request }) => new Request(url, { ...request }).method,
  "Request: inherited options": () => new Request(url, Object.create({ method: "patch", body: "a" })).text(),
  "Request: subclass": () => new (class extends Request { own = 1 })(url).own,
  "Request: no URL": () => new Request(),

  "Response: text": () => new Response("é"),
  "Response: no body": () => new Response(),
  "Response: number": () => new Response(5),
  "Response: bytes": () => new Response(bytes("abc").subarray(1)),
  "Response: blob": () => new Response(new Blob(["a"], { type: "text/x" })),
  "Response: JSON": () => Response.json({ a: "é" }, { status: 201 }),
  "Response: JSON with a type": () => Response.json(1, { headers: { "content-type": "text/x" } }),
  "Response: JSON with 204": () => Response.json({}, { status: 204 }),
  "Response: JSON of undefined": () => Response.json(undefined),
  "Response: empty 204": withStatus(() => "", 204),
  "Response: empty 205": withStatus(() => "", 205),
  "Response: empty 304": withStatus(() => "", 304),
  "Response: 204 with no bytes": withStatus(() => new Uint8Array(), 204),
  "Response: 204 with an empty buffer": withStatus(() => new ArrayBuffer(0), 204),
  "Response: 204 with an empty blob": withStatus(() => new Blob([]), 204),
  "Response: 204 with text": withStatus(() => "a", 204),
  "Response: 204 with a stream": withStatus(() => streamOf(), 204),
  "Response: status as text": withStatus(() => "a", "404"),
  "Response: empty 204 as text": withStatus(() => "", "204"),
  "Response: status 600": withStatus(() => "a", 600),
  "Response: status text": () => new Response("a", { status: 400, statusText: "Mine" }).statusText,
  "Response: Unicode status text": () => new Response("a", { status: 400, statusText: "无效" }).status,
  "Response: null options": () => new Response("a", null),
  "Response: redirect": () => Response.redirect(`${url}é`, 301),
  "Response: relative redirect": () => Response.redirect("/login"),
  "Response: redirect with 200": () => Response.redirect(url, 200),
  "Response: copy": () => new Response("b", new Response("a", { status: 202, headers: { "x-test": "1" } })),
  "Response: clone": async () => {
    const response = new Response("a")
    return [await response.clone().text(), await response.text()]
  },
  "Response: subclass": () => new (class extends Response {})("a"),
  "Response: length too short": () => new Response("abc", { headers: { "content-length": "1" } }),
  "Response: length too long": () => new Response("abc", { headers: { "content-length": "9" } }),
  "Response: length in characters": () => new Response("éé", { headers: { "content-length": "2" } }),
  "Response: the request's headers": ({ request }) => new Response("hello world", { headers: request.headers }),
  "Response: Transfer-Encoding": () => new Response("a", { headers: { "transfer-encoding": "chunked" } }),

  "Headers: repeated": () => new Headers([["a", "1"], ["A", "2"]]).get("a"),
  "Headers: order": () => [...new Headers({ b: "1", A: " 2 " })],
  "Headers: from a Map": () => [...new Headers(new Map([["a", 1]]))],
  "Headers: invalid name": () => new Headers({ "a b": "1" }),
  "Headers: line break": () => new Headers({ a: "1\n2" }),
  "Headers: cookies": () => new Response("a", { headers: [["set-cookie", "a=1"], ["set-cookie", "b=2"]] }),
  "Headers: getSetCookie": () => new Headers([["set-cookie", "a=1"], ["set-cookie", "b=2"]]).getSetCookie(),

  "streams: bytes": () => new Response(streamOf(bytes("a"), bytes("b"))),
  "streams: buffers": () => new Response(streamOf(bytes("a").buffer, bytes("b").buffer)),
  "streams: views": () => new Response(streamOf(new DataView(bytes("abc").buffer, 1))),
  "streams: read buffers": () => new Response(streamOf(bytes("a").buffer)).text(),
  "streams: read views": () => new Response(streamOf(new DataView(bytes("abc").buffer, 1))).text(),
  "streams: empty chunk": () => new Response(streamOf(bytes(""), bytes("a"))),
  "streams: identity of a body": () => {
    const stream = streamOf()
    return new Response(stream).body === stream
  },
  "streams: returned request body": ({ request }) => new Response(request.body),
  "streams: tee": ({ request }) => Promise.all(request.body.tee().map((half) => new Response(half).text())),
  "streams: iteration": async ({ request }) => (await Array.fromAsync(request.body.pipeThrough(new TextDecoderStream()))).join(""),
  "streams: own buffer": async ({ request }) =>
    (await request.body.getReader({ mode: "byob" }).read(new Uint8Array(1))).value[0],
  "streams: late writer": () => {
    const { readable, writable } = new TransformStream()
    const writer = writable.getWriter()
    setTimeout(() => writer.write(bytes("a").buffer).then(() => writer.close()), 1)
    return new Response(readable)
  },
  "streams: compression": ({ request }) =>
    new Response(request.body.pipeThrough(new CompressionStream("gzip")).pipeThrough(new DecompressionStream("gzip"))),
  "streams: async iterable": () => new Response((async function*() { yield bytes("a") })())
}
