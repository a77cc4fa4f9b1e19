/** Tests the fields that surround a response's head and body, with a real server behind the gateway. */
import { afterAll, describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import * as Http2 from "node:http2"
import type * as Net from "node:net"
import * as HeaderBlock from "../../../../src/contract/protocol/HeaderBlock.ts"
import type * as Line from "../../../../src/platform/telemetry/logs/Line.ts"
import { Upstream } from "../../../../src/runtime/executor/adapters/Upstream.ts"
import * as Ports from "../../../../src/runtime/executor/process/Ports.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import * as Site from "./Site.ts"

const link = "</a.css>; rel=preload"
const text = "text ".repeat(1000)
const portOf = async (server: Net.Server): Promise<number> => {
  await once(server.listen(0, "127.0.0.1"), "listening")
  return (server.address() as Net.AddressInfo).port
}

const server = Http.createServer((request, response) => {
  if (request.url === "/twice") return void response.writeHead(302, ["location", "/a", "location", "/a"]).end()
  response.writeEarlyHints({ link })
  response.writeHead(200, { "content-type": "text/plain", trailer: "grpc-status" })
  response.addTrailers({ "grpc-status": "0", "x-te": request.headers["te"] ?? "none", "x-shoal-node": "forged" })
  if (request.url !== "/slow") return void response.end(text)
  response.write(text)
  setTimeout(() => response.end(), 30)
})
const upstream = new Upstream({ host: "127.0.0.1", port: await portOf(server) })
afterAll(() => server.close().closeAllConnections())

const handler: Fakes.Handler = (head, stream) => {
  const call = upstream.call({ ...head, method: "GET", headers: HeaderBlock.fromPairs(head.headers) })
  call.onHead = (bytes, isHint) => isHint ? stream.hint?.(bytes) : stream.head(bytes)
  call.onData = (chunk) => stream.write(chunk)
  call.onEnd = (trailer) => stream.end(trailer)
}

const ask = async (target: Http.RequestOptions) => {
  const hints: Array<unknown> = []
  const request = Http.request({ host: "127.0.0.1", agent: false, ...target }).end()
  request.on("information", ({ headers, statusCode }) => hints.push([statusCode, headers.link]))
  const [response] = await once(request, "response")
  const body = Buffer.concat(await response.toArray()).toString()
  return { hints, body, announced: response.headers.trailer, trailers: response.trailers }
}

const trailers = { "grpc-status": "0", "x-te": "trailers" }

describe.each(["/", "/slow"])("hints and trailers of %s", (path) => {
  it("cross a node", async () => {
    const functions = [Fakes.manifestOf("app")]
    await using nodes = await Nodes.start({ handler, functions, count: 2 })
    for (const { port } of [nodes.first, nodes.second]) {
      expect(await ask({ port, path: `/function/app${path}`, headers: { te: "trailers" } }))
        .toEqual({ hints: [[103, link]], body: text, announced: "grpc-status", trailers })
    }
    expect(nodes.second.executor.started).toEqual([])
  })

  it.each([["identity", "GET"], ["gzip", "GET"], ["identity", "POST"]])(
    "reach an HTTP/2 client that accepts %s after a %s",
    async (encoding, method) => {
      await using site = await Site.start(handler)
      const session = site.connectHttp2()
      const stream = session.request({ ":path": path, ":method": method, te: "trailers", "accept-encoding": encoding })
      // The response is complete before this body is.
      if (method === "POST") stream.write("more to come")
      const [[hint], [last]] = await Promise.all([once(stream, "headers"), once(stream.resume(), "trailers")])
      session.destroy()
      expect([hint, last]).toMatchObject([{ ":status": 103, link }, trailers])
    }
  )
})

it("withholds hints from HTTP/1.1 clients that would take them for the response", async () => {
  await using site = await Site.start(handler)
  const hintsFor = async (headers: object) =>
    (await ask({ port: site.port, headers: { host: "plain.test", connection: "keep-alive", ...headers } })).hints
  expect(await hintsFor({})).toEqual([[103, link]])
  expect(await hintsFor({ "user-agent": "curl/8.14.1", accept: "*/*" })).toEqual([[103, link]])
  expect(await hintsFor({ "user-agent": "Mozilla/5.0", "sec-fetch-mode": "navigate" })).toEqual([[103, link]])
  expect(await hintsFor({ "user-agent": "python-requests/2.32" })).toEqual([])
  expect(await hintsFor({ "accept-encoding": "identity" })).toEqual([])
  expect(await hintsFor({ "user-agent": "script", accept: "application/json" })).toEqual([])
  expect(await hintsFor({ "x-forwarded-for": "203.0.113.9" })).toEqual([])
})

it("does not join a repeated Location over HTTP/2", async () => {
  await using site = await Site.start(handler)
  expect((await site.call("h2", "/twice")).headers.location).toBe("/a")
})

it.each(["https", "h2"] as const)("answers oversized headers over %s with 431, and logs it", async (protocol) => {
  const lines: Array<Line.Draft> = []
  await using site = await Site.start(handler, { clients: { onRequests: (batch) => lines.push(...batch) } })
  const cookie = [1, 2, 3, 4, 5].map((name) => `c${name}=${"x".repeat(3500)}`)
  expect((await site.call(protocol, "/", { headers: { cookie } })).status).toBe(431)
  await expect.poll(() => lines).toMatchObject([{ request: { status: 431 } }])
})

it("recognizes a server that speaks only HTTP/2", async () => {
  const grpc = Http2.createServer()
  const port = await portOf(grpc)
  expect(await new Promise((warn) => Ports.checkProtocol("127.0.0.1", port, warn))).toContain("only HTTP/2")
  const call = new Upstream({ host: "127.0.0.1", port })
    .call({ callId: "id", method: "GET", url: "/", headers: "", timeoutMs: 1000, depth: 0 })
  expect(await new Promise((done) => call.onError = (_, message) => done(message))).toContain("only HTTP/2")
  grpc.close()
})
