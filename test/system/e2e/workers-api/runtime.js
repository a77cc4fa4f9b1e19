/** Variables, bindings, globals and the other things that only Workers have. */
import { env as imported } from "cloudflare:workers"
import { Hono } from "hono"
import { env as variablesOf, getRuntimeKey } from "hono/adapter"
import { getConnInfo } from "hono/cloudflare-workers"
import { setCookie } from "hono/cookie"
import { cors } from "hono/cors"
import { proxy } from "hono/proxy"
import { streamSSE } from "hono/streaming"
import { bytes, streamOf } from "./serve.js"

const hono = (handler, init) => ({ context, env, origin, request }) =>
  new Hono().use(cors()).all("*", (c) => handler(c, origin)).fetch(init ? new Request(request.url, init) : request, env, context)

const ed25519 = { name: "NODE-ED25519", namedCurve: "NODE-ED25519" }
const fromHex = (hex) => Uint8Array.from(hex.match(/../g), (pair) => Number.parseInt(pair, 16))

export default {
  "variables: text": ({ env }) => [env.NAME, env.DIGITS],
  "variables: JSON": ({ env }) => [env.SIGNUPS, env.LIMIT + 1, env.NESTED],
  "variables: missing": ({ env }) => [typeof env.MISSING, typeof env.PATH],
  "variables: imported": () => [imported.SIGNUPS, imported.NAME, typeof imported.KV.get],
  "variables: process.env": () => [process.env.NAME, process.env.SIGNUPS],
  "variables: binding": async ({ env }) => [await env.KV.put("a", "1"), await env.KV.get("a")],

  "globals: user agent": () => navigator.userAgent,
  "globals: language": () => [typeof navigator.language, typeof navigator.hardwareConcurrency],
  "globals: other runtimes": () => ["window", "document", "Deno", "Bun", "EdgeRuntime", "Netlify"].filter((name) => name in globalThis),
  "globals: self": () => self === globalThis,
  "globals: caches": async () => [typeof caches.default.match, typeof (await caches.open("a")).put],
  "globals: addEventListener": () => typeof addEventListener,
  "globals: WebSocketPair": () => typeof WebSocketPair,
  "globals: HTMLRewriter": () => typeof HTMLRewriter,
  "globals: scheduler": () => scheduler.wait(1),
  "globals: base64": () => [btoa("é"), atob("6Q")],
  "globals: structuredClone": () => structuredClone({ a: new Set([1]) }).a.size,
  "globals: URLPattern": () => new URLPattern({ pathname: "/:id" }).exec("https://example.com/5").pathname.groups,
  "globals: timer": () => typeof setTimeout(() => {}),

  "context: methods": ({ context }) => [context.waitUntil(Promise.resolve()), context.passThroughOnException(), context.props],
  "context: cf": ({ request }) => typeof request.cf,
  "context: cf of a copy": ({ request }) => [typeof request.clone().cf, typeof new Request(request).cf],
  "context: cf option": () => new Request("https://example.com", { cf: { cacheTtl: 5 } }).cf,
  "context: client": ({ request }) => request.headers.get("cf-connecting-ip"),
  "context: redirect mode": ({ request }) => request.redirect,

  "extensions: getAll": () => new Headers([["set-cookie", "a=1"], ["set-cookie", "b=2"]]).getAll("Set-Cookie"),
  "extensions: getAll of another header": () => new Headers().getAll("a"),
  "extensions: UTF-8 header": () => new Response("a", { headers: { "x-test": "日本" } }),
  "extensions: read UTF-8 header": () => new Headers({ a: "日本" }).get("a"),
  "extensions: iterated UTF-8 header": () => [...new Headers({ a: "日本" })],
  "extensions: sent UTF-8 header": ({ echo }) => echo({ headers: { "x-test": "日本" } }),
  "extensions: Content-Encoding": () => new Response("a", { headers: { "content-encoding": "gzip" } }),
  "extensions: cloned buffers": () => new Response(streamOf(bytes("a").buffer)).clone(),
  "extensions: compressed buffers": () =>
    new Response(streamOf(bytes("a").buffer), { headers: { "content-encoding": "gzip" } }),
  "extensions: IdentityTransformStream": () => new Response(streamOf("a", bytes("b").buffer).pipeThrough(new IdentityTransformStream())),
  "extensions: FixedLengthStream": ({ request }) => new Response(request.body.pipeThrough(new FixedLengthStream(5))),
  "extensions: sent FixedLengthStream": ({ echo, request }) =>
    echo({ method: "PUT", body: request.body.pipeThrough(new FixedLengthStream(5)) }),
  "extensions: readAtLeast": async ({ request }) =>
    (await request.body.getReader({ mode: "byob" }).readAtLeast(5, new Uint8Array(9))).value.length,

  "crypto: digest": async () => new Uint8Array(await crypto.subtle.digest("sha-1", bytes("a")))[0],
  "crypto: random": () => [crypto.randomUUID().length, crypto.getRandomValues(new Uint8Array(2)).length],
  "crypto: instanceof": () => [crypto instanceof Crypto, crypto.subtle instanceof SubtleCrypto],
  "crypto: NODE-ED25519": async () => {
    const { privateKey, publicKey } = await crypto.subtle.generateKey(ed25519, true, ["sign", "verify"])
    const signature = await crypto.subtle.sign("NODE-ED25519", privateKey, bytes("a"))
    const key = await crypto.subtle.importKey("raw", await crypto.subtle.exportKey("raw", publicKey), ed25519, true, ["verify"])
    return Promise.all(["a", "b"].map((text) => crypto.subtle.verify(ed25519, key, signature, bytes(text))))
  },
  "crypto: MD5": async () => new Uint8Array(await crypto.subtle.digest("MD5", bytes("a")))[0],
  "crypto: timingSafeEqual": () => crypto.subtle.timingSafeEqual(fromHex("01"), fromHex("01")),

  "Hono: runtime": () => getRuntimeKey(),
  "Hono: false": hono((c) => c.text(variablesOf(c).SIGNUPS ? "open" : "closed")),
  "Hono: number": hono((c) => c.json(variablesOf(c).LIMIT + 1)),
  "Hono: binding": hono(async (c) => c.json(await variablesOf(c).KV.get("missing"))),
  "Hono: preflight": hono((c) => c.text("a"), { method: "OPTIONS", headers: { origin: "https://example.com" } }),
  "Hono: empty 204": hono((c) => c.text("", 204)),
  "Hono: cookie and redirect": hono((c) => {
    setCookie(c, "a", "1")
    return c.redirect("/home")
  }),
  "Hono: client": hono((c) => c.json(getConnInfo(c).remote)),
  "Hono: proxy": hono((c, origin) => proxy(`${origin}/echo`, c.req)),
  "Hono: proxy with a new body": hono((c, origin) =>
    proxy(`${origin}/echo`, { method: "POST", headers: c.req.header(), body: "hello world" })
  ),
  "Hono: events": hono((c) => streamSSE(c, (stream) => stream.writeSSE({ data: "a" }))),
  "Hono: waitUntil": hono((c) => c.json([c.executionCtx.waitUntil(Promise.resolve())]))
}
