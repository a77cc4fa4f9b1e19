import { describe, expect, it } from "@effect/vitest"
import type * as Gateway from "../../../../src/runtime/gateway/Gateway.ts"
import * as Fakes from "../Fakes.ts"
import * as Nodes from "../Nodes.ts"

const route = ({ nodes }: Nodes.Nodes, domain: string, name: string | undefined): void => {
  const values = [{ kind: "domain", name: domain, value: name && { domain, function: name } }]
  for (const { control } of nodes) {
    control.link.notify("catalog", { functions: [], removed: [], whole: true, values })
  }
}

const start = async (clients: Gateway.Options["clients"], count = 1): Promise<Nodes.Nodes> => {
  const functions = [Fakes.manifestOf("shop"), Fakes.manifestOf("api"), {
    ...Fakes.manifestOf("kept"),
    options: { keepPrefix: true as const }
  }]
  const cluster = await Nodes.start({
    clients,
    count,
    functions,
    handler: ({ base = "", headers, origin, url }, stream, { version }) => {
      const name = functions.find((each) => each.version === version)?.name
      Fakes.reply(stream, JSON.stringify({ name, base, url, origin, ...Object.fromEntries(headers) }), {
        headers: [["service-worker-allowed", "/"]]
      })
    }
  })
  for (const domain of ["shop.test", "*.any.test"]) route(cluster, domain, "shop")
  for (const domain of ["shop.test/api", "a.any.test/v1", "only.test/api"]) route(cluster, domain, "api")
  route(cluster, "shop.test/api/kept", "kept")
  return cluster
}

const get = async (node: Nodes.Node, host: string, path: string, headers = {}) =>
  JSON.parse((await Nodes.call(node, path, { headers: { host, connection: "keep-alive", ...headers } })).text)

describe.each([true, false])("domain routing, with fast HTTP: %s", (fastHttp) => {
  it("picks the most specific domain, and gives it every path", async () => {
    await using cluster = await start({ fastHttp })
    for (const url of ["/", "/ui", "/readyz", "/system/status", "/function/api", "/apis", "/?x=/api"]) {
      expect(await get(cluster.first, "Shop.Test.:81", url)).toMatchObject({ name: "shop", base: "", url })
    }
    const cases = [
      ["shop.test", "/api?q", { name: "api", base: "/api", url: "/?q", "x-forwarded-prefix": "/api" }],
      ["shop.test", "/api/kept/x", { name: "kept", base: "/api/kept", url: "/api/kept/x" }],
      ["a.any.test", "/v1/x", { name: "api", url: "/x" }],
      ["a.any.test", "/x", { name: "shop" }],
      ["a.b.any.test", "/", { reason: "not-found" }],
      ["only.test", "/metrics", { reason: "not-found" }],
      ["other.test", "/readyz", { status: "ready" }],
      ["localhost", "/function/api/x", { url: "/x", "x-forwarded-prefix": "/function/api" }]
    ] as const
    for (const [host, url, seen] of cases) expect(await get(cluster.first, host, url), host + url).toMatchObject(seen)
    route(cluster, "shop.test/api", undefined)
    expect(await get(cluster.first, "shop.test", "/api")).toMatchObject({ name: "shop" })
  })

  it("sends only requests with a valid admin token to the admin API", async () => {
    await using cluster = await start({ fastHttp, pageToken: "operator" })
    const status = (authorization: string) => get(cluster.first, "shop.test", "/system/status", { authorization })
    expect(await status("Bearer operator")).toMatchObject({ path: "/system/status" })
    expect(await status("Bearer customer")).toMatchObject({ name: "shop" })
  })
})

const forwarded = { "x-forwarded-proto": "https", "x-forwarded-host": "outer.test", "x-forwarded-prefix": "/outer" }

it("replaces a client's forwarding headers, through any node", async () => {
  await using cluster = await start({ trustProxy: ["none"] }, 2)
  for (const node of cluster.nodes) {
    const seen = await get(node, "shop.test:81", "/", forwarded)
    expect(seen).toMatchObject({
      origin: "http://shop.test:81",
      "x-forwarded-proto": "http",
      "x-forwarded-host": "shop.test:81"
    })
    expect(seen).not.toHaveProperty("x-forwarded-prefix")
  }
})

it("accepts the origin and prefix from a trusted proxy", async () => {
  await using cluster = await start({ trustProxy: ["loopback"] })
  expect(await get(cluster.first, "shop.test", "/api", forwarded)).toMatchObject({
    origin: "https://outer.test",
    base: "/outer/api"
  })
  for (const [prefix, base] of [["/", ""], ["//other.test", "/function/api"]]) {
    expect(await get(cluster.first, "localhost", "/function/api", { "x-forwarded-prefix": prefix })).toMatchObject({
      base
    })
  }
})

it("allows a service worker to control the whole host only on a domain", async () => {
  await using cluster = await start({})
  for (const [host, scope] of [["shop.test", "/"], ["localhost", undefined]]) {
    const { headers } = await Nodes.call(cluster.first, "/function/shop/sw.js", { headers: { host } })
    expect(headers["service-worker-allowed"]).toBe(scope)
  }
})
