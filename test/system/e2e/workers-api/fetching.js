/** Outgoing requests. The incoming one is a POST whose body is "hello". */
import { bytes, streamOf } from "./serve.js"

const post = (body, headers) => ({ echo }) => echo({ method: "POST", body: body(), headers })
const withHeaders = (headers) => post(() => "abc", headers)
const redirect = (status, init) => ({ echo, origin }) => echo(init?.(), `${origin}/redirect?status=${status}`)
const withCredentials = (origin) => `${origin.replace("//", "//ada:secret@")}/echo`

export default {
  "fetch: GET": ({ echo }) => echo(),
  "fetch: URL object": ({ echo, origin }) => echo(undefined, new URL("/echo?a=é b#c", origin)),
  "fetch: null options": ({ echo }) => echo(null),
  "fetch: text": post(() => "é"),
  "fetch: empty text": post(() => ""),
  "fetch: POST without a body": post(() => undefined),
  "fetch: bytes": post(() => bytes("abc")),
  "fetch: buffer": post(() => bytes("abc").buffer),
  "fetch: blob": post(() => new Blob(["a"], { type: "text/x" })),
  "fetch: form": post(() => new URLSearchParams({ a: "b c" })),
  "fetch: object": post(() => ({ a: 1 })),
  "fetch: stream": post(() => streamOf(bytes("a"), bytes("b"))),
  "fetch: stream of buffers": post(() => streamOf(bytes("a").buffer, bytes("b").buffer)),
  "fetch: stream of buffers in a Request": ({ echo, origin }) =>
    echo(undefined, new Request(`${origin}/echo`, { method: "POST", body: streamOf(bytes("a").buffer) })),
  "fetch: blob's stream with its length": post(() => new Blob(["abc"]).stream(), { "content-length": "3" }),
  "fetch: half of a body": ({ echo, request }) =>
    echo({ method: "POST", headers: request.headers, body: request.clone().body }),
  "fetch: fetched body": async ({ echo, origin }) => {
    const { body, headers } = await fetch(`${origin}/status?status=200`)
    return echo({ method: "PUT", body, headers })
  },
  "fetch: stream with a wrong length": post(() => streamOf(bytes("abc")), { "content-length": "2" }),
  "fetch: stream with its length": post(() => streamOf(bytes("abc")), { "content-length": "3" }),
  "fetch: stream with an iterator of headers": ({ echo }) =>
    echo({ method: "POST", body: streamOf(bytes("abc")), headers: new Headers({ "content-type": "a/b" }).entries() }),
  "fetch: forwarded body": ({ echo, request }) => echo({ method: "POST", body: request.body }),
  "fetch: forwarded body and headers": ({ echo, request }) =>
    echo({ method: "POST", headers: request.headers, body: request.body }),
  "fetch: forwarded request": ({ echo, request }) => echo(request),
  "fetch: copied request": ({ echo, origin, request }) => echo(undefined, new Request(`${origin}/echo`, request)),
  "fetch: cloned request": ({ echo, request }) => echo(request.clone()),
  "fetch: longer body": async ({ echo, request }) =>
    echo({ method: "POST", headers: request.headers, body: `${await request.text()} world` }),
  "fetch: shorter body": ({ echo, request }) => echo({ method: "POST", headers: request.headers, body: "hi" }),
  "fetch: longer body in a Request": ({ echo, origin, request }) =>
    echo(undefined, new Request(`${origin}/echo`, { method: "PUT", headers: request.headers, body: "hello world" })),
  "fetch: shorter body in a clone": ({ echo, origin, request }) =>
    echo(undefined, new Request(`${origin}/echo`, { method: "PUT", headers: request.headers, body: "hi" }).clone()),
  "fetch: replaced body of a Request": ({ echo, origin, request }) =>
    echo({ body: "hello world" }, new Request(`${origin}/echo`, request)),
  "fetch: transformed body": ({ echo, request }) => {
    const doubled = new TransformStream({ transform: (chunk, into) => [1, 2].forEach(() => into.enqueue(chunk)) })
    return echo({ method: "POST", headers: request.headers, body: request.body.pipeThrough(doubled) })
  },
  "fetch: used body": async ({ echo, request }) => echo({ method: "POST", body: await request.text().then(() => request.body) }),
  "fetch: dropped body": ({ echo, request }) => echo({ headers: request.headers }),
  "fetch: dropped body of a POST": ({ echo, request }) => echo({ method: "POST", headers: request.headers }),
  "fetch: GET with a body": ({ echo }) => echo({ body: "a" }),
  "fetch: GET with an empty body": ({ echo }) => echo({ body: "" }),
  "fetch: DELETE with a body": ({ echo }) => echo({ method: "DELETE", body: "a" }),
  "fetch: lowercase patch": ({ echo }) => echo({ method: "patch", body: "a" }),
  "fetch: lowercase purge": ({ echo }) => echo({ method: "purge" }),
  "fetch: TRACE": ({ echo }) => echo({ method: "TRACE" }),
  "fetch: Expect": withHeaders({ expect: "100-continue" }),
  "fetch: Transfer-Encoding": withHeaders({ "transfer-encoding": "chunked" }),
  "fetch: Keep-Alive": withHeaders({ "keep-alive": "timeout=5" }),
  "fetch: Connection": withHeaders({ connection: "TE, close" }),
  "fetch: Upgrade": withHeaders({ upgrade: "h2c" }),
  "fetch: invalid length": withHeaders({ "content-length": "many" }),
  "fetch: Cookie": withHeaders({ cookie: "a=1" }),
  "fetch: User-Agent": withHeaders({ "user-agent": "mine" }),
  "fetch: undefined header": withHeaders({ "x-test": undefined }),
  "fetch: credentials in the URL": ({ echo, origin }) => echo(undefined, withCredentials(origin)),
  "fetch: credentials in a Request": ({ echo, origin }) => echo(undefined, new Request(withCredentials(origin))),
  "fetch: option cf": ({ echo }) => echo({ cf: { cacheTtl: 5 } }),
  "fetch: option mode": ({ echo }) => echo({ mode: "navigate" }),
  "fetch: option mode with PUT": ({ echo }) => echo({ mode: "no-cors", method: "PUT", body: "a" }),
  "fetch: option credentials": ({ echo }) => echo({ credentials: true }),
  "fetch: option referrer": ({ echo }) => echo({ referrer: "no-referrer", referrerPolicy: "none" }),
  "fetch: option keepalive": ({ echo }) => echo({ method: "POST", keepalive: true, body: streamOf(bytes("a")) }),
  "fetch: option cache": ({ echo }) => echo({ cache: "no-store" }),
  "fetch: relative URL": () => fetch("/echo"),
  "fetch: aborted": ({ echo }) => echo({ signal: AbortSignal.abort() }),
  "fetch: 302 after POST": redirect(302, () => ({ method: "POST", body: "a" })),
  "fetch: 303 after PUT": redirect(303, () => ({ method: "PUT", body: "a" })),
  "fetch: 307 after POST": redirect(307, () => ({ method: "POST", body: "a" })),
  "fetch: 307 after a stream": redirect(307, () => ({ method: "POST", body: streamOf(bytes("a")) })),
  "fetch: manual redirect": ({ origin }) => fetch(`${origin}/redirect?status=302`, { redirect: "manual" }),
  "fetch: followed redirect": async ({ origin }) => {
    const { redirected, url } = await fetch(`${origin}/redirect?status=302`)
    return [redirected, url.replace(origin, "")]
  },
  "fetch: 401 after a stream": async ({ origin, request }) =>
    (await fetch(`${origin}/status?status=401`, { method: "POST", body: request.body })).status,
  "fetch: 401 after a forwarded request": async ({ origin, request }) =>
    (await fetch(`${origin}/status?status=401`, request)).status,
  "fetch: 401 after text": async ({ origin }) =>
    (await fetch(`${origin}/status?status=401`, { method: "POST", body: "a" })).status,
  "fetch: 407": async ({ origin }) => (await fetch(`${origin}/status?status=407`)).status,
  "fetch: returned 204": ({ origin }) => fetch(`${origin}/status?status=204`),
  "fetch: copied 304": async ({ origin }) => {
    const response = await fetch(`${origin}/status?status=304`)
    return new Response(await response.text(), response)
  },
  "fetch: returned gzip": ({ origin }) => fetch(`${origin}/gzip`),
  "fetch: read gzip": async ({ origin }) => (await fetch(`${origin}/gzip`)).text(),
  "fetch: rewritten gzip": async ({ origin }) => {
    const response = await fetch(`${origin}/gzip`)
    return new Response(`${await response.text()}!`, response)
  },
  "fetch: rewritten response": async ({ origin }) => {
    const response = await fetch(`${origin}/status?status=200`)
    return new Response(`${await response.text()} and more`, response)
  },
  "fetch: returned cookies": ({ origin }) => fetch(`${origin}/cookies`),
  "fetch: immutable headers": async ({ origin }) => (await fetch(`${origin}/cookies`)).headers.set("x-test", "1")
}
