/** The parts of a request that a visitor can and cannot control. */
import { describe, expect, it } from "@effect/vitest"
import { once } from "node:events"
import * as Http from "node:http"
import type * as Link from "../../../../src/contract/protocol/Link.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"
import * as Site from "./Site.ts"

const describeRequest: Fakes.Handler = ({ base = "", headers, origin, url }, stream) =>
  Fakes.reply(stream, JSON.stringify({ base, origin, url, headers: Object.fromEntries(headers) }))

const aliases = Object.fromEntries([
  "X_Shoal_Schedule",
  "X-Shoal_Attempt",
  "x.shoal.scheduled.time",
  "X~Call~Id",
  "X_Forwarded_For",
  "X-Forwarded_Host",
  "X_Real_IP",
  "Transfer_Encoding",
  "Content_Length"
].map((name) => [name, "forged"]))

describe.each(["http", "https", "h2"] as const)("a request over %s", (protocol) => {
  const host = protocol === "http" ? "plain.test" : "shop.test"
  const origin = `${protocol === "http" ? "http" : "https"}://${host}`

  it("loses reserved headers in every spelling, even through a trusted proxy", async () => {
    await using site = await Site.start(describeRequest, { clients: { trustProxy: ["loopback"] } })
    const { text } = await site.call(protocol, "/", { headers: { ...aliases, api_key: "kept" } })
    expect(text).not.toContain("forged")
    expect(JSON.parse(text).headers).toMatchObject({ api_key: "kept" })
  })

  it("cannot leave a domain's path prefix", async () => {
    await using site = await Site.start(describeRequest)
    const kept = { ...Fakes.manifestOf("kept"), options: { keepPrefix: true as const } }
    const values: Array<Link.Value> = [{
      kind: "domain",
      name: "api",
      value: { domain: "spare.test/api", function: "kept" }
    }]
    // Without a certificate, plain HTTP is not redirected.
    if (protocol === "http") values.push({ kind: "certificate", name: "spare.test", value: undefined })
    site.control.link.notify("catalog", { functions: [Fakes.functionOf(kept)], removed: [], whole: true, values })
    await site.call(protocol, "/")
    const get = (path: string) => site.call(protocol, path, { host: "spare.test" })
    for (const path of ["/api/../secret", "/api/%2E%2e/secret", "/api/..\\secret", "/api/..%2fsecret", "/api/..;/x"]) {
      expect((await get(path)).status, path).toBe(404)
    }
    expect(JSON.parse((await get("/x/../api/a/./b/..?c/../d")).text)).toMatchObject({ url: "/api/a/?c/../d" })
  })

  it("chooses the host and prefix only if --trust-proxy names their headers", async () => {
    const headers = { "x-forwarded-host": "other.test", "x-forwarded-prefix": "/other", forwarded: "host=other.test" }
    await using plain = await Site.start(describeRequest, { clients: { trustProxy: ["loopback"] } })
    const { text } = await plain.call(protocol, "/", { headers })
    expect(text).not.toContain("other")
    expect(JSON.parse(text)).toMatchObject({ origin, base: "" })
    const trustProxy = ["loopback", "x-forwarded-host", "x-forwarded-prefix"]
    await using trusting = await Site.start(describeRequest, { clients: { trustProxy } })
    expect(JSON.parse((await trusting.call(protocol, "/", { headers })).text))
      .toMatchObject({ origin: origin.replace(host, "other.test"), base: "/other" })
  })
})

it("strips reserved headers on the private listener and from WebSocket handshakes", async () => {
  const seen: Array<string> = []
  await using site = await Site.start((call, stream, manifest) => {
    seen.push(JSON.stringify(call.headers))
    describeRequest(call, stream, manifest)
  })
  await Nodes.call(site.gateway.addresses.http, "/function/shop", { headers: aliases })
  const headers = { ...aliases, host: "plain.test", connection: "Upgrade", upgrade: "websocket" }
  const [response] = await once(Http.get({ host: "127.0.0.1", port: site.port, headers, agent: false }), "response")
  response.resume()
  expect(seen).toEqual([expect.not.stringContaining("forged"), expect.not.stringContaining("forged")])
})
