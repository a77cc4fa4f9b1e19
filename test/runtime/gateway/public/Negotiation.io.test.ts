/** Conditional requests for compressed responses, and the choice of protocol in unusual handshakes. */
import { describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Net from "node:net"
import { text } from "node:stream/consumers"
import * as Tls from "node:tls"
import * as Fakes from "../Fakes.ts"
import * as Site from "./Site.ts"

/** A document whose `ETag` is the request's query. Like most apps, it compares tags as strings. */
const document: Fakes.Handler = ({ headers, url }, stream) => {
  const [sent, etag] = [Object.fromEntries(headers), decodeURIComponent(url.slice(2))]
  if ((sent["if-match"] ?? etag) !== etag) return Fakes.reply(stream, "", { status: 412 })
  if (sent["if-none-match"] === etag) return Fakes.reply(stream, "", { status: 304, headers: [["etag", etag]] })
  Fakes.reply(stream, " ".repeat(3000), { headers: [["content-type", "application/json"], ["etag", etag]] })
}

describe.each(["http", "https", "h2"] as const)("a compressed response over %s", (protocol) => {
  it.each([`"v1"`, `W/"v1"`])("can be revalidated and updated with the tag %s", async (own) => {
    await using site = await Site.start(document)
    const call = (headers: Record<string, string>, method = "GET") =>
      site.call(protocol, `/?${encodeURIComponent(own)}`, { headers, method })
    const gzip = { "accept-encoding": "gzip" }
    const { etag = "", vary } = (await call(gzip)).headers
    expect([etag === own, vary]).toEqual([own.startsWith("W/"), "Accept-Encoding"])
    expect((await call({ "if-match": etag }, "PUT")).status).toBe(200)
    expect((await call({ "if-match": etag.replace("v1", "v0") }, "PUT")).status).toBe(412)
    expect(await call({ ...gzip, "if-none-match": etag })).toMatchObject({ status: 304, headers: { etag, vary } })
    expect(await call({ ...gzip, "if-none-match": own })).toMatchObject({ status: 304, headers: { etag: own, vary } })
    for (const plain of [await call({}), await call(gzip, "HEAD")]) {
      expect(plain.headers).toMatchObject({ etag: own, vary })
    }
  })
})

describe("a handshake", () => {
  const connect = async ({ cert, tlsPort }: Awaited<ReturnType<typeof Site.start>>, options: Tls.ConnectionOptions) => {
    const socket = Tls.connect({
      host: "127.0.0.1",
      port: tlsPort,
      ca: cert,
      ALPNProtocols: ["h2", "http/1.1"],
      ...options
    })
    await once(socket, "secureConnect")
    const result = { protocol: socket.alpnProtocol, session: socket.getSession(), isResumed: socket.isSessionReused() }
    socket.destroy()
    return result
  }

  it("keeps its protocol after a HelloRetryRequest", async () => {
    await using site = await Site.start(document)
    for (const [servername, protocol] of [["shop.test", "h2"], ["admin.test", "http/1.1"]]) {
      expect(await connect(site, { servername, ecdhCurve: "X448:X25519" })).toMatchObject({ protocol })
    }
  })

  it("chooses HTTP/1.1 when it resumes a TLS 1.2 session on the admin domain", async () => {
    await using site = await Site.start(document)
    const options = { servername: "admin.test", maxVersion: "TLSv1.2" } as const
    const { session } = await connect(site, options)
    expect(await connect(site, { ...options, session })).toMatchObject({ protocol: "http/1.1", isResumed: true })
  })
})

it.each([
  "PROXY TCP4 192.0.2.1 192.0.2.2 1000 80\r\n",
  "\r\n\r\n\0\r\nQUIT\n\x20\0\0\0"
])("names the PROXY protocol when a connection starts with %j", async (header) => {
  await using site = await Site.start(document)
  const socket = Net.connect(site.port, "127.0.0.1").end(`${header}GET / HTTP/1.1\r\nHost: plain.test\r\n\r\n`)
  expect(await text(socket)).toMatch(/^HTTP\/1.1 400 [^]*the PROXY protocol is not supported/)
})

it.each(["http", "https", "h2"] as const)("sends a browser a platform error as a page over %s", async (protocol) => {
  await using site = await Site.start(document)
  const typeFor = async (accept: string) =>
    (await site.call(protocol, "/", { method: "TRACE", headers: { accept } })).headers["content-type"]
  expect([await typeFor("text/html,*/*;q=0.8"), await typeFor("*/*")]).toEqual([
    "text/html; charset=utf-8",
    "application/json"
  ])
})
