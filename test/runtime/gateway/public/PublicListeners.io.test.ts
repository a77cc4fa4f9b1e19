import { describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Http2 from "node:http2"
import * as Net from "node:net"
import * as Os from "node:os"
import * as Path from "node:path"
import { PassThrough } from "node:stream"
import * as Zlib from "node:zlib"
import { resetBurst } from "../../../../src/runtime/gateway/public/Http2Connection.ts"
import type { MuxStream } from "../../../../src/runtime/mux/Mux.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import * as Site from "./Site.ts"

const describeRequest: Fakes.Handler = ({ client, headers, origin, url }, stream) =>
  Fakes.reply(stream, JSON.stringify({ client, origin, url, headers: Object.fromEntries(headers) }), {
    headers: [["set-cookie", "a=1"], ["set-cookie", "b=2"], ["link", "<a>"], ["Link", "<b>"]]
  })

const writeHead = (stream: MuxStream, headers: Record<string, string>, status = 200) =>
  stream.head(Fakes.bytesOf(JSON.stringify({ status, headers: Object.entries(headers) })))

/** A handler that leaves the response to the test. */
const manual = () => {
  const streams: Array<MuxStream> = []
  const next = async (): Promise<MuxStream> => {
    await Nodes.until(() => streams.length > 0)
    return streams.shift() ?? expect.unreachable()
  }
  return { next, handler: ((_, stream) => void streams.push(stream)) satisfies Fakes.Handler }
}

const html = { "content-type": "text/html" }
const page = (bytes: number) => "<p>é</p>\n".repeat(bytes / 10)

describe.each(["http", "https", "h2"] as const)("a public listener, over %s", (protocol) => {
  const origin = protocol === "http" ? "http://plain.test" : "https://shop.test"

  it("reports the real origin and client address, whatever the client claims", async () => {
    await using site = await Site.start(describeRequest)
    const forged = ["forwarded", "x-forwarded-for", "x-forwarded-host", "x-forwarded-prefix", "x-real-ip"]
    const headers = { ...Object.fromEntries(forged.map((name) => [name, "/10.0.0.1"])), "x-forwarded-proto": "ftp" }
    const answer = await site.call(protocol, "/a?b", { headers })
    const { host, protocol: scheme } = new URL(origin)
    expect(JSON.parse(answer.text)).toEqual({
      client: "127.0.0.1",
      origin,
      url: "/a?b",
      headers: {
        host,
        "x-forwarded-for": "127.0.0.1",
        "x-forwarded-host": host,
        "x-forwarded-proto": scheme.slice(0, -1)
      }
    })
    expect(answer.headers).toMatchObject({ "set-cookie": ["a=1", "b=2"], link: "<a>, <b>" })
    expect(await site.metrics()).toContain(`shoal_public_requests_total{protocol="${protocol}"} 1`)
  })

  it("serves nothing but domains, even with an admin token", async () => {
    await using site = await Site.start(describeRequest)
    const headers = { authorization: `Bearer ${Site.adminToken}` }
    for (
      const path of [
        "/system/status",
        "/metrics",
        "/ui",
        "/readyz",
        "/function/hidden",
        "/function/shop@abc",
        "/async-function/hidden"
      ]
    ) {
      expect(JSON.parse((await site.call(protocol, path, { headers })).text).url).toBe(path)
      for (const host of protocol === "https" ? ["spare.test"] : ["spare.test", "localhost", "127.0.0.1"]) {
        expect((await site.call(protocol, path, { host, headers })).status).toBe(404)
      }
    }
    expect(site.control.count("admin")).toBe(0)
  })

  it("streams request bodies of unknown length, and rejects oversized ones", async () => {
    await using site = await Site.start((_, stream) => {
      let size = 0
      stream.onData = (chunk) => {
        size += chunk.length
        stream.consumed(chunk.length)
      }
      stream.onEnd = () => Fakes.reply(stream, String(size))
    })
    const half = Buffer.alloc(400_000)
    expect((await site.call(protocol, "/", { send: (body) => body.write(half, () => body.end(half)) })).text)
      .toBe("800000")
    const headers = { "content-length": 2 ** 30 }
    expect((await site.call(protocol, "/", { headers, send: (body) => body.write(half) })).status).toBe(413)
  })

  it("does not pass off an aborted upload as complete", async () => {
    const { handler, next } = manual()
    await using site = await Site.start(handler)
    const upload = Promise.withResolvers<NodeJS.WritableStream & { destroy(): void }>()
    site.open(protocol, "/", { send: (body) => body.write("part", () => upload.resolve(body)) }).catch(() => {})
    const stream = await next()
    const outcome = new Promise((done) =>
      Object.assign(stream, { onEnd: () => done("ended"), onCancel: () => done("cancelled") })
    )
    ;(await upload.promise).destroy()
    expect(await outcome).toBe("cancelled")
  })

  it.each([
    { encoding: "gzip", bytes: 5000, decode: Zlib.gunzipSync },
    { encoding: "br", bytes: 50_000, decode: Zlib.brotliDecompressSync },
    { encoding: "gzip", bytes: 2_000_000, decode: Zlib.gunzipSync }
  ])("compresses $bytes bytes of text with $encoding", async ({ bytes, decode, encoding }) => {
    await using site = await Site.start(({ url }, stream) =>
      Fakes.reply(stream, page(bytes), { headers: [["content-type", url.slice(1)], ["etag", "\"1\""]] })
    )
    const headers = { "accept-encoding": `deflate, ${encoding}` }
    for (const _ of ["a new connection", "a reused one"]) {
      const answer = await site.call(protocol, "/text/html", { headers })
      expect(answer.headers).toMatchObject({
        "content-encoding": encoding,
        etag: `"1-shoal-${encoding}"`,
        vary: "Accept-Encoding"
      })
      expect(decode(answer.bytes).toString()).toBe(page(bytes))
    }
    expect((await site.call(protocol, "/image/png", { headers })).text).toBe(page(bytes))
    expect((await site.call(protocol, "/text/html")).text).toBe(page(bytes))
  })

  it.each(["gzip", "br", "identity"] as const)(
    "delivers each chunk at once and reports a crash, with %s",
    async (encoding) => {
      const { handler, next } = manual()
      await using site = await Site.start(handler)
      const opening = site.open(protocol, "/", { headers: { "accept-encoding": encoding } })
      const stream = await next()
      writeHead(stream, html)
      const { body } = await opening
      const failed = once(body, "error")
      const decoder = { gzip: Zlib.createGunzip, br: Zlib.createBrotliDecompress, identity: () => new PassThrough() }
        [encoding]()
      const text = body.pipe(decoder.on("error", () => {}))
      for (const chunk of ["first", "second"]) {
        stream.write(Fakes.bytesOf(chunk))
        expect(String(await once(text, "data"))).toBe(chunk)
      }
      stream.error("crashed", "on purpose")
      expect(await failed).toEqual([expect.any(Error)])
    }
  )

  it("cancels a compressed stream when the client disconnects", async () => {
    const { handler, next } = manual()
    await using site = await Site.start(handler)
    const opening = site.open(protocol, "/", { headers: { "accept-encoding": "gzip" } })
    const stream = await next()
    writeHead(stream, html)
    const cancelled = new Promise((done) => Object.assign(stream, { onCancel: () => done("cancelled") }))
    ;(await opening).body.destroy()
    expect(await cancelled).toBe("cancelled")
  })

  it("holds connections until the node has its domains and certificates", async () => {
    await using site = await Site.start(describeRequest, { isReady: false })
    const answer = site.call(protocol, "/")
    expect(await site.metrics()).toContain(`shoal_public_requests_total{protocol="${protocol}"} 0`)
    site.sync()
    expect((await answer).status).toBe(200)
  })

  it("finishes calls in progress when it drains, and then refuses connections", async () => {
    const { handler, next } = manual()
    await using site = await Site.start(handler)
    const answer = site.call(protocol, "/")
    const stream = await next()
    const drained = site.gateway.drain()
    const isRefused = async () => {
      const socket = Net.connect(protocol === "http" ? site.port : site.tlsPort, "127.0.0.1")
      return once(socket, "connect").then(() => false, () => true).finally(() => socket.destroy())
    }
    while (!await isRefused());
    Fakes.reply(stream, "late")
    expect((await answer).text).toBe("late")
    await drained
  })
})

describe("the public listeners", () => {
  it("redirect to HTTPS if there is a certificate, except for ACME challenges", async () => {
    await using site = await Site.start(describeRequest)
    const redirect = async (host: string, method = "GET") => {
      const { headers, status } = await site.call("http", "/a?b", { host, method })
      return `${status} ${headers.location}`
    }
    expect(await redirect("Shop.Test")).toBe("301 https://shop.test/a?b")
    expect(await redirect("admin.test", "POST")).toBe("308 https://admin.test/a?b")
    expect(await redirect(`shop.test:${site.port}`)).toBe(`301 https://shop.test:${site.tlsPort}/a?b`)
    const challenge = (token: string) =>
      site.call("http", `/.well-known/acme-challenge/${token}`, { host: "shop.test" })
    expect(await challenge("token")).toMatchObject({ status: 200, text: "token.proof" })
    expect((await challenge("other")).status).toBe(301)
  })

  it("believe a proxy that --trust-proxy lists, and do not redirect its HTTPS requests", async () => {
    await using site = await Site.start(describeRequest, { clients: { trustProxy: ["loopback"] } })
    const headers = { "x-forwarded-for": "203.0.113.7", "x-forwarded-proto": "https" }
    const { text } = await site.call("http", "/", { host: "shop.test", headers })
    expect(JSON.parse(text)).toMatchObject({ client: "203.0.113.7", origin: "https://shop.test" })
  })

  it("serve the admin API on the admin domain only, and only with a token", async () => {
    await using site = await Site.start(describeRequest)
    const admin = { host: "admin.test", headers: { authorization: `Bearer ${Site.adminToken}` } }
    expect((await site.call("https", "/system/status", { host: admin.host })).status).toBe(403)
    expect(JSON.parse((await site.call("https", "/system/status", admin)).text).path).toBe("/system/status")
    for (const path of ["/metrics", "/function/hidden"]) {
      expect((await site.call("https", path, admin)).status).toBe(404)
    }
    expect((await site.call("h2", "/system/status", admin)).status).toBe(421)
    const socket = site.connect("admin.test")
    await once(socket, "secureConnect")
    expect(socket.alpnProtocol).toBe("http/1.1")
    socket.destroy()
  })

  it("carry WebSockets over TLS", async () => {
    await using site = await Site.start(({ origin = "" }, stream) => {
      writeHead(stream, { origin }, 101)
      stream.onData = (chunk) => stream.write(chunk)
    })
    const [response, socket] = await once(
      Http.get({
        createConnection: () => site.connect("shop.test", ["http/1.1"]),
        headers: { host: "shop.test", connection: "Upgrade", upgrade: "websocket", "accept-encoding": "gzip" }
      }),
      "upgrade"
    )
    expect(response.headers.origin).toBe("https://shop.test")
    socket.write("x")
    expect(String(await once(socket, "data"))).toBe("x")
    socket.destroy()
  })

  it.each(["https", "h2"] as const)("compress large static files over %s, but not ranges of them", async (protocol) => {
    await using site = await Site.start(describeRequest)
    using root = Fs.mkdtempDisposableSync(Path.join(Os.tmpdir(), "shoal-public-"))
    Fs.writeFileSync(site.control.bundlePath = Path.join(root.path, "index.html"), page(3_000_000))
    const get = (headers = {}, method = "GET") =>
      site.call(protocol, "/", { host: "files.test", method, headers: { "accept-encoding": "br", ...headers } })
    const { bytes, headers } = await get()
    expect(Zlib.brotliDecompressSync(bytes).toString()).toBe(page(3_000_000))
    expect((await get({ "accept-encoding": "" })).text).toBe(page(3_000_000))
    expect((await get({ "if-none-match": headers.etag })).status).toBe(304)
    expect(await get({ range: "bytes=0-1999999" })).toMatchObject({ status: 206, text: page(2_000_000) })
    expect((await get({}, "HEAD")).headers["content-length"]).toBe("3000000")
  })

  it("refuse handshakes for unknown names, without a name, or in plain text", async () => {
    await using site = await Site.start(describeRequest)
    for (const name of ["unknown.test", ""]) {
      await expect(once(site.connect(name), "secureConnect")).rejects.toThrow(/alert/)
    }
    await expect(Nodes.call({ port: site.tlsPort }, "/")).rejects.toThrow()
    expect((await site.call("https", "/")).status).toBe(200)
    const metrics = await site.metrics()
    expect(metrics).toContain("shoal_gateway_rejected_total{reason=\"tls-unknown-name\"} 1")
    expect(metrics).toContain("shoal_public_handshakes_total{outcome=\"failed\"} 3")
  })

  it("close a handshake that trickles in", async () => {
    await using site = await Site.start(describeRequest, { tuning: { handshakeMs: 100 } })
    const socket = Net.connect(site.tlsPort, "127.0.0.1").on("error", () => {}).resume()
    socket.write(Buffer.from([0x16, 3, 1, 0x3f, 0xff]))
    const trickle = setInterval(() => socket.write("\0"), 20)
    await new Promise((closed) => socket.once("close", closed))
    clearInterval(trickle)
    expect(await site.metrics()).toContain("shoal_gateway_rejected_total{reason=\"tls-timeout\"} 1")
  })

  it("close an HTTP/2 connection that keeps resetting streams, and keep serving others", async () => {
    await using site = await Site.start((head, stream, instance) => {
      if (head.url === "/") describeRequest(head, stream, instance)
    })
    const session = site.connectHttp2()
    const goaway = once(session, "goaway")
    let resets = 0
    while (!session.destroyed) {
      const streams = Array.from({ length: 50 }, () => session.request({ ":path": "/hang" }).on("error", () => {}))
      await Promise.race([
        goaway,
        new Promise((done) => session.request({ ":path": "/" }).on("error", done).resume().on("close", done))
      ])
      for (const stream of streams) stream.close(Http2.constants.NGHTTP2_CANCEL)
      resets += streams.length
    }
    expect((await goaway)[0]).toBe(Http2.constants.NGHTTP2_ENHANCE_YOUR_CALM)
    expect(resets).toBeGreaterThan(resetBurst)
    expect((await site.call("h2", "/")).status).toBe(200)
    expect(await site.metrics()).toContain("shoal_gateway_rejected_total{reason=\"http2-resets\"} 1")
  })

  it("answer an invalid response header with an error over HTTP/2", async () => {
    await using site = await Site.start((_, stream) => Fakes.reply(stream, "", { headers: [["a", "b\r\nc: d"]] }))
    expect((await site.call("h2", "/")).status).toBe(502)
  })
})
